package node

import (
	"context"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/vishvananda/netlink"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/controltest"
	"github.com/urbd/urbd/control/genl"
)

// Connections wait for a connect-int of one minute. They try again at once when the missing address or
// link comes back.
func TestPathComesBack(t *testing.T) {
	if os.Getenv("URBD_TEST_NETNS") == "" {
		inNamespace(t)
		return
	}
	lo, err := netlink.LinkByName("lo")
	noError(t, err)
	noError(t, netlink.LinkSetUp(lo))
	a, b := netip.MustParseAddrPort("10.77.0.1:7789"), netip.MustParseAddrPort("10.77.0.2:7789")
	mine := &netlink.Addr{IPNet: netlink.NewIPNet(a.Addr().AsSlice())}
	noError(t, netlink.AddrAdd(lo, mine))
	noError(t, netlink.AddrAdd(lo, &netlink.Addr{IPNet: netlink.NewIPNet(b.Addr().AsSlice())}))

	t.Run("address", func(t *testing.T) {
		n := nodeWaitingForPeer(t, 0, a, b)
		noError(t, netlink.AddrDel(lo, mine))
		nodeWaitingForPeer(t, 1, b, a)
		noError(t, netlink.AddrAdd(lo, mine))
		for begin := time.Now(); n.Snapshot()[0].Connections[0].Info.State != genl.Connected; {
			if time.Since(begin) > 20*time.Second {
				t.Fatal("no connection")
			}
			time.Sleep(10 * time.Millisecond)
		}
	})
	t.Run("link", func(t *testing.T) {
		nodeWaitingForPeer(t, 0, a, b)
		peer, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(b))
		noError(t, err)
		defer peer.Close()
		noError(t, netlink.LinkSetDown(lo))
		noError(t, netlink.LinkSetUp(lo))
		noError(t, peer.SetDeadline(time.Now().Add(20*time.Second)))
		c, err := peer.Accept()
		noError(t, err)
		noError(t, c.Close())
	})
}

// inNamespace runs the test again in a network namespace of its own.
func inNamespace(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("a network namespace needs root")
	}
	cmd := exec.Command("/proc/self/exe", "-test.run=^"+t.Name()+"$", "-test.v")
	cmd.Env = append(os.Environ(), "URBD_TEST_NETNS=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
	out, err := cmd.CombinedOutput()
	if err != nil || !strings.Contains(string(out), "--- PASS: "+t.Name()) {
		t.Errorf("%v\n%s", err, out)
	}
}

// nodeWaitingForPeer returns a node that has tried to connect in vain, and waits for its peer.
func nodeWaitingForPeer(t *testing.T, id uint32, mine, peers netip.AddrPort) *Node {
	log := make(failedAttemptLog, 1)
	n, err := New(Config{RunDir: t.TempDir(), Self: os.Args[0], Log: zerolog.New(log)})
	noError(t, err)
	t.Cleanup(func() { noError(t, n.Close()) })
	ctx, peer := context.Background(), control.Peer{Resource: "r", NodeID: 1 - id}
	o, c := controltest.NewResourceOpts(), controltest.NewNetConf()
	o.NodeID, c.ConnectInt = id, 60
	must(t, "new-resource", n.NewResource(ctx, "r", o))
	must(t, "new-peer", n.NewPeer(ctx, peer, c))
	must(t, "new-path", n.NewPath(ctx, peer, control.Path{MyAddr: genl.Addr{AddrPort: mine}, PeerAddr: genl.Addr{AddrPort: peers}}))
	must(t, "connect", n.Connect(ctx, peer, genl.ConnectParms{}))
	select {
	case <-log:
	case <-time.After(20 * time.Second):
		t.Fatal("the peer is there")
	}
	return n
}

// failedAttemptLog is a log writer that signals each attempt to connect that has found no peer.
type failedAttemptLog chan struct{}

func (v failedAttemptLog) Write(b []byte) (int, error) {
	if strings.Contains(string(b), "peer not (yet) available") {
		select {
		case v <- struct{}{}:
		default:
		}
	}
	return len(b), nil
}
