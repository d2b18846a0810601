package nbd

import (
	"context"
	"errors"
	"net"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/pause"
)

// This file decides whether a client may use the export, at the end of its handshake. The owner of the server supplies
// a Gate, which may take its time, for example to promote the node. A client waits "at the gate" while that function
// runs, and has seen no data yet.

// Gate decides whether a client may use the export. If it returns an error, the client is refused with that text. It
// may block until ctx ends. Meanwhile Server.Clients lists the client, but Server.Claim may turn it away.
type Gate func(ctx context.Context, who Client) error

// errClosed is the refusal for clients that come while the export may not be used.
var errClosed = errors.New("the volume is being demoted or taken away, or has too many clients")

// admit registers a client, unless it may not use the export. If the server was quiesced meanwhile, the error is a read
// timeout, so that the next server decides.
func (s *Server) admit(ctx context.Context, c *net.UnixConn, readOnly bool) (*Client, error) {
	who := identify(c)
	who.ReadOnly = readOnly
	ctx, turnAway := context.WithCancelCause(ctx)
	defer turnAway(nil)
	if !s.note(who, turnAway) {
		return nil, errClosed
	}
	var err error
	if s.gate != nil {
		ctx, stop := whileConnected(ctx, c)
		err = s.gate(ctx, *who)
		stop()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.atGate, who)
	s.limit(c) // The time at the gate does not count against the client.
	if err == nil {
		s.written = s.written || !readOnly
		return who, nil
	}
	s.forget(who)
	switch {
	case s.isQuiesced:
		err = os.ErrDeadlineExceeded
	case errors.Is(context.Cause(ctx), errClosed):
		err = errClosed
	}
	return nil, err
}

// hangUpInterval is how often the server polls whether a client at the gate has hung up. A blocking wait would need the
// connection's deadline, which the server uses otherwise.
const hangUpInterval = 50 * time.Millisecond

// whileConnected is a context that ends when the client has hung up.
func whileConnected(ctx context.Context, c *net.UnixConn) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	look := func(fd uintptr) {
		if n, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd)}}, 0); n > 0 {
			cancel()
		}
	}
	go func() {
		for raw, err := c.SyscallConn(); err == nil; err = raw.Control(look) {
			if pause.For(ctx, hangUpInterval) != nil {
				return
			}
		}
	}()
	return ctx, cancel
}

// note adds a client that comes to the gate, and reports whether there is room for it.
func (s *Server) note(who *Client, turnAway context.CancelCauseFunc) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.claimed || s.listener == nil || len(s.clients) >= maxClients {
		return false
	}
	s.clients = append(s.clients, who)
	s.atGate[who] = turnAway
	s.tell()
	return true
}

// clearGate turns away the clients that wait at the gate, unless there are admitted clients too. The gate may have
// admitted one of them a moment ago, and that one stays. s.mu is held.
func (s *Server) clearGate() {
	if len(s.atGate) < len(s.clients) {
		return
	}
	for _, turnAway := range s.atGate {
		turnAway(errClosed)
	}
}

// Use reports whether there are clients, and whether a writer has come since there were last none.
func (s *Server) Use() (open, writable bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.clients) > 0, s.written || slices.ContainsFunc(s.clients, func(c *Client) bool { return !c.ReadOnly })
}

// Admitted returns the clients that have passed the gate. Only they can have seen data.
func (s *Server) Admitted() (all []Client) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.clients {
		if s.atGate[c] == nil {
			all = append(all, *c)
		}
	}
	return all
}
