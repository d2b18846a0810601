package tcp

import (
	"context"
	"errors"
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/urbd/urbd/transport/wire"
	"golang.org/x/sys/unix"
)

// kernelPeer configures a diskless resource of the kernel's DRBD 8.4, which
// connects to the Params that are returned, and the other way round. Skips where
// there is none.
func kernelPeer(t *testing.T, options ...string) Params {
	t.Helper()
	b, err := os.ReadFile("/proc/drbd")
	if err != nil || !strings.HasPrefix(string(b), "version: 8.4") {
		t.Skip("needs the kernel's drbd 8.4 module loaded")
	}
	p, _ := quick(t)
	p.PingTimeo, p.ConnectInt, p.SockCheckTimeo = 500*time.Millisecond, time.Second, 0
	p.Encryption = &Encryption{} // The daemon offers that to every peer.
	p.Log = zerolog.New(zerolog.NewTestWriter(t))
	drbdsetup(t, "new-resource", "r")
	t.Cleanup(func() { kernelDown(t, "r") })
	drbdsetup(t, "new-minor", "r", "1", "0")
	drbdsetup(t, append([]string{"connect", "r", "ipv4:" + p.Remote.String(), "ipv4:" + p.Local.String(), "--connect-int=2"}, options...)...)
	return p
}

const setup84 = "/usr/lib/drbd/drbdsetup-84"

// kernelDown takes a resource down; the kernel may say to try again while its
// connection is on the way up or down.
func kernelDown(t *testing.T, res string) {
	t.Helper()
	for end := time.Now().Add(10 * time.Second); ; time.Sleep(50 * time.Millisecond) {
		out, err := exec.Command(setup84, "down", res).CombinedOutput()
		if err == nil {
			return
		}
		if !strings.Contains(string(out), "(-18)") || time.Now().After(end) {
			t.Errorf("drbdsetup down %s: %v: %s", res, err, out)
			return
		}
	}
}

func drbdsetup(t *testing.T, args ...string) string {
	t.Helper()
	out, err := exec.Command(setup84, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("drbdsetup %v: %v: %s", args, err, out)
	}
	return strings.TrimSpace(string(out))
}

// TestKernelConnects is a connection to the kernel, again and again: sometimes
// it, sometimes we come first.
func TestKernelConnects(t *testing.T) {
	p := kernelPeer(t, "--cram-hmac-alg=sha256", "--shared-secret=topsecret")
	p.CramAlg, p.Secret = "sha256", "topsecret"
	var c Connector
	var resolve [2]int
	for range 8 {
		res, err := c.Dial(testContext(t), p)
		if err != nil {
			t.Fatal(err)
		}
		if res.Version != 101 || res.Features != wire.Features84 {
			t.Errorf("agreed on %+v", res)
		}
		if res.Resolve {
			resolve[1]++
		} else {
			resolve[0]++
		}
		firstPacket(t, res)
		res.close()
	}
	t.Logf("RESOLVE_CONFLICTS was the kernel's %d times, ours %d times", resolve[0], resolve[1])
}

// firstPacket checks that the kernel goes on with P_PROTOCOL.
func firstPacket(t *testing.T, res *Result) {
	t.Helper()
	b := make([]byte, 16)
	if !readable(res.Data) {
		t.Fatal("the kernel says nothing")
	}
	if n, err := unix.Read(res.Data, b); n != len(b) || err != nil {
		t.Fatalf("read %d, %v", n, err)
	}
	if h, err := wire.DecodeHeader(b, res.Level(), wire.Data); err != nil || h.Code != wire.PProtocol {
		t.Errorf("first packet %v, %v", h.Code, err)
	}
}

// TestKernelWrongSecret ends in StandAlone on at least one side, as between two
// kernels.
func TestKernelWrongSecret(t *testing.T) {
	p := kernelPeer(t, "--cram-hmac-alg=sha1", "--shared-secret=topsecret")
	p.CramAlg, p.Secret = "sha1", "another"
	_, err := new(Connector).Dial(testContext(t), p)
	if _, ok := errors.AsType[*Refused](err); !ok {
		t.Errorf("dial: %v", err)
	}
	standAlone(t)
}

// TestKernelRefusesLevels: levels that the kernel does not know.
func TestKernelRefusesLevels(t *testing.T) {
	p := kernelPeer(t)
	p.MinVersion, p.MaxVersion = 118, 118
	_, err := new(Connector).Dial(testContext(t), p)
	var r *Refused
	if !errors.As(err, &r) || !strings.Contains(r.Why, "I support 118-118, peer supports 86-101") {
		t.Errorf("dial: %v", err)
	}
	standAlone(t)
}

// standAlone waits until the kernel has given up; a minor without disk is then
// Unconfigured.
func standAlone(t *testing.T) {
	t.Helper()
	got := ""
	for range 200 {
		if got = drbdsetup(t, "cstate", "1"); got == "StandAlone" || got == "Unconfigured" {
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
	t.Errorf("the kernel is %s, want StandAlone", got)
}

// TestKernelOnlyOurConnects: we are at another address than the kernel connects
// to, so that only our own connects can succeed.
func TestKernelOnlyOurConnects(t *testing.T) {
	p := kernelPeer(t)
	p.Local = netip.AddrPortFrom(p.Local.Addr(), p.Local.Port()+1)
	ctx, cancel := context.WithTimeout(context.Background(), 15*time.Second)
	defer cancel()
	res, err := new(Connector).Dial(ctx, p)
	if err != nil {
		t.Fatal(err)
	}
	if res.Resolve {
		t.Error("we made both connections and hold RESOLVE_CONFLICTS")
	}
	firstPacket(t, res)
	res.close()
}
