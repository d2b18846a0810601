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

// This file defines the engine and its configuration, and starts and stops it.

// Config is the configuration of an engine.
type Config struct {
	Name     string
	Core     Core
	Peers    Peers    // If nil, the resource can have no connections.
	Handlers Handlers // If nil, every handler exits with 0.

	// Tracer gets every change of state, in order, in a goroutine of the engine. lost is the number of
	// changes that were dropped before these, because Tracer was too slow.
	Tracer func(t []replication.Transition, lost uint64)
	// Reported is called after Tracer, in the same goroutine, when NextReport may have
	// something new. It may be nil.
	Reported func()
	// Died is called once if the engine has ended by a panic, after its thread is gone and everything that
	// it owned is closed. err tells where the panic happened. Died is not called after an orderly Stop.
	Died func(err error)

	// Digest returns the digest that has the given name in the Linux crypto API. It may be nil if neither
	// online verify nor resync by checksums is configured.
	Digest func(alg string) (DigestFunc, error)

	// Resize is called in a goroutine when a peer resizes a volume. It answers with a CmdResize that has
	// Asked set. It may be nil if the core was made without AskSize.
	Resize func(replication.Resize)

	// AccessQuery is called in a goroutine when a request waits at a Secondary. It answers with a CmdAdmit to the given
	// engine. It may be nil if the core was made without AskAccess.
	AccessQuery func(*Engine, replication.AccessQuery)

	// StoreVote is called, in a goroutine, to put a volume's vote on stable storage. It answers with
	// CmdVoteStored. It is needed if the core has KeepsVotes or KeepsGeneration.
	StoreVote func(*Engine, replication.StoreVote)

	// Refused is called in a goroutine when a request was failed because earlier engines died while they had
	// it. It may be nil.
	Refused func(vol uint16, r Request)

	// DiskError is called in a goroutine when an operation of a volume's backing device or meta data has
	// failed. Further failures with the same error are not reported until the next attach. It may be nil.
	DiskError func(vol uint16, meta bool, err error)

	// Mismatch is called in a goroutine when the block at the byte off has failed its checksum, at most once a second
	// for each disk. It may be nil.
	Mismatch func(vol uint16, off uint64)
	// NeedsBackfill is called in a goroutine when a region of a volume's disk begins to lack checksums, and needs a
	// checksum.BackfillPage. Further such regions during a call lead to one more call.
	NeedsBackfill func(vol uint16)

	// SaveOverwritten is called in a goroutine with the crash-dirty blocks that a write of a resync is about to change.
	// The write waits for the call, which therefore must not take long. It may be nil.
	SaveOverwritten func(vol uint16, blocks []Overwritten)

	// Note is called on the engine's thread with what a peer has given to SendNote. It must not block, and may be nil.
	Note func(from uint8, note []byte)

	ChecksumCache  *ChecksumCache  // The default is one of 64 MiB for this engine alone.
	RequestJournal *RequestJournal // If nil, no journal is kept.
	Now            func() int64    // A clock in ns that never goes back, and runs during a suspend. The default is the system's.
	MaxBuffers     uint32          // The payload memory, in pages of 4 KiB. The default is 2048.
	Reserves       int             // How many connections get 1 MiB of their own. The default is 1.
	Mailbox        int             // How many commands may wait. The default is 64.
	Unlocked       bool            // Don't lock the payload memory; for tests without privileges.
	Ring           uring.Options   // The default is 1024 submissions and 4096 completions.
}

// Engine is the reactor of one resource.
type Engine struct {
	cfg         Config
	box         mailbox
	tracer      tracer
	reports     reports
	comparisons comparisonState

	left    chan struct{} // Closed when the thread is gone.
	serving sync.RWMutex  // Locked while the engine's queues, links and ring are being closed.
	dead    chan struct{} // Closed when all of them are.
	err     error         // The error with which the engine ended. It is set before dead is closed.
	tid     int
	reactor
}

// reactor is the part of an engine that only its thread may touch.
type reactor struct {
	core  Core
	ring  *uring.Ring
	waker *uring.Waker
	pool  *pool
	zeros []byte
	now   int64

	vols        []*volume
	orphans     []*lostDisk // Disks that were taken off their volumes with I/O in flight.
	conns       [replication.MaxPeers]*conn
	peers       []*conn // The entries of conns that are not nil.
	busyMeter   busyMeter
	lockstep    lockstep
	idlers      []idler // The links and queues.
	ios         ios
	starved     starved // The disk operations that wait for a buffer.
	views       *views  // It is nil while no view is open.
	resizes     int     // How many resizes have not been answered yet.
	digestFuncs digestFuncs
	scratch     [wire.MaxDigest]byte               // Holds the digest that inspect computes.
	replies     map[uint64]func(replication.Reply) // Who waits for the answer, by the ID of the command.
	lastCmd     uint64

	overwrites overwrites

	strandedCheckAt int64 // When checkForStranded is due, or 0.

	ev        replication.Event   // The event that is given to the core.
	later     []replication.Event // Events that came while effects were being started.
	starting  bool
	settled   uint64 // The value of stats.Steps at the last Ready.
	stopping  bool
	handsOver bool // The core has been given CmdHandOver.
	broken    bool // The engine has panicked.
	dialing   int  // How many dialers have yet to post their results.
	stats     Stats
	shown     int // How many volumes the journal lists as seen by applications.
}

// ErrStopped says that the engine has ended.
var ErrStopped = errors.New("engine: stopped")

// Start makes an engine, and returns when the engine is running.
func Start(cfg Config) (*Engine, error) {
	if cfg.Now == nil {
		cfg.Now = newBootClock(systemClocks).now
	}
	if cfg.MaxBuffers == 0 {
		cfg.MaxBuffers = 2048
	}
	if cfg.ChecksumCache == nil {
		cfg.ChecksumCache = NewChecksumCache(64 << 20)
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
	e.comparisons.turn = make(chan struct{}, 1)
	e.tracer.init(cfg.Tracer, cfg.Reported)
	e.reports.queue = make(chan Report, maxReports)
	if err := e.launch(); err != nil {
		e.tracer.close()
		return nil, fmt.Errorf("start engine of %s: %w", cfg.Name, err)
	}
	return e, nil
}

// Stop ends the engine. It drops the connections, waits for I/O in flight, closes what is still open, and
// returns when the thread is gone. Detach the queues first: a device that is still live would be left
// without a server.
func (e *Engine) Stop() error {
	e.box.post(func() { e.stop() })
	<-e.dead
	return e.err
}

// Dead returns a channel that is closed when the engine has ended, its thread is gone, and everything that
// it owned is closed.
func (e *Engine) Dead() <-chan struct{} { return e.dead }

// WhileServed runs f, which makes a block device live whose queue this engine serves, by START_DEV or
// END_USER_RECOVERY. If the engine dies meanwhile, f's context ends, and the queue is not closed before f
// has returned.
//
// The driver notices the end of a server only once. If the device went live after that moment, the driver
// would believe for ever that the device has a server.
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

// Thread returns the id of the engine's thread, which ublk knows as the daemon task of the queues.
func (e *Engine) Thread() int { return e.tid }

// call runs f on the engine's thread, and waits for the value that f sends on reply.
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

// panicked returns the error of an engine that died with the panic value v.
func panicked(name string, v any) error {
	return fmt.Errorf("engine of %s died: %v\n%s", name, v, debug.Stack())
}
