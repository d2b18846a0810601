package node

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// Prepare opens the ublk driver if an earlier daemon has left block devices. During an upgrade the new
// daemon calls it while the old one still serves them, which shortens the pause.
func (n *Node) Prepare(ctx context.Context) error {
	n.ownKey.Await(ctx) // A first key is stored now, and not later while I/O waits.
	files, err := filepath.Glob(statefile.Udev.Path(n.cfg.RunDir, "*"))
	if err != nil || len(files) == 0 {
		return err
	}
	_, err = n.ensureDriver(ctx)
	return err
}

// ExpectSuccessor is called before a Close after which another daemon, or else this one, attaches all disks again at
// once. The records in package knowndisks then go on saying that the disks are attached. That keeps the sampling of
// each disk, and two synchronous writes of its record, out of the I/O pause. What the records need is written now,
// while I/O still goes on.
func (n *Node) ExpectSuccessor() {
	n.hasSuccessor.Store(true)
	var settling sync.WaitGroup
	defer settling.Wait()
	for _, r := range n.resourceList() {
		settling.Go(func() { r.flushChecksums(r.lifetime) })
	}
	if n.knownDisks == nil {
		return
	}
	var noting sync.WaitGroup
	for _, r := range n.resourceList() {
		noting.Go(r.rememberUse)
	}
	noted := make(chan struct{})
	go func() {
		noting.Wait()
		close(noted)
	}()
	select {
	case <-noted:
	case <-time.After(statusTimeout): // The folder of the records may hang, and an upgrade works without them.
	}
}

// checksumFlushTimeout is how long a detach or an upgrade waits for flushChecksums. The engine writes the rest when it
// releases a disk.
const checksumFlushTimeout = 5 * time.Second

// flushChecksums has the cached checksums written to disk while I/O still goes on.
func (r *resource) flushChecksums(ctx context.Context) {
	if e := r.currentEngine(); e != nil {
		ctx, cancel := context.WithTimeout(ctx, checksumFlushTimeout)
		defer cancel()
		_ = e.SettleChecksums(ctx) // An error only makes the pause longer.
	}
}

// CheckHungDisks returns an error if a disk that hangs would keep the next daemon from taking over block devices.
func (n *Node) CheckHungDisks() error {
	for _, r := range n.resourceList() {
		e := r.currentEngine()
		if e == nil {
			continue
		}
		ctx, cancel := context.WithTimeout(r.lifetime, statusTimeout)
		isHeld, _ := e.IsHeldByDisk(ctx) // An engine that does not answer is a reason for an upgrade, and none against it.
		cancel()
		if isHeld {
			return fmt.Errorf("resource %s has given up a disk that still hangs, and the kernel lets no other daemon serve its block devices until that disk answers", r.name())
		}
	}
	return nil
}

// endViews lets no further view be opened.
func (n *Node) endViews() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.viewListener != nil {
		_ = n.viewListener.Close() // It is a socket, so nothing can be lost.
		n.viewListener = nil
	}
}

// leaveAll stops resources for the next daemon, in parallel. After ErrStuck it may be called again for the same
// resources.
func leaveAll(all []*resource, timeout time.Duration) error {
	errs := make([]error, len(all))
	var stopping sync.WaitGroup
	for i, r := range all {
		stopping.Go(func() { errs[i] = r.leaveOnce() })
	}
	stopped := make(chan struct{})
	go func() {
		stopping.Wait()
		close(stopped)
	}()
	select {
	case <-stopped:
		return errors.Join(errs...)
	case <-time.After(timeout):
		return fmt.Errorf("%w within %v: its disk has I/O in flight that does not end", ErrStuck, timeout)
	}
}

// leaveToNextDaemon stops the engine of a resource that the next daemon will take over.
func (r *resource) leaveToNextDaemon() error {
	begin := time.Now()
	r.endTasks()
	r.handOver()
	rest := time.Now()
	err := r.stop()
	r.keepPorts()
	r.handOverChanges()
	r.awaitVoteStore()
	r.log.Info().Dur("came_to_rest_ms", rest.Sub(begin)).Dur("ended_ms", time.Since(rest)).Msg("left to the next daemon")
	return err
}

// handOver drains a resource for the next daemon. Requests in flight end, new requests wait, and the meta data say that
// no resync is needed.
//
// The kernel goes on delivering requests, and issues those that wait here again to the next daemon. QUIESCE_DEV would
// stop that, but is not safe under load; see ublk.Controller.Quiesce.
func (r *resource) handOver() {
	e := r.currentEngine()
	if e == nil {
		return
	}
	ctx, cancel := whileServed(context.Background(), e, maxDrainTime)
	defer cancel()
	go r.awaitStall(ctx, cancel)
	r.noteAbsent()
	r.drainSockets(ctx)
	defer r.freezeSockets(ctx)
	if res := r.command(ctx, &replication.Command{Kind: replication.CmdHandOver}); !res.Succeeded() {
		r.log.Warn().Stringer("code", res.Code).Strs("info", res.Info).
			Msg("I/O did not come to rest: the next daemon synchronises what the activity log names")
	}
}

// absentFor is how long the previous daemon's note that a peer was absent stays valid.
const absentFor = 10 * time.Second

// noteAbsent writes to the journal which peers are not connected, so that the next daemon does not
// wait for them.
func (r *resource) noteAbsent() {
	s := r.status()
	r.mu.Lock()
	for _, c := range r.conns {
		c.absentAt = sinceBoot()
		for _, st := range s.Conns {
			if uint32(st.Peer) == c.peer && (st.State >= state.Connected || st.Version != 0) {
				c.absentAt = 0
			}
		}
	}
	r.mu.Unlock()
	if err := r.writeJournal(); err != nil {
		r.log.Error().EmbedObject(failedJournal).Err(err).Msg("journal")
	}
}

// isAwaited reports whether a Primary waits for this peer after its daemon was restarted.
func (c *connection) isAwaited() bool {
	return c.wanted && (c.absentAt == 0 || sinceBoot()-c.absentAt > absentFor)
}

// sinceBoot reads a clock that all daemons of one boot share.
func sinceBoot() time.Duration {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts); err != nil {
		panic(err) // Linux has had this clock since 2.6.39.
	}
	return time.Duration(ts.Nano())
}

// AwaitRecovery waits until all that Recover has begun is done, so that the block devices of Primaries are served
// again. If ctx ends first, the error says what each resource waits for. If resources are named, it waits only for
// those.
func (n *Node) AwaitRecovery(ctx context.Context, only ...string) error {
	all := n.resourceList()
	var errs []error
	for _, r := range all {
		back, _ := r.recoveryState()
		if back == nil || len(only) > 0 && !slices.Contains(only, r.name()) {
			continue
		}
		select {
		case <-back:
		case <-ctx.Done():
			_, why := r.recoveryState()
			errs = append(errs, fmt.Errorf("resource %s: I/O of its block devices waits: %s", r.name(), why))
		}
	}
	return errors.Join(errs...)
}

// recoveryState returns a channel that is closed when a recovered resource serves its block devices again,
// and what the resource is waiting for until then. The channel is nil if the resource was not recovered.
func (r *resource) recoveryState() (back <-chan struct{}, why string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if why = r.recoveryWaitsFor; why == "" {
		why = "its peers have not answered yet"
	}
	return r.recovered, why
}

func (r *resource) setRecoveryWaitsFor(why string) {
	r.mu.Lock()
	r.recoveryWaitsFor = why
	r.mu.Unlock()
}

// InUse names the volumes whose block devices are live. Their I/O waits for the next daemon when this
// one ends.
func (n *Node) InUse() string {
	all := n.resourceList()
	var names []string
	for _, r := range all {
		for _, v := range r.volumeList() {
			r.mu.Lock()
			live := v.dev != nil && v.dev.live
			r.mu.Unlock()
			if live {
				names = append(names, fmt.Sprintf("%s/%d", r.name(), v.number))
			}
		}
	}
	return strings.Join(names, " ")
}
