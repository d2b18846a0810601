package node

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/node/internal/frontend"
	"github.com/urbd/urbd/internal/backup/unfinished"
	"github.com/urbd/urbd/internal/ondisk/knownpeers"
	"github.com/urbd/urbd/internal/scrub"
	"github.com/urbd/urbd/internal/scrub/rescued"
	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/internal/view/views"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/engine"
)

// maxNodes is how many node-ids there are.
const maxNodes = 32

// resource is one resource with its engine.
//
// A goroutine that changes the resource holds its admin lock, like adm_mutex in DRBD. That may be a command, the
// promotion after a restart, or the replacement of an engine, and it may take long. mu guards the fields that
// snapshots, the tracer and dialers read meanwhile, and is held only for moments.
type resource struct {
	followersMu sync.Mutex // It is held from the instant of a view until the followers have its changes.

	n    *Node
	log  zerolog.Logger
	home *statefile.Home // It knows the resource's name, and where its files are.

	peerNames [maxNodes]atomic.Pointer[string] // It is indexed by node-id; see notePeerName.

	adminLock   chan struct{}   // It holds an element while the admin lock is taken. It is a channel so that a wait can be cancelled.
	lifetime    context.Context // It ends when the resource is stopped.
	endLifetime context.CancelFunc
	tasks       sync.WaitGroup // The goroutines of spawn, which end with lifetime.

	leaveOnce func() error // It is leaveToNextDaemon. A second call waits for the first.

	roleMu        sync.Mutex    // It is held while the role changes; see withRoleLock.
	isUnpublished atomic.Bool   // Recover is rebuilding the resource, and nothing of it is published meanwhile.
	reading       atomic.Bool   // The core has been told that applications read.
	openCount     atomic.Uint64 // How many attempts to open have been seen.

	reconcileDue         chan struct{}       // It wakes reconcileLoop.
	awaitsClose          atomic.Bool         // The openWatcher is to wake reconcileLoop when no device is open.
	isPromotingForKernel atomic.Bool         // See promoteForKernel.
	freezers             []*frontend.Freezer // The admin lock guards this field.
	lastDeviceError      string              // The last error that reconcileDevices has logged. The admin lock guards it.

	journalMu sync.Mutex // It is held while the record is written, renamed or removed.

	published    published
	serviceNotes serviceNotes
	voteNotes    voteNotes

	repairs        repairs
	repairLoopOnce sync.Once
	scrubs         *scrub.Manager
	rescued        *rescued.Saver
	restores       *unfinished.Manager
	removal        removal

	knownPeers *knownpeers.Book

	mu                  sync.Mutex // It guards the fields from here to accessChanged.
	opts                control.ResourceOpts
	engine              *engine.Engine
	requestJournal      *engine.RequestJournal    // The engine records its requests in flight here, for its successor.
	noCrashSuspected    bool                      // The previous daemon did not crash, so no request is suspected of crashing engines.
	journalledExposures map[int]replication.Shown // The data that applications saw, by volume, according to the previous engine.
	suspectCaches       []int                     // The volumes that may have lost cached writes, according to the previous engine.
	volumes             []*volume
	conns               []*connection
	role                role      // A new engine is given this role again.
	demotion            *demotion // The demotion that the journal has and the core has not answered yet, or nil.
	suspended           bool      // suspend-io is in force. It is journalled and restored like the role.
	stopping            bool
	engineCrashes       []time.Time                // When engines have died lately.
	lastStatus          *replication.Status        // It is used while the engine does not answer.
	recovered           chan struct{}              // It is closed when a recovered resource serves its devices; nil if it was not recovered.
	recoveryWaitsFor    string                     // Why recovered is not closed yet.
	connFailures        [maxNodes]connFailure      // It is indexed by node-id.
	handshakes          [maxNodes]failedHandshakes // It is indexed by node-id.
	peerRetries         peerRetries
	handlerRetries      [maxNodes]handlerRetry // It is indexed by node-id.
	dialings            [maxNodes]*dialing     // It is indexed by node-id; nil if there was no attempt since the last connect.
	tls                 [maxNodes]tlsState     // It is indexed by node-id.

	verifies      unfinishedVerifies
	staleness     replication.Staleness // What the journal has of Status.Staleness.
	refusedIO     refusedIO
	accessChanged chan struct{} // It is closed and replaced when the accessState of a device changes.

	voteMu      sync.Mutex // It is held while a vote is loaded or stored, and guards the next two fields.
	voteFails   bool
	hasVoteFile bool // A vote has been loaded or stored.

	sideFilesMu   sync.Mutex // It is like voteMu for the files beside a vote, for which no vote may wait. It guards the next field.
	sideFileFails [len(sideFiles)]bool

	// predecessorKeptNoVotes says that the resource was taken over from a daemon that kept no votes, and
	// has not been rebuilt yet.
	predecessorKeptNoVotes bool
}

// volume is a volume of a resource on this node.
type volume struct {
	number          uint32
	minor           uint32
	conf            control.DeviceConf
	disk            *control.DiskConf // It is nil while the volume is Diskless.
	backing         backing
	dev             *blockDevice      // It is nil while the volume has no device, as before its size is known.
	tag             uint64            // The identity of the block device, or 0 while there is none.
	closingMu       sync.Mutex        // It is held while the backing device is being closed.
	hungBackings    []<-chan struct{} // One channel for each disk that was given up. It is closed when the disk is.
	exposed         uint64            // The generation that applications saw last, as the journal has it.
	stamp           uint64            // The device UUID of the meta data that were attached last.
	checksums       scrub.Checksums   // What the engine was last told of the disk's checksums.
	offersChecksums atomic.Bool       // urbdadm manages the volume, and has sent genl.ChecksumsOffer.
	counted         countedDamage     // The damage to the checksums that the scrub manager has counted.
	reattach        reattachState
	followers       views.Followers // It is guarded by resource.followersMu.
	handoverFile    *views.Handover // The changed blocks that the last daemon had tracked, until the disk is attached again.

	attaching string // The path of the backing device while the core is attaching it. Events show it.
}

// connection is a connection to a peer.
type connection struct {
	peer            uint32
	net             control.NetConf
	paths           []control.Path
	peerDeviceConfs map[uint32]control.PeerDeviceConf // It is indexed by volume.
	wanted          bool                              // An administrator has asked for this peer to be connected.
	// absentAt is the time since boot at which the previous daemon ended, if this peer was not connected then. It is 0
	// if the peer was connected.
	absentAt time.Duration
	// anySecret is true for a connection with a secret that the journal says was never checked. The peer may have
	// another secret, and an upgrade must not disconnect the nodes. It lasts until the options of the secret change.
	anySecret bool
}

func (n *Node) newResource(name string) *resource {
	r := &resource{n: n, adminLock: make(chan struct{}, 1), peerRetries: peerRetries{backoff: refusedBackoff}, repairs: newRepairs()}
	r.home = statefile.NewHome(n.roots(), name)
	r.leaveOnce = sync.OnceValue(r.leaveToNextDaemon)
	r.log = n.cfg.Log.Hook(zerolog.HookFunc(r.logName))
	r.reconcileDue, r.accessChanged = make(chan struct{}, 1), make(chan struct{})
	r.lifetime, r.endLifetime = context.WithCancel(context.Background())
	n.cfg.Logbook.ForgetResource(name)
	r.loadVerifies()
	r.loadRemoval()
	r.openKnownPeers()
	r.scrubs = scrub.NewManager(scrubbedResource{r}, r.home, n.backfillSlot, r.log)
	r.spawn(func() { r.scrubs.Run(r.lifetime) })
	r.rescued = rescued.NewSaver(r.lifetime, r.home, r.log)
	r.restores = unfinished.NewManager(restoredResource{r, map[peerVolume]bool{}}, r.home, r.log)
	r.spawn(func() {
		r.restores.Run(r.lifetime)
		r.restores.Close()
	})
	r.spawn(r.reconcileLoop)
	r.spawn(r.notifyRemovedLoop)
	return r
}

// name returns the present name of the resource. Only the holder of the admin lock changes it.
func (r *resource) name() string {
	return r.home.Name()
}

// logName is the zerolog hook that adds the resource's name to each line of the log.
func (r *resource) logName(e *zerolog.Event, _ zerolog.Level, _ string) { e.Str("resource", r.name()) }

// errGone is the error of anything that is tried on a resource which is being stopped.
var errGone = errors.New("the resource is being stopped")

// lockAdmin waits for the resource's admin lock. It fails if ctx ends or the resource is stopped first.
func (r *resource) lockAdmin(ctx context.Context) error {
	if r.lifetime.Err() != nil {
		return errGone
	}
	select {
	case r.adminLock <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-r.lifetime.Done():
		return errGone
	}
}

// unlockAdmin releases the admin lock.
func (r *resource) unlockAdmin() { <-r.adminLock }

// spawn runs f in a goroutine for which stop waits. It does nothing once the resource is being stopped.
func (r *resource) spawn(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.stopping {
		r.tasks.Go(f)
	}
}

// sleep waits for d. It returns false if ctx or the resource ends first.
func (r *resource) sleep(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
	case <-r.lifetime.Done():
	}
	return false
}

func (r *resource) volumeList() []*volume {
	r.mu.Lock()
	defer r.mu.Unlock()
	return append([]*volume(nil), r.volumes...)
}

func (r *resource) volumeByMinor(minor uint32) *volume {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, v := range r.volumes {
		if v.minor == minor {
			return v
		}
	}
	return nil
}

// volumeByNumber returns the volume with a number, or nil.
func (r *resource) volumeByNumber(number int) *volume {
	for _, v := range r.volumeList() {
		if int(v.number) == number {
			return v
		}
	}
	return nil
}

// connections returns a copy of the list of connections, because commands may change the list
// meanwhile.
func (r *resource) connections() []*connection {
	r.mu.Lock()
	defer r.mu.Unlock()
	return append([]*connection(nil), r.conns...)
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

// connectionAt returns the connection that has this index in the core, or nil.
func (r *resource) connectionAt(s *replication.Status, index int) *connection {
	for i := range s.Conns {
		if int(s.Conns[i].Index) == index {
			return r.connectionTo(uint32(s.Conns[i].Peer))
		}
	}
	return nil
}

// commitChange writes a change of the configuration to the journal, and publishes it.
func (r *resource) commitChange() control.Result {
	if err := r.writeJournal(); err != nil {
		r.log.Error().EmbedObject(failedJournal).Err(err).Msg("journal: a restarted daemon would not know of this change")
	}
	r.publish()
	r.n.publisher.kick()
	r.wakeManagers()
	r.updateWitnesses()
	return control.OK()
}

// commitIfSucceeded calls commitChange if res is a success. It returns res.
func (r *resource) commitIfSucceeded(res control.Result) control.Result {
	if res.Succeeded() {
		r.commitChange()
	}
	return res
}

// NewResource implements control.Backend.
func (n *Node) NewResource(_ context.Context, name string, o control.ResourceOpts) control.Result {
	if res := checkOpts(&o); !res.Succeeded() {
		return res
	}
	if err := n.roots().FinishRename(name); err != nil {
		return control.Fail(genl.ErrInvalidRequest, "%v. Make %s writable", err, n.cfg.VarLib)
	}
	r := n.newResource(name)
	r.opts = o
	if err := r.startEngine(); err != nil {
		r.endLifetime()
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
	return r.commitChange()
}

// DelResource implements control.Backend.
func (n *Node) DelResource(ctx context.Context, name string) control.Result {
	return n.change(ctx, name, func(r *resource) control.Result {
		r.remove()
		return control.OK()
	})
}

// remove ends a resource that has no disk and no connection in use. The caller holds the admin lock.
func (r *resource) remove() {
	if err := r.stop(); err != nil {
		r.log.Warn().Err(err).Msg("engine ended with an error")
	}
	r.publishEnd()
	r.n.mu.Lock()
	delete(r.n.resources, r.name())
	r.n.mu.Unlock()
	r.removeRecord()
	r.n.connector.KeepFor(r, nil)
	r.n.publisher.kick()
}

// ResourceOpts implements control.Backend.
func (n *Node) ResourceOpts(ctx context.Context, name string, o control.ResourceOpts) control.Result {
	return n.change(ctx, name, func(r *resource) control.Result {
		if res := checkOpts(&o); !res.Succeeded() {
			return res
		}
		opts := resOpts(&o)
		res := r.command(ctx, &replication.Command{Kind: replication.CmdResOpts, Res: &opts})
		if res.Succeeded() {
			if o.CPUMask != r.opts.CPUMask {
				r.applyCPUMask(ctx, o.CPUMask)
			}
			r.mu.Lock()
			r.opts = o
			r.mu.Unlock()
		}
		return r.commitIfSucceeded(res)
	})
}

// stop ends the engine, whatever state it is in, and all goroutines of the resource. Block devices stay.
func (r *resource) stop() error {
	r.endTasks()
	e := r.currentEngine()
	if e == nil {
		return nil
	}
	if isClosed(e.Dead()) { // The cause was logged when the engine died.
		return r.closeAfterEngine(false)
	}
	err := e.Stop()
	return errors.Join(err, r.closeAfterEngine(err == nil))
}

// endTasks ends all goroutines of the resource except its engine, and waits for them.
func (r *resource) endTasks() {
	r.mu.Lock()
	r.stopping = true
	r.mu.Unlock()
	r.endLifetime()
	r.tasks.Wait()
}
