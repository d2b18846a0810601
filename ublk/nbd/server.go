package nbd

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/unixsock"
	"github.com/urbd/urbd/ublk/uring"
)

// This file has the Server, which listens on the Unix socket and keeps the list of clients. Each new connection gets a
// goroutine for its handshake, and is then passed to the Queue, which serves requests on the engine's thread. The
// Server outlasts its queue: while the engine is being replaced, the clients stay connected and wait for the next
// queue.

// Config of a Server.
type Config struct {
	Path     string      // of the socket, at most 106 bytes
	Mode     os.FileMode // of the socket: who may write to it may use the export
	UID, GID int         // its owner
	Depth    int         // requests of all clients that are under way at once
}

// Client is a program that uses an export.
type Client struct {
	PID   int    // The process that has connected. It may have ended, and left its socket to another one or to the kernel.
	Name  string // of the process as it connected
	Since time.Time

	ReadOnly bool // The client has asked for the export by the name "read-only".
}

// Server offers one export on a socket. Its methods may be called from any goroutine.
type Server struct {
	cfg  Config
	gate Gate // If it is nil, every client is admitted.

	mu         sync.Mutex
	e          Export
	listener   *net.UnixListener
	queue      *Queue
	clients    []*Client           // the admitted clients, until their last request is done
	changed    chan struct{}       // closed when clients changes
	notify     func()              // It is called at such a change, with mu held. It may be nil.
	lost       func(Client, error) // see NotifyLoss
	open       bool                // the queue takes clients
	waiting    []*Waiting          // the clients that wait for a queue
	claimed    bool
	written    bool                                // A writing client has been admitted since there were last no clients.
	handshakes sync.WaitGroup                      // goroutines of accept and handshakes
	conns      map[net.Conn]context.CancelFunc     // the connections in their handshake; the function ends the wait at the gate
	atGate     map[*Client]context.CancelCauseFunc // These clients wait for the gate's answer. The function ends that wait.
	isQuiesced bool                                // handshakes are left to the next server
}

// New makes a server that nobody can connect to yet.
func New(cfg Config, e Export, gate Gate) *Server {
	return &Server{cfg: cfg, gate: gate, e: e, changed: make(chan struct{}), conns: map[net.Conn]context.CancelFunc{},
		atGate: map[*Client]context.CancelCauseFunc{}}
}

// Notify has f called when clients come or go. It must not wait, nor call the server.
func (s *Server) Notify(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.notify = f
}

// NotifyLoss has f called for a client whose connection ended otherwise than it should.
func (s *Server) NotifyLoss(f func(who Client, why error)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lost = f
}

// Attach makes a queue for the engine on whose thread it is called. The server has one queue at a time. Clients wait
// until Resume lets that queue take them.
func (s *Server) Attach(r *uring.Ring, sink Sink) (*Queue, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.queue != nil && !s.queue.mail.dead() {
		return nil, fmt.Errorf("nbd: %s is served already", s.cfg.Path)
	}
	e := s.e
	q, err := newQueue(r, sink, &e, s.cfg.Depth)
	if err != nil {
		return nil, err
	}
	q.keep = s.keep
	s.queue, s.open = q, false
	return q, nil
}

// Served tells whether there is a queue.
func (s *Server) Served() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.queue != nil && !s.queue.mail.dead()
}

// Resume has the queue take clients.
func (s *Server) Resume() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.open, s.isQuiesced = true, false
	var agreed []*Waiting
	for _, w := range s.waiting {
		if w.Shaking != agreedOn {
			s.handshakes.Go(func() { s.resumeHandshake(w) })
		} else {
			agreed = append(agreed, w)
		}
	}
	s.waiting = nil
	s.join(agreed)
}

// join gives clients to the queue, all at once: what they had under way needs the tags
// that it had. s.mu is held.
func (s *Server) join(waiting []*Waiting) {
	var all []*client
	for _, w := range waiting {
		c, err := newClient(w, s.cfg.Depth, func(err error) { s.lose(w.Who, err) })
		if err != nil { // there is no memory
			_ = unix.Close(w.fd)
			s.forget(w.Who)
			continue
		}
		all = append(all, c)
	}
	if len(all) == 0 || s.queue.mail.post(func(q *Queue) { q.join(all) }) {
		return
	}
	for _, c := range all { // its engine has just died
		_ = c.mem.Close()
		s.waiting = append(s.waiting, c.left)
	}
}

// keep takes a client that its queue left.
func (s *Server) keep(w *Waiting) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiting = append(s.waiting, w)
}

// longestPath is what sockaddr_un holds beside the final zero.
const longestPath = 107

// Listen creates the socket, and begins to accept clients. A queue must be attached already.
func (s *Server) Listen() error {
	dir, name := filepath.Split(s.cfg.Path)
	hidden := filepath.Join(dir, "."+name) // until its owner and mode are right
	if len(hidden) > longestPath {
		return fmt.Errorf("nbd: %s has %d bytes, a socket's path at most %d: a shorter run directory is needed", hidden, len(hidden), longestPath)
	}
	_ = os.Remove(hidden)
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: hidden, Net: "unix"})
	if err != nil {
		return fmt.Errorf("nbd: %w", err)
	}
	l.SetUnlinkOnClose(false)
	err = errors.Join(os.Chmod(hidden, s.cfg.Mode), os.Chown(hidden, s.cfg.UID, s.cfg.GID))
	if err == nil {
		err = os.Rename(hidden, s.cfg.Path)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("nbd: socket: %w", err), l.Close(), os.Remove(hidden))
	}
	s.mu.Lock()
	s.listener = l
	s.mu.Unlock()
	s.handshakes.Go(func() { s.accept(l) })
	return nil
}

// maxHandshakes is how many clients may be in their handshake at once. Others wait in the socket's backlog.
const maxHandshakes = 16

// handshakeTimeout is how long a client may take for its handshake. Without it, idle connections could keep others out.
const handshakeTimeout = 10 * time.Second

func (s *Server) accept(l *net.UnixListener) {
	slots := make(chan struct{}, maxHandshakes)
	for {
		slots <- struct{}{}
		c, err := l.AcceptUnix()
		if errors.Is(err, net.ErrClosed) || errors.Is(err, os.ErrDeadlineExceeded) { // Stop closes the listener, and Quiesce sets its deadline.
			return
		}
		if err != nil { // no descriptor is free: one may be in a moment
			time.Sleep(10 * time.Millisecond)
			<-slots
			continue
		}
		s.handshakes.Go(func() {
			s.welcome(c, &handshake{stage: greets})
			<-slots
		})
	}
}

// resumeHandshake goes on with a handshake that another server began.
func (s *Server) resumeHandshake(w *Waiting) {
	f := os.NewFile(uintptr(w.fd), "client")
	c, err := net.FileConn(f)
	_ = f.Close()
	if err == nil { // Otherwise no descriptor was free, and the client sees its connection end.
		s.welcome(c.(*net.UnixConn), &handshake{stage: w.Shaking, got: agreed{w.Structured, w.Allocation}, in: w.Read})
	}
}

// welcome does the handshake with a client and gives the client to the queue. It reports no errors, because the client
// sees them.
func (s *Server) welcome(c *net.UnixConn, h *handshake) {
	defer c.Close() // what it had was taken over, or is of no use
	var who *Client
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var e Export
	h.c, h.offer, h.admit = c, &e, func(name string) (err error) {
		who, err = s.admit(ctx, c, name == readOnlyName)
		s.mu.Lock()
		defer s.mu.Unlock()
		e.Size = s.e.Size // The size may have changed while the client waited at the gate.
		return err
	}
	s.mu.Lock()
	e = s.e
	s.conns[c] = cancel
	s.limit(c)
	s.mu.Unlock()
	err := h.run()
	s.mu.Lock()
	delete(s.conns, c)
	isQuiesced := s.isQuiesced
	s.mu.Unlock()
	switch {
	case err == nil:
		err = s.enter(c, h, who)
	case isQuiesced && who == nil && errors.Is(err, os.ErrDeadlineExceeded):
		err = s.enter(c, h, identify(c))
	}
	if err != nil && who != nil {
		s.leave(who)
	}
}

// limit sets the deadlines of a handshake. A quiesced server reads nothing more, and soon gives up on a client that
// does not read its answer. s.mu is held.
func (s *Server) limit(c net.Conn) {
	now := time.Now()
	read, write := now.Add(handshakeTimeout), now.Add(handshakeTimeout)
	if s.isQuiesced {
		read, write = past, now.Add(answerTimeout)
	} else if s.listener == nil { // Stop was called.
		read, write = past, past
	}
	if read.Equal(past) {
		s.conns[c]()
	}
	_ = errors.Join(c.SetReadDeadline(read), c.SetWriteDeadline(write)) // they fail as what follows does
}

// past is a deadline that ends all waits at once.
var past = time.Unix(1, 0)

// identify says who connected.
func identify(c *net.UnixConn) *Client {
	who := &Client{PID: peer(c), Since: time.Now()}
	if b, err := os.ReadFile(fmt.Sprintf("/proc/%d/comm", who.PID)); err == nil {
		who.Name = strings.TrimSpace(string(b))
	}
	return who
}

// tell wakes those that wait for a change of the clients; s.mu is held.
func (s *Server) tell() {
	close(s.changed)
	s.changed = make(chan struct{})
	if s.notify != nil {
		s.notify()
	}
}

func (s *Server) leave(who *Client) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.forget(who)
}

// lose is leave for a client of the queue. why is nil if the client has disconnected in order.
func (s *Server) lose(who *Client, why error) {
	s.mu.Lock()
	lost := s.lost
	s.mu.Unlock()
	if why != nil && lost != nil {
		lost(*who, why)
	}
	s.leave(who)
}

func (s *Server) forget(who *Client) {
	s.clients = slices.DeleteFunc(s.clients, func(c *Client) bool { return c == who })
	s.written = s.written && len(s.clients) > 0
	s.tell()
}

// peer is the process that connected.
func peer(c *net.UnixConn) int {
	if who := unixsock.Peer(c); who != nil {
		return int(who.Pid)
	}
	return 0
}

// enter gives the queue a copy of the client's socket, or has it wait for the next server.
func (s *Server) enter(c *net.UnixConn, h *handshake, who *Client) error {
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	fd := -1
	err2 := raw.Control(func(own uintptr) {
		if fd, err = unix.FcntlInt(own, unix.F_DUPFD_CLOEXEC, 3); err == nil {
			err = unix.SetNonblock(fd, false) // io_uring waits for a socket that blocks
		}
	})
	if err = errors.Join(err, err2); err != nil {
		if fd >= 0 {
			_ = unix.Close(fd)
		}
		return err
	}
	_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, 4*batchBytes)
	w := &Waiting{Who: who, Structured: h.got.structured, Allocation: h.got.allocation, Shaking: h.stage, Read: h.in,
		Write: leftPayload{Head: none, Tag: none}, fd: fd}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open {
		s.join([]*Waiting{w})
	} else {
		s.waiting = append(s.waiting, w)
	}
	return nil
}

// Clients returns who uses the export.
func (s *Server) Clients() []Client {
	s.mu.Lock()
	defer s.mu.Unlock()
	var all []Client
	for _, c := range s.clients {
		all = append(all, *c)
	}
	return all
}

// Claim keeps new clients out until release is called. It waits for the present clients to go, as long as ctx allows,
// and returns those that remain. Clients that still wait at the gate do not use the export yet, so they are turned away
// if there are no others.
func (s *Server) Claim(ctx context.Context) (release func(), users []Client) {
	for {
		s.mu.Lock()
		if len(s.clients) == 0 {
			s.claimed = true
			s.mu.Unlock()
			return s.unclaim, nil
		}
		s.clearGate()
		changed := s.changed
		s.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
			if users = s.Clients(); len(users) > 0 {
				return nil, users
			}
		}
	}
}

func (s *Server) unclaim() {
	s.mu.Lock()
	s.claimed = false
	s.mu.Unlock()
}

// Rename has the export known by other names to clients that come from now on.
func (s *Server) Rename(names []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.e.Names = names
}

// Resize has clients see another size when they next connect.
func (s *Server) Resize(size uint64) {
	s.mu.Lock()
	s.e.Size = size
	q := s.queue
	s.mu.Unlock()
	if q != nil {
		q.mail.post(func(q *Queue) { q.e.Size = size })
	}
}

// Stop takes the socket away and ends all clients. The queue is drained once what its
// sink has is answered.
func (s *Server) Stop() {
	s.mu.Lock()
	l, q := s.listener, s.queue
	s.listener, s.isQuiesced = nil, false
	for c := range s.conns {
		s.limit(c) // ends the handshake
	}
	s.mu.Unlock()
	if l != nil {
		_ = os.Remove(s.cfg.Path)
		_ = l.Close()
	}
	s.handshakes.Wait()
	s.mu.Lock()
	for _, w := range s.waiting {
		_ = unix.Close(w.fd)
		s.forget(w.Who)
	}
	s.waiting = nil
	s.mu.Unlock()
	if q != nil {
		q.mail.post((*Queue).end)
	}
}
