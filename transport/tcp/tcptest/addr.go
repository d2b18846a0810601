// Package tcptest gives tests addresses to connect.
package tcptest

import (
	"fmt"
	"net/netip"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"
)

// port is below the range of ephemeral ports, so no outgoing connection can take it between two listeners of ours.
const port = 7788

// A process has a block of loopback addresses, those that begin as its first does.
const perBlock = 1 << 12

var (
	block = reserve()
	given atomic.Uint32
)

// reserve finds a block that no other process has, and keeps it to our end by a bound
// socket on its first address.
func reserve() uint32 {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		panic(err)
	}
	for b := uint32(127<<24 | 1<<23); b < 128<<24-perBlock; b += perBlock {
		if err = unix.Bind(fd, &unix.SockaddrInet4{Addr: bytes(b), Port: port}); err == nil {
			return b
		}
	}
	panic(fmt.Errorf("no loopback address has port %d free: %w", port, err))
}

func bytes(a uint32) [4]byte { return [4]byte{byte(a >> 24), byte(a >> 16), byte(a >> 8), byte(a)} }

// Addr returns a loopback address and port that no other test has, in this process or
// in another.
func Addr(t testing.TB) netip.AddrPort {
	t.Helper()
	n := given.Add(1)
	if n >= perBlock {
		t.Fatalf("a process has no more than %d addresses", perBlock-1)
	}
	return netip.AddrPortFrom(netip.AddrFrom4(bytes(block+n)), port)
}
