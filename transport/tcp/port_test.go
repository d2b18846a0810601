package tcp

import (
	"errors"
	"net"
	"net/netip"
	"testing"

	"golang.org/x/sys/unix"
)

// TestKeep lets a stranger try for the port of a connection that is up: it does not get
// it, the peers find each other again, and the port is free once it is not kept.
func TestKeep(t *testing.T) {
	a, b := quick(t)
	ctx := testContext(t)
	var ca, cb Connector
	ca.KeepFor(nil, []netip.AddrPort{a.Local})
	for range 3 {
		ra, rb := make(chan node, 1), make(chan node, 1)
		go side(ctx, &ca, a, ra)
		go side(ctx, &cb, b, rb)
		connected(t, <-ra, <-rb)
		if l, err := net.Listen("tcp4", a.Local.String()); err == nil {
			_ = l.Close()
			t.Fatal("a stranger listens at the port")
		}
		if c, err := net.Dial("tcp4", a.Local.String()); !errors.Is(err, unix.ECONNREFUSED) {
			t.Errorf("a port that is only kept answers: %v, %v", c, err)
		}
	}
	ca.KeepFor("another owner", []netip.AddrPort{a.Local})
	ca.KeepFor(nil, nil)
	if l, err := net.Listen("tcp4", a.Local.String()); err == nil {
		_ = l.Close()
		t.Fatal("the port was given up while another owner keeps it")
	}
	ca.KeepFor("another owner", nil)
	l, err := net.Listen("tcp4", a.Local.String())
	if err != nil {
		t.Fatalf("the port is not given up: %v", err)
	}
	_ = l.Close()
}
