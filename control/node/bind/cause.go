package bind

import (
	"context"
	"errors"
	"os"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/tcp"
)

// causes are tried in their order. The transport's own errors come first, because they may wrap one of a socket.
var causes = []struct {
	err   error
	cause state.Cause
}{
	{tcp.ErrParams, state.CauseConfiguration},
	{tcp.ErrWrongPacket, state.CauseProtocolError},
	{tcp.ErrDialects, state.CauseDialects},
	{tcp.ErrPeerInClear, state.CausePeerUnencrypted},
	{tcp.ErrTLSHandshake, state.CauseTLSHandshake},
	{tcp.ErrAuthentication, state.CauseAuthentication},
	{tcp.ErrStranger, state.CauseWrongPeerKey},
	{tcp.ErrUnknownToPeer, state.CauseUnknownToPeer},
	{tcp.ErrRemoved, state.CauseRemoved},
	{unix.EBADMSG, state.CauseDamagedPacket}, // The kernel's TLS says so of a record that it cannot decrypt.
	{unix.ECONNRESET, state.CausePeerCloses},
	{unix.EPIPE, state.CausePeerCloses},
	{unix.ECONNREFUSED, state.CauseNobodyListens},
	{unix.EHOSTUNREACH, state.CauseNoRouteToHost},
	{unix.ENETUNREACH, state.CauseNoRouteToNetwork},
	{os.ErrDeadlineExceeded, state.CauseNoAnswer},
	{context.DeadlineExceeded, state.CauseNoAnswer}, // The time limit of a net.Dialer may show as either.
	{unix.EADDRINUSE, state.CausePortInUse},
	{unix.EADDRNOTAVAIL, state.CauseAddressNotHere},
}

// CauseOf returns the cause of an error with which an attempt to connect has failed, or a link has ended.
func CauseOf(err error) state.Cause {
	for _, c := range causes {
		if errors.Is(err, c.err) {
			return c.cause
		}
	}
	return state.CauseNetwork
}
