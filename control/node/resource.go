package node

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/node/bind"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/engine"
)

// resource is one resource with its engine.
//
// Who changes it has its turn: a command, the promotion after a restart, or the
// replacement of an engine. mu guards what snapshots, traces and dialers read
// beside that, and is held for moments only.
type resource struct {
	n      *Node
	log    zerolog.Logger
	called atomic.Value // its name

	turn  chan struct{}   // has an element while somebody has his turn
	life  context.Context // ends when the resource is stopped
	end   context.CancelFunc
	tasks sync.WaitGroup // goroutines; they end with life

	casting sync.Mutex    // held by who has the role: withRole
	reading atomic.Bool   // the core was told that applications read
	opens   atomic.Uint64 // that were heard of

	woken         chan struct{} // of tend
	awaitsClose   atomic.Bool   // the watcher is to wake it when no device is open
	freezers      []freezer     // of who has the turn
	deviceTrouble string        // as it was logged last, by who has the turn

	writing sync.Mutex // of the journal

	published published

	mu       sync.Mutex
	opts     control.ResourceOpts
	engine   *engine.Engine
	notebook *engine.Notebook          // the engine's
	survivor bool                      // of a daemon that did not crash: its engine was no request's victim
	shown    map[int]replication.Shown // by volume, as the engine before it noted
	volumes  []*volume
	conns    []*connection
	role     role // what the journal says; a revived engine is made so again
	suspend  bool // the same of suspend-io
	gone     bool
	deaths   []time.Time         // of engines, the latest
	last     *replication.Status // of an engine that does not answer
	back     chan struct{}       // closed when what was recovered has its block devices; nil: it was not recovered
	waits    string              // why it has not
	down     [maxNodes]trouble   // by node-id
	refusals refusals
	dialings [maxNodes]*dialing // by node-id; nil: none since the last connect
	tls      [maxNodes]tlsState // by node-id

	turnedAway turnedAway
	resealed   chan struct{} // closed when the outlook of a disk changes

	voting    sync.Mutex // It is held while a vote is loaded or stored, and guards voteFails.
	voteFails bool

	unrecorded bool // It was taken over from a daemon that kept no votes, and is yet to be rebuilt.
}

// volume is a volume of a resource on this node.
type volume struct {
	number  uint32
	minor   uint32
	conf    control.DeviceConf
	disk    *control.DiskConf // nil: Diskless
	backing backing
	dev     *blockDevice      // nil until its size is known
	tag     uint64            // identity of the block device; 0 while there is none
	reaping sync.Mutex        // held while the backing device is closed
	hung    []<-chan struct{} // disks that were given up, closed when they are
	exposed uint64            // generation that applications saw last, as journalled

	attaching string // path of the backing device while the core is attaching it, for events
}

// connection is a connection to a peer.
type connection struct {
	peer    uint32
	net     control.NetConf
	paths   []control.Path
	pds     map[uint32]control.PeerDeviceConf // by volume
	connect bool                              // wanted: not StandAlone
	absent  time.Duration                     // since boot: when the last daemon ended without it; 0: it was there
}

func (n *Node) newResource(name string) *resource {
	r := &resource{n: n, turn: make(chan struct{}, 1), refusals: refusals{pause: refusedPause}}
	r.called.Store(name)
	r.log = n.cfg.Log.Hook(zerolog.HookFunc(r.logName))
	r.woken, r.resealed = make(chan struct{}, 1), make(chan struct{})
	r.life, r.end = context.WithCancel(context.Background())
	r.spawn(r.tend)
	return r
}

// errGone is why nothing can be done to a resource any more.
var errGone = errors.New("the resource is being stopped")

// take waits for the caller's turn.
func (r *resource) take(ctx context.Context) error {
	if r.life.Err() != nil {
		return errGone
	}
	select {
	case r.turn <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-r.life.Done():
		return errGone
	}
}

// release ends the caller's turn.
func (r *resource) release() { <-r.turn }

// spawn runs f in a goroutine that stop waits for.
func (r *resource) spawn(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.gone {
		r.tasks.Go(f)
	}
}

func (r *resource) volumeOf(minor uint32) *volume {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, v := range r.volumes {
		if v.minor == minor {
			return v
		}
	}
	return nil
}

func (r *resource) connectionTo(peer uint32) *connection {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.conns {
		if c.peer == peer {
			return c
		}
	}
	return nil
}

// startEngine makes the core and the engine of the resource.
func (r *resource) startEngine() error {
	var seed [8]byte
	_, _ = rand.Read(seed[:]) // never fails
	core := replication.New(replication.Config{
		Name: r.name(), NodeID: uint8(r.opts.NodeID), Seed: binary.NativeEndian.Uint64(seed[:]),
		Options: resOpts(&r.opts), Depth: uint32(r.n.cfg.Depth), Version: 101, AskSize: true, AskAccess: true, AskOpeners: true, Report: true,
		KeepsVotes: r.n.keepsVotes(), LocalFlush: r.n.cfg.LocalFlush,
	})
	notebook, err := engine.OpenNotebook(r.noteFile(), notedVolumes, int(r.n.cfg.Depth), !r.survivor)
	if err != nil {
		return err
	}
	shown, first := notebook.Shown(), core.Status()
	e, err := engine.Start(engine.Config{
		Name: r.name(), Core: core, Peers: r.peers(), Handlers: (*handlers)(r), Notebook: notebook,
		Tracer: r.traced, Reported: r.reported, Died: r.died, Refused: r.refusedRequest, Digest: bind.Digest, Resize: r.peerResizes, Knock: r.knocked,
		StoreVote: r.storeVote,
	})
	if err != nil {
		return errors.Join(err, notebook.Close())
	}
	r.n.publisher.mu.Lock()
	r.publishLocked() // what an engine that died has left
	r.mu.Lock()
	r.engine, r.notebook, r.shown, r.survivor = e, notebook, shown, false
	r.mu.Unlock()
	r.published.status = first
	r.n.publisher.mu.Unlock()
	r.reading.Store(false)
	if r.opts.CPUMask != "" {
		r.placeEngine(context.Background(), r.opts.CPUMask)
	}
	return nil
}

// notedVolumes is how many volumes the request notebook has room for: 4 KiB
// each at the usual depth. A request of one beyond is not noted: it could kill
// engines until they are given up.
const notedVolumes = 64

func (r *resource) noteFile() string { return r.n.path("notes", r.name()) }

// stop ends the engine, whatever state it is in, and all that works for the
// resource. Block devices stay.
func (r *resource) stop() error {
	r.endTasks()
	e := r.current()
	if e == nil {
		return nil
	}
	var err error
	select {
	case <-e.Dead(): // why was logged then
	default:
		err = e.Stop()
	}
	return errors.Join(err, r.buryEngine())
}

// endTasks ends all that works for the resource beside its engine.
func (r *resource) endTasks() {
	r.mu.Lock()
	r.gone = true
	r.mu.Unlock()
	r.end()
	r.tasks.Wait()
}

// buryEngine closes what a dead engine was given.
func (r *resource) buryEngine() error {
	r.closeDisks()
	r.mu.Lock()
	defer r.mu.Unlock()
	var err error
	if r.notebook != nil {
		err = r.notebook.Close()
		r.notebook = nil
	}
	for _, v := range r.volumes {
		if v.dev != nil {
			v.dev.served = false
		}
	}
	return err
}

// do gives a command to the core and waits for its answer.
func (r *resource) do(ctx context.Context, cmd *replication.Command) control.Result {
	rep, err := r.current().Command(ctx, cmd)
	r.publish()
	r.n.publisher.kick()
	if err != nil {
		return control.Fail(genl.ErrIntr, "%v", err)
	}
	res := control.Result{Code: genl.RetCode(rep.Code)}
	if rep.Code == 0 {
		res.Code = genl.ErrInvalidRequest
	}
	if rep.Text != "" {
		res.Info = []string{rep.Text}
	}
	return res
}

// status asks the engine for a snapshot; an engine that is being revived gets
// the one before.
func (r *resource) status() *replication.Status { return r.ask((*engine.Engine).Status) }

// ask is status by a method of the engine.
func (r *resource) ask(method func(*engine.Engine, context.Context) (*replication.Status, error)) *replication.Status {
	r.mu.Lock()
	e, last := r.engine, r.last
	r.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), statusPatience)
	defer cancel()
	if e != nil {
		s, err := method(e, ctx)
		if err == nil {
			r.mu.Lock()
			r.last = s
			r.mu.Unlock()
			return s
		}
		if errors.Is(err, context.DeadlineExceeded) {
			r.unresponsive(e)
		}
	}
	if last == nil {
		last = &replication.Status{Name: r.name()}
	}
	return last
}

const statusPatience = 5 * time.Second

// unresponsive says where the thread of an engine is that does not answer: nothing of
// the resource goes on without it.
func (r *resource) unresponsive(e *engine.Engine) {
	ev := r.log.Error().Dur("after", statusPatience).Int("thread", e.Thread())
	for _, name := range []string{"syscall", "wchan", "stack"} {
		text, err := os.ReadFile(fmt.Sprintf("/proc/self/task/%d/%s", e.Thread(), name))
		if err == nil {
			ev = ev.Str(name, strings.TrimSpace(string(text)))
		}
	}
	ev.Msg("the engine does not answer")
}

// NewResource is control.Backend.
func (n *Node) NewResource(_ context.Context, name string, o control.ResourceOpts) control.Result {
	if res := checkOpts(&o); !res.Succeeded() {
		return res
	}
	r := n.newResource(name)
	r.opts = o
	if err := r.startEngine(); err != nil {
		r.end()
		return control.Fail(genl.ErrNoMem, "%v", err)
	}
	n.mu.Lock()
	closed := n.closed
	if !closed {
		n.resources[name] = r
	}
	n.mu.Unlock()
	if closed {
		return control.Fail(genl.ErrIntr, "%v", errors.Join(errClosing, r.stop()))
	}
	return r.accepted()
}

// accepted journals a change and tells who listens.
func (r *resource) accepted() control.Result {
	if err := r.journal(); err != nil {
		r.log.Error().Err(err).Msg("journal: a restarted daemon would not know of this change")
	}
	r.publish()
	r.n.publisher.kick()
	return control.OK()
}

// after journals a change if it was made.
func (r *resource) after(res control.Result) control.Result {
	if res.Succeeded() {
		r.accepted()
	}
	return res
}

// DelResource is control.Backend.
func (n *Node) DelResource(ctx context.Context, name string) control.Result {
	return n.change(ctx, name, func(r *resource) control.Result {
		if err := r.stop(); err != nil {
			r.log.Warn().Err(err).Msg("engine ended with an error")
		}
		r.publishEnd()
		n.mu.Lock()
		delete(n.resources, name)
		n.mu.Unlock()
		r.forget()
		n.keepPorts()
		n.publisher.kick()
		return control.OK()
	})
}

// ResourceOpts is control.Backend.
func (n *Node) ResourceOpts(ctx context.Context, name string, o control.ResourceOpts) control.Result {
	return n.change(ctx, name, func(r *resource) control.Result {
		if res := checkOpts(&o); !res.Succeeded() {
			return res
		}
		opts := resOpts(&o)
		res := r.do(ctx, &replication.Command{Kind: replication.CmdResOpts, Res: &opts})
		if res.Succeeded() {
			if o.CPUMask != r.opts.CPUMask {
				r.placeEngine(ctx, o.CPUMask)
			}
			r.mu.Lock()
			r.opts = o
			r.mu.Unlock()
		}
		return r.after(res)
	})
}

// SuspendIO is control.Backend. It is journalled first: who waits for the answer, and has
// none when the daemon ends, must not find I/O going on.
func (n *Node) SuspendIO(ctx context.Context, minor uint32, p genl.SuspendIOParms) control.Result {
	return n.changeVolume(ctx, minor, func(r *resource, v *volume) control.Result {
		if p.BdevFreeze {
			if err := r.freeze(ctx); err != nil {
				return control.Fail(genl.ErrInvalidRequest, "%v. I/O is not suspended; --bdev-freeze=no does without writing", err)
			}
		}
		r.setSuspend(true)
		return r.do(ctx, &replication.Command{Kind: replication.CmdSuspendIO, Vol: int(v.number)})
	})
}

// ResumeIO is control.Backend.
func (n *Node) ResumeIO(ctx context.Context, minor uint32) control.Result {
	return n.changeVolume(ctx, minor, func(r *resource, v *volume) control.Result {
		res := r.do(ctx, &replication.Command{Kind: replication.CmdResumeIO, Vol: int(v.number)})
		if res.Succeeded() {
			r.setSuspend(false)
			r.thaw()
		}
		return res
	})
}

func (r *resource) setSuspend(is bool) {
	r.mu.Lock()
	r.suspend = is
	r.mu.Unlock()
	r.accepted()
}
