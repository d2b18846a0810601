// Package tcpstate reads the kernel's statistics of a TCP connection. They tell a network that loses packets from a
// peer that gets them and does not answer.
package tcpstate

import (
	"time"

	"golang.org/x/sys/unix"
)

// State is what the sender of one socket knows.
type State struct {
	Repeats       int    // How often in a row the oldest packet was sent again, without an acknowledgement.
	Retransmitted uint32 // How many packets were sent again since the connection began.
	RoundTrip     time.Duration
	MTU           uint32 // The size of the largest packet that the kernel sends on this path, in bytes.
}

// Of returns the state of a socket. ok is false if the socket is not one of TCP.
func Of(fd int) (s State, ok bool) {
	info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
	if err != nil {
		return State{}, false
	}
	return State{Repeats: int(info.Retransmits), Retransmitted: info.Total_retrans, RoundTrip: time.Duration(info.Rtt) * time.Microsecond, MTU: info.Pmtu}, true
}
