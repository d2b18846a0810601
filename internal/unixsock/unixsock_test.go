package unixsock

import (
	"net"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

func TestAServerKnowsItsClientAndHandsItDescriptors(t *testing.T) {
	addr := &net.UnixAddr{Name: filepath.Join(t.TempDir(), "s"), Net: "unix"}
	l, err := net.ListenUnix("unix", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	client, err := net.DialUnix("unix", nil, addr)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	AcceptAll(l, func(c *net.UnixConn) {
		defer l.Close()
		if who := Peer(c); who == nil || int(who.Pid) != os.Getpid() || int(who.Uid) != os.Geteuid() {
			t.Errorf("the peer is %+v", who)
		}
		if _, _, err := c.WriteMsgUnix([]byte{0}, unix.UnixRights(1, 2), nil); err != nil {
			t.Error(err)
		}
		c.Close()
		if Peer(c) != nil {
			t.Error("a closed connection has a peer")
		}
	})
	control := make([]byte, unix.CmsgSpace(2*4))
	_, n, _, _, err := client.ReadMsgUnix(make([]byte, 1), control)
	fds := Descriptors(control[:n])
	if len(fds) != 2 || err != nil || Descriptors(nil) != nil {
		t.Errorf("descriptors %v: %v", fds, err)
	}
	for _, fd := range fds {
		_ = unix.Close(fd)
	}
}
