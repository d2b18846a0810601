package tcpstate

import (
	"strings"

	"golang.org/x/sys/unix"
)

// RepeatSteadily has TCP repeat a lost packet of a stream with pings about every 0.2 seconds, six times, while few packets are
// under way. With pauses that double, a ping would end an outage of one second only just before its deadline. Linux does
// that only for a stream that has left its first slow start, which under BBR a stream with so little traffic never does. If
// the kernel refuses an option, the stream works as usual.
func RepeatSteadily(fd int) {
	_ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_THIN_LINEAR_TIMEOUTS, 1)
	if name, _ := unix.GetsockoptString(fd, unix.IPPROTO_TCP, unix.TCP_CONGESTION); strings.HasPrefix(name, "bbr") {
		_ = unix.SetsockoptString(fd, unix.IPPROTO_TCP, unix.TCP_CONGESTION, "reno") // Every kernel has Reno.
	}
}
