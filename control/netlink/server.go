package netlink

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control/genl"
)

// A Handler answers requests. Each call has a goroutine of its own.
type Handler interface {
	// Do answers a change or a query. The error becomes a netlink error; return
	// an *Error to choose its errno and text.
	Do(ctx context.Context, from Peer, m *genl.Message) (*genl.Message, error)
	// Dump calls send for each message of the answer. An error from send means
	// that the reader is gone and should be returned.
	Dump(ctx context.Context, from Peer, m *genl.Message, send func(*genl.Message) error) error
}

// FirstSeq is the number of the first event of every Server.
const FirstSeq = 2

// Server is the daemon's end. One goroutine reads, each request has one more.
type Server struct {
	sock    *socket
	sockets *socketList // The sockets of the network namespace of sock.
	handler Handler

	closed  atomic.Bool
	running sync.WaitGroup
	slots   requestSlots
	lender  lender

	mu  sync.Mutex // It keeps multicasts in order.
	seq uint32     // The number of the last multicast.
}

// Listen binds the port of the network namespace. If somebody else has it, the
// error names the process.
func Listen(h Handler) (*Server, error) { return listen(genl.Port, h) }

func listen(port uint32, h Handler) (*Server, error) {
	sock, err := openSocket(port)
	for range 3 {
		if !errors.Is(err, unix.EADDRINUSE) || portInode(port) != "" {
			break
		}
		sock, err = openSocket(port) // The process that had the port has ended meanwhile.
	}
	if errors.Is(err, unix.EADDRINUSE) {
		return nil, portTaken(port)
	}
	if err != nil {
		return nil, fmt.Errorf("admin socket: %w", err)
	}
	return newServer(sock, h)
}

// newServer takes over a bound socket of this thread's network namespace.
func newServer(sock *socket, h Handler) (*Server, error) {
	sockets, err := openSocketList()
	if err != nil {
		_ = sock.close()
		return nil, fmt.Errorf("admin socket: the rights of senders cannot be seen without /proc: %w", err)
	}
	return &Server{sock: sock, sockets: sockets, handler: h, seq: FirstSeq - 1}, nil
}

// shutdownGrace is how long requests may go on when the server ends.
const shutdownGrace = time.Second

// Serve answers requests until ctx ends or Close is called, and then waits for the requests in progress. Their context
// ends shutdownGrace after ctx. They must still be answered: if the port passes to another daemon, their senders would
// otherwise wait for ever.
func (s *Server) Serve(ctx context.Context) error {
	requests, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	stop := context.AfterFunc(ctx, func() {
		_ = s.sock.file.SetReadDeadline(time.Unix(1, 0)) // it may be closed
		time.AfterFunc(shutdownGrace, cancel)
	})
	defer stop()
	defer s.Close()
	defer s.running.Wait()
	for {
		d, err := s.sock.receive()
		switch {
		case s.closed.Load(), errors.Is(err, os.ErrDeadlineExceeded):
			return ctx.Err()
		case errors.Is(err, unix.ENOBUFS):
			continue // requests were lost; their senders time out and say so
		case err != nil:
			return fmt.Errorf("admin socket: %w", err)
		}
		s.datagram(requests, d)
	}
}

// Close ends Serve.
func (s *Server) Close() error {
	s.closed.Store(true)
	s.lender.close()
	s.sockets.close()
	return s.sock.close()
}

// datagram handles the frames of a datagram. It ignores what comes by multicast or from the kernel.
func (s *Server) datagram(ctx context.Context, d datagram) {
	if d.group != 0 || d.port == 0 || d.uid == nobody {
		return
	}
	frames, err := parseFrames(d.data)
	if err != nil {
		s.refuse(frame{port: d.port}, errorf(unix.EBADMSG, "%v", err))
	}
	for _, f := range frames {
		f.port = d.port
		s.frame(ctx, f, Peer{UID: d.uid, PID: d.pid, port: d.port, sockets: s.sockets, lender: &s.lender})
	}
}

func (s *Server) frame(ctx context.Context, f frame, from Peer) {
	if f.typ < unix.NLMSG_MIN_TYPE || f.flags&unix.NLM_F_REQUEST == 0 {
		return // This is an answer, or the NLMSG_NOOP by which a client probes the port. Neither gets a reply.
	}
	m, err := parseRequest(f, from)
	if err != nil {
		s.refuse(f, err)
		return
	}
	if !s.slots.take(from.UID) {
		s.refuse(f, errorf(unix.EBUSY, "too many requests of uid %d, or of all, are being worked on: try again", from.UID))
		return
	}
	s.running.Go(func() {
		defer s.slots.free(from.UID)
		s.answer(ctx, f, from, m.Clone())
	})
}

// parseRequest checks all that concerns the frame and not its meaning.
func parseRequest(f frame, from Peer) (*genl.Message, *Error) {
	if f.typ != genl.FamilyID {
		return nil, errorf(unix.ENOENT, "message type %d, the family is %d", f.typ, genl.FamilyID)
	}
	m, err := genl.Parse(f.payload)
	if err != nil {
		return nil, errorf(unix.EINVAL, "%v", err)
	}
	kind := m.Command.Kind()
	switch {
	case kind == 0 || kind == genl.KindNote:
		return nil, errorf(unix.EOPNOTSUPP, "%v is not a request", m.Command)
	case m.Version != genl.Version && m.Command != genl.CmdDown:
		return nil, errorf(unix.EINVAL, "family version %d, the daemon speaks %d", m.Version, genl.Version)
	case kind != genl.KindChange:
		return m, nil
	case from.UID != 0:
		return nil, errorf(unix.EPERM, "%v needs root, uid %d may only look", m.Command, from.UID)
	}
	if err := from.mayAdminister(); err != nil {
		return nil, errorf(unix.EPERM, "%v needs CAP_NET_ADMIN: %v", m.Command, err)
	}
	return m, nil
}

func (s *Server) answer(ctx context.Context, f frame, from Peer, m *genl.Message) {
	if m.Command.Kind() == genl.KindDump {
		s.answerDump(ctx, f, from, m)
		return
	}
	r, err := s.handler.Do(context.WithValue(ctx, sender{}, from), from, m)
	if err != nil {
		s.reply(f.port, errorFrame(f, toError(err)))
		return
	}
	s.reply(f.port, frame{typ: genl.FamilyID, seq: f.seq, port: f.port, payload: r.Append(nil)})
	if f.flags&unix.NLM_F_ACK != 0 {
		s.reply(f.port, errorFrame(f, nil))
	}
}

func (s *Server) answerDump(ctx context.Context, f frame, from Peer, m *genl.Message) {
	part := frame{typ: genl.FamilyID, flags: unix.NLM_F_MULTI, seq: f.seq, port: f.port}
	err := s.handler.Dump(ctx, from, m, func(r *genl.Message) error {
		if ctx.Err() != nil { // a slow reader keeps no daemon from ending
			return errorf(unix.ESHUTDOWN, "the daemon is ending: ask again")
		}
		part.payload = r.Append(nil)
		return s.reply(f.port, part)
	})
	if err != nil {
		s.reply(f.port, errorFrame(f, toError(err)))
		return
	}
	part.typ, part.payload = unix.NLMSG_DONE, nl.Uint32Attr(0)
	s.reply(f.port, part)
}

func toError(err error) *Error {
	if e, ok := errors.AsType[*Error](err); ok {
		return e
	}
	return errorf(unix.EINVAL, "%v", err)
}

// reply sends a frame to one client. A client that is gone or does not read loses its answer.
func (s *Server) reply(port uint32, f frame) error {
	return s.sock.send(port, f.bytes())
}

// refuse answers from the goroutine that reads requests. It does not wait, so a client that does not read gets no
// answer and delays nobody.
func (s *Server) refuse(f frame, why *Error) {
	_ = s.sock.sendOnce(f.port, 0, errorFrame(f, why).bytes())
}

// Multicast sends a batch of notifications, numbered one after the other and not
// interleaved with other batches.
func (s *Server) Multicast(batch ...*genl.Message) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	var first error
	for _, m := range batch {
		s.seq++
		f := frame{typ: genl.FamilyID, seq: s.seq, payload: m.Append(nil)}
		if err := s.sock.multicast(genl.Group, f.bytes()); err != nil && first == nil {
			first = fmt.Errorf("send event %v: %w", m.Command, err)
		}
	}
	return first
}

// Hint sends genl.CmdHint about a resource. It does not block.
func (s *Server) Hint(resource string) error {
	m := genl.NewMessage(genl.CmdHint, genl.NoMinor, 0)
	m.PutContext(genl.Named(resource))
	return s.sock.multicast(genl.HintGroup, frame{typ: genl.FamilyID, payload: m.Append(nil)}.bytes())
}

// LastSeq is the number of the last multicast; a snapshot that is taken after
// reading it includes everything up to there.
func (s *Server) LastSeq() uint32 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.seq
}
