package nbd

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// This file passes a server with its connected clients to the next daemon, so that an upgrade does not disconnect them.
// The old process calls Quiesce and Freeze, closes the queue, and calls HandOver. The new process calls Inherit, Attach
// and Resume. quiesce.go saves and restores the state of each client.

// HandoverState is what another process needs to go on with a server. It is passed together with descriptors: the
// listening socket, and one for each client. It travels as gob, also between releases, so the names of its fields, and
// of the fields of the types within it, must not change.
type HandoverState struct {
	Config  Config
	Export  Export
	Clients []*Waiting
}

// answerTimeout is how long a client may take to read an answer of the handshake while the server is being quiesced.
const answerTimeout = 500 * time.Millisecond

// Quiesce makes all clients wait for the next queue, also those that connect now or are in their handshake. It returns
// when their requests so far are answered, or when ctx ends.
func (s *Server) Quiesce(ctx context.Context) {
	s.mu.Lock()
	s.open, s.isQuiesced = false, true
	if s.listener != nil {
		_ = s.listener.SetDeadline(past) // ends accept
	}
	for c := range s.conns {
		s.limit(c)
	}
	s.mu.Unlock()
	s.handshakes.Wait()
	s.halt(ctx, (*Queue).quiesce)
}

// Freeze leaves what is still under way after Quiesce to the next queue. Nothing is answered any more. The sink may go
// on with its requests until the queue is closed.
func (s *Server) Freeze(ctx context.Context) { s.halt(ctx, (*Queue).freeze) }

func (s *Server) halt(ctx context.Context, how func(*Queue, chan struct{})) {
	s.mu.Lock()
	q := s.queue
	s.mu.Unlock()
	done := make(chan struct{})
	if q == nil || !q.mail.post(func(q *Queue) { how(q, done) }) {
		return
	}
	select {
	case <-done:
	case <-ctx.Done():
	}
}

// HandOver returns what another process needs to go on with the server, whose queue must be closed. The server is of no
// use afterwards. The caller has to close the files.
func (s *Server) HandOver() (*HandoverState, []*os.File, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.listener == nil {
		return nil, nil, errors.New("nbd: nobody can connect")
	}
	l, err := s.listener.File()
	if err != nil {
		return nil, nil, fmt.Errorf("nbd: %w", err)
	}
	files := []*os.File{l}
	for _, w := range s.waiting {
		files = append(files, os.NewFile(uintptr(w.fd), "client"))
	}
	x := &HandoverState{s.cfg, s.e, s.waiting}
	_ = s.listener.Close()
	s.listener, s.waiting = nil, nil
	return x, files, nil
}

// Inherit makes a server from what another process has handed over, and closes the files. The clients wait until the
// server has a queue and Resume is called.
func Inherit(x *HandoverState, files []*os.File, gate Gate) (*Server, error) {
	defer func() {
		for _, f := range files {
			_ = f.Close()
		}
	}()
	if len(files) != 1+len(x.Clients) {
		return nil, fmt.Errorf("nbd: %d files for a server with %d clients", len(files), len(x.Clients))
	}
	l, err := net.FileListener(files[0])
	if err != nil {
		return nil, fmt.Errorf("nbd: inherited socket: %w", err)
	}
	s, listener := New(x.Config, x.Export, gate), l.(*net.UnixListener)
	s.listener = listener
	for i, w := range x.Clients {
		if w.fd, err = unix.FcntlInt(files[1+i].Fd(), unix.F_DUPFD_CLOEXEC, 3); err != nil {
			return nil, errors.Join(fmt.Errorf("nbd: inherited client: %w", err), l.Close())
		}
		if w.Shaking == agreedOn {
			s.clients = append(s.clients, w.Who)
		}
		s.waiting = append(s.waiting, w)
	}
	s.handshakes.Go(func() { s.accept(listener) })
	return s, nil
}
