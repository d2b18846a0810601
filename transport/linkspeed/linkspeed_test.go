package linkspeed

import (
	"net/netip"
	"runtime"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// The kernel gives every veth a speed of 10 Gbit/s, and loopback none.
func TestToward(t *testing.T) {
	runtime.LockOSThread() // The thread ends with the test, and the namespace with it.
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		t.Skipf("a network namespace needs root: %v", err)
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	near := &netlink.Veth{Name: "near", PeerName: "far"}
	must(netlink.LinkAdd(near))
	addr, err := netlink.ParseAddr("10.77.0.1/24")
	must(err)
	must(netlink.AddrAdd(near, addr))
	for _, name := range []string{"lo", "near", "far"} {
		link, err := netlink.LinkByName(name)
		must(err)
		must(netlink.LinkSetUp(link))
	}
	for _, c := range []struct {
		name, local, remote string
		want                uint32
	}{
		{"veth", "10.77.0.1", "10.77.0.2", 10000},
		{"IPv4 written as IPv6", "::ffff:10.77.0.1", "::ffff:10.77.0.2", 10000},
		{"loopback", "127.0.0.1", "127.0.0.2", 0},
		{"no route", "10.77.0.1", "10.78.0.2", 0},
	} {
		if got := Toward(netip.MustParseAddr(c.local), netip.MustParseAddr(c.remote)); got != c.want {
			t.Errorf("%s: %d Mbit/s, want %d", c.name, got, c.want)
		}
	}
}
