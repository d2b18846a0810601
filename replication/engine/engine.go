package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"sync"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/transport/wire"
	"github.com/urbd/urbd/ublk/uring"
)

// Config of an engine.
type Config struct {
	Name     string
	Core     Core
	Peers    Peers    // nil: no connections
	Handlers Handlers // nil: every handler exits with 0

	// Tracer is handed every change of state, in order, in a goroutine of the
	// engine. lost: how many were dropped before these, since it was too slow.
	Tracer func(t []replication.Transition, lost uint64)
	// Reported is called after Tracer, in the same goroutine, when NextReport may have
	// something new. It may be nil.
	Reported func()
	// Died is called once when the engine ended by a panic, after its thread is
	// gone and everything it had is closed; err tells where. Not called after
	// Stop.
	Died func(err error)

	// Digest makes a digest by its name in the Linux crypto API, for online verify
	// and resync by checksums. nil: neither is configured.
	Digest func(alg string) (SumFunc, error)

	// Resize is called, in a goroutine, when a peer resizes a volume: CmdResize
	// with Asked is the answer. nil if the core was made without AskSize.
	Resize func(replication.Resize)

	// Knock is called, in a goroutine, when a request waits at a Secondary: CmdAdmit to
	// that engine is the answer. nil if the core was made without AskAccess.
	Knock func(*Engine, replication.Knock)

	// StoreVote is called, in a goroutine, to put a volume's vote on stable storage. It answers with
	// CmdVoteStored. It is needed if the core has KeepsVotes.
	StoreVote func(*Engine, replication.StoreVote)

	// Refused is told, in a goroutine, of a request that was failed since engines
	// before died with it. It may be nil.
	Refused func(vol uint16, r Request)

	Notebook   *Notebook     // nil: none is kept
	Now        func() int64  // nanoseconds of a clock that never goes back; nil: the system's
	MaxBuffers uint32        // payload memory in 4 KiB pages; 0: 2048
	Reserves   int           // connections that always can receive one more payload of 1 MiB; 0: 1
	Mailbox    int           // commands that may wait; 0: 64
	Unlocked   bool          // don't lock payload memory: tests without privileges
	Ring       uring.Options // zero: 1024 submissions, 4096 completions
}

// Engine is the reactor of one resource.
type Engine struct {
	cfg     Config
	box     mailbox
	tracer  tracer
	reports reports

	left    chan struct{} // closed when the thread is gone
	serving sync.RWMutex  // locked while what the engine had is closed
	dead    chan struct{} // closed after that
	err     error         // of the end; set before dead is closed
	tid     int
	reactor
}

// reactor is what the engine's thread owns.
type reactor struct {
	core  Core
	ring  *uring.Ring
	waker *uring.Waker
	pool  *pool
	zeros []byte
	now   int64

	vols     []*volume
	orphans  []*lostDisk // they left their volume with I/O in flight
	conns    [replication.MaxPeers]*conn
	peers    []*conn // those of conns that are there
	pace     pace
	lockstep lockstep
	idlers   []idler // links and queues
	ios      ios
	starved  starved // DiskIOs that wait for a buffer
	sums     sums
	scratch  [wire.MaxDigest]byte               // of inspect
	replies  map[uint64]func(replication.Reply) // by command
	lastCmd  uint64

	ev       replication.Event   // the one that is stepped
	later    []replication.Event // came while effects were being started
	starting bool
	settled  uint64 // stats.Steps at the last Ready
	stopping bool
	broken   bool // it panicked
	dialing  int  // dialers that will post
	stats    Stats
	shown    int // volumes that applications see
}

// ErrStopped says that the engine has ended.
var ErrStopped = errors.New("engine: stopped")

// Start makes an engine and returns when it runs.
func Start(cfg Config) (*Engine, error) {
	if cfg.Now == nil {
		cfg.Now = monotonic
	}
	if cfg.MaxBuffers == 0 {
		cfg.MaxBuffers = 2048
	}
	if cfg.Reserves == 0 {
		cfg.Reserves = 1
	}
	if cfg.Mailbox == 0 {
		cfg.Mailbox = 64
	}
	e := &Engine{cfg: cfg, left: make(chan struct{}), dead: make(chan struct{})}
	e.core = cfg.Core
	e.replies = map[uint64]func(replication.Reply){}
	e.box.init(cfg.Mailbox)
	e.tracer.init(cfg.Tracer, cfg.Reported)
	e.reports.queue = make(chan Report, maxReports)
	if err := e.launch(); err != nil {
		e.tracer.close()
		return nil, fmt.Errorf("start engine of %s: %w", cfg.Name, err)
	}
	return e, nil
}

// Stop ends the engine: connections are dropped, I/O in flight is waited for,
// and what is left open is closed. It returns when the thread is gone. Take the
// queues off before: a device that is still live would be left without a
// server.
func (e *Engine) Stop() error {
	e.box.post(func() { e.stop() })
	<-e.dead
	return e.err
}

// Dead is closed when the engine has ended, its thread is gone and everything that it
// had is closed.
func (e *Engine) Dead() <-chan struct{} { return e.dead }

// WhileServed runs f, which makes a disk live whose queue the engine has: START_DEV or
// END_USER_RECOVERY. If the engine dies meanwhile, f's context ends, and the queue is not
// closed before f has returned. The driver notices the end of a server once, and would
// not notice it of a disk that goes live only then: it would say for ever that it has one.
func (e *Engine) WhileServed(ctx context.Context, f func(context.Context) error) error {
	e.serving.RLock()
	defer e.serving.RUnlock()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	select {
	case <-e.left:
		return ErrStopped
	default:
	}
	go func() {
		select {
		case <-e.left:
			cancel()
		case <-ctx.Done():
		}
	}()
	return f(ctx)
}

// Thread returns the id of the engine's thread, the daemon task of its queues.
func (e *Engine) Thread() int { return e.tid }

// call runs f on the engine's thread and waits for what it sends.
func call[T any](ctx context.Context, e *Engine, f func(reply chan<- T)) (T, error) {
	reply := make(chan T, 1)
	var none T
	if err := e.box.command(ctx, e.dead, func() { f(reply) }); err != nil {
		return none, err
	}
	select {
	case r := <-reply:
		return r, nil
	case <-ctx.Done():
		return none, ctx.Err()
	case <-e.dead:
		return none, cmp.Or(e.err, ErrStopped)
	}
}

// panicked is the error of an engine that died.
func panicked(name string, v any) error {
	return fmt.Errorf("engine of %s died: %v\n%s", name, v, debug.Stack())
}
