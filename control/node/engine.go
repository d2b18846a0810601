package node

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/node/bind"
	"github.com/urbd/urbd/internal/health/logbook"
	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/engine"
)

// currentEngine returns the resource's engine. The result changes when an engine has died and has been replaced.
func (r *resource) currentEngine() *engine.Engine {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.engine
}

// isServing reports whether the resource has a running engine that has finished taking over from its
// predecessor.
func (r *resource) isServing() bool {
	back, _ := r.recoveryState()
	e := r.currentEngine()
	return e != nil && !isClosed(e.Dead()) && (back == nil || isClosed(back))
}

// whileServed returns a context that ends after d, or when the engine ends. Without it, a command of the
// driver that needs the device's queue to be served would wait for ever.
func whileServed(ctx context.Context, e *engine.Engine, d time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(ctx, d)
	go func() {
		select {
		case <-e.Dead():
			cancel()
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}

// startEngine makes the core and the engine of the resource.
func (r *resource) startEngine() error {
	var seed [8]byte
	_, _ = rand.Read(seed[:]) // It never fails.
	core := replication.New(replication.Config{
		Name: r.name(), NodeID: uint8(r.opts.NodeID), Seed: binary.NativeEndian.Uint64(seed[:]),
		Options: resOpts(&r.opts), Depth: uint32(r.n.cfg.Depth), AskSize: true, AskAccess: true, AskOpeners: true, Report: true,
		KeepsVotes: r.n.keepsVotes(), KeepsGeneration: r.n.keepsVotes(), LocalFlush: r.n.cfg.LocalFlush,
	})
	if info, err := os.Lstat(r.requestJournalFile()); err == nil && !info.Mode().IsRegular() {
		_ = os.Remove(r.requestJournalFile()) // It holds no requests. If it cannot be removed, the next call fails.
	}
	requestJournal, err := engine.OpenRequestJournal(r.requestJournalFile(), journalledVolumes, int(r.n.cfg.Depth), !r.noCrashSuspected)
	if err != nil {
		return err
	}
	r.restoreRole(requestJournal)
	shown, suspect, first := requestJournal.Shown(), requestJournal.SuspectCaches(), core.Status()
	if requestJournal.WasDamaged() {
		r.log.Error().Str("file", r.requestJournalFile()).Msg("the request journal of the last engine is damaged, so only the journal of the resource counts. Check this machine's memory")
		for _, v := range r.volumeList() {
			suspect = append(suspect, int(v.number))
		}
	}
	e, err := engine.Start(engine.Config{
		Name: r.name(), Core: core, Peers: r.peers(), Handlers: (*handlers)(r), RequestJournal: requestJournal,
		Tracer: r.onTransitions, Reported: r.onStatesReported, Died: r.onEngineDied, Refused: r.onRefusedRequest, Digest: bind.Digest, Resize: r.onPeerResize, AccessQuery: r.onAccessQuery,
		StoreVote: r.storeVote, DiskError: r.onDiskError, Mismatch: r.onMismatch, ChecksumCache: r.n.checksumCache, Note: r.onNote,
		NeedsBackfill:   func(vol uint16) { r.scrubs.ChecksumsMissing(uint32(vol)) },
		SaveOverwritten: func(vol uint16, blocks []engine.Overwritten) { r.saveOverwritten(first.NodeID, vol, blocks) },
	})
	if err != nil {
		return errors.Join(err, requestJournal.Close())
	}
	r.n.publisher.mu.Lock()
	r.publishLocked() // An engine that has died may have left reports.
	r.releaseEventsLocked()
	r.mu.Lock()
	r.engine, r.requestJournal, r.journalledExposures, r.suspectCaches, r.noCrashSuspected = e, requestJournal, shown, suspect, false
	r.mu.Unlock()
	r.published.status = first
	r.n.publisher.mu.Unlock()
	r.reading.Store(false)
	if r.opts.CPUMask != "" {
		r.applyCPUMask(context.Background(), r.opts.CPUMask)
	}
	return nil
}

// journalledVolumes is how many volumes the request journal has space for. Each takes 4 KiB at the usual queue depth.
// The requests of further volumes are not journalled, so such a request could crash one engine after the other until
// the resource is given up.
const journalledVolumes = 64

func (r *resource) requestJournalFile() string {
	return statefile.RequestJournal.Path(r.n.cfg.RunDir, r.name())
}

// closeAfterEngine closes the backing devices and the request journal of an engine that has ended.
func (r *resource) closeAfterEngine(wasStopped bool) error {
	r.closeBackings(wasStopped)
	r.mu.Lock()
	defer r.mu.Unlock()
	var err error
	if r.requestJournal != nil {
		err = r.requestJournal.Close()
		r.requestJournal = nil
	}
	for _, v := range r.volumes {
		if v.dev != nil {
			v.dev.served = false
		}
	}
	return err
}

// command gives a command to the core and waits for its answer.
func (r *resource) command(ctx context.Context, cmd *replication.Command) control.Result {
	rep, err := r.currentEngine().Command(ctx, cmd)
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

// status asks the engine for the state of the core. If the engine is being replaced or does not answer, it
// returns the last state that is known.
func (r *resource) status() *replication.Status { return r.statusVia((*engine.Engine).Status) }

// statusVia is status with another method of the engine that returns the state.
func (r *resource) statusVia(method func(*engine.Engine, context.Context) (*replication.Status, error)) *replication.Status {
	r.mu.Lock()
	e, last := r.engine, r.lastStatus
	r.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), statusTimeout)
	defer cancel()
	if e != nil {
		s, err := method(e, ctx)
		if err == nil {
			r.mu.Lock()
			r.lastStatus = s
			r.mu.Unlock()
			return s
		}
		if errors.Is(err, context.DeadlineExceeded) {
			r.logUnresponsive(e)
		}
	}
	if last == nil {
		last = &replication.Status{Name: r.name()}
	}
	return last
}

const statusTimeout = 5 * time.Second

// logUnresponsive logs where the thread of an engine is stuck that does not answer. Nothing in the
// resource makes progress without that thread.
func (r *resource) logUnresponsive(e *engine.Engine) {
	ev := r.log.Error().EmbedObject(logbook.Note).Dur("after", statusTimeout).Int("thread", e.Thread())
	for _, name := range []string{"syscall", "wchan", "stack"} {
		text, err := os.ReadFile(fmt.Sprintf("/proc/self/task/%d/%s", e.Thread(), name))
		if err == nil {
			ev = ev.Str(name, strings.TrimSpace(string(text)))
		}
	}
	ev.Msg("the engine does not answer")
}

// onEngineDied is called when the engine of this resource has ended with a panic. The resource gets a new
// engine, and other resources notice nothing.
func (r *resource) onEngineDied(err error) {
	r.spawn(func() { r.replaceEngine(err) })
}

// onDiskError logs the error with which the kernel has failed a request to a disk. The log entry for the change of
// the disk's state does not name that error.
func (r *resource) onDiskError(vol uint16, meta bool, err error) {
	r.log.Warn().EmbedObject(logbook.Finding.About(logbook.DiskError).Then("Look for the disk's errors with dmesg, and replace it if it has any.")).
		Uint16("volume", vol).Bool("meta_data", meta).Err(err).Msg("the lower disk has failed a request")
}

// onMismatch logs a block that has failed its checksum. The core treats it as a bad sector, which is then repaired.
func (r *resource) onMismatch(vol uint16, off uint64) {
	r.log.Warn().EmbedObject(logbook.Shown).Uint16("volume", vol).Uint64("offset", off).
		Msg("a block of the lower disk does not fit its checksum, and is not served")
}

// onRefusedRequest logs a request that was failed with EIO because it had crashed two engines.
func (r *resource) onRefusedRequest(vol uint16, q engine.Request) {
	r.log.Error().Uint16("volume", vol).Str("request", fmt.Sprintf("%v of %d bytes at sector %d", q.Op, q.Bytes, q.Sector)).
		Msg("request failed with EIO: engines died with it in their hands, twice in a row")
}

// These limit how often the engine of a resource is replaced within crashWindow. After more than crashesWithoutDelay
// crashes the next engine starts only after restartDelay, and at maxCrashes the resource is given up.
//
// A request that crashes the engine does so twice, and the third engine fails it. Two such requests therefore cause no
// delay. More crashes than that have another cause.
const (
	crashesWithoutDelay = 4
	maxCrashes          = 6
	crashWindow         = time.Minute
	restartDelay        = 2 * time.Second
)

// replaceEngine starts a new engine in the place of one that has died. If engines die often it pauses first,
// and in the end it gives up.
func (r *resource) replaceEngine(why error) {
	wait, givenUp := r.countCrash(time.Now())
	if givenUp {
		r.log.Error().Err(why).Msgf("engine died for the %dth time within %v: given up. I/O waits; find out why, then restart the daemon", maxCrashes, crashWindow)
	} else {
		r.log.Error().Err(why).Dur("pause", wait).Msg("engine died: starting another")
	}
	if !r.sleep(r.lifetime, wait) || r.lockAdmin(r.lifetime) != nil {
		return
	}
	defer r.unlockAdmin()
	if err := r.closeAfterEngine(false); err != nil {
		r.log.Warn().Err(err).Msg("what the dead engine had")
	}
	if givenUp {
		return
	}
	ctx, cancel := context.WithTimeout(r.lifetime, time.Minute)
	defer cancel()
	if err := r.rebuild(ctx); err != nil && r.lifetime.Err() == nil {
		r.log.Error().Err(err).Msg("the engine could not be replaced: I/O waits until the daemon is restarted")
	}
}

// countCrash records the crash of an engine. It returns how long to wait before the next engine starts, and whether the
// resource is given up instead.
func (r *resource) countCrash(now time.Time) (wait time.Duration, givenUp bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	recent := r.engineCrashes[:0]
	for _, t := range r.engineCrashes {
		if now.Sub(t) < crashWindow {
			recent = append(recent, t)
		}
	}
	r.engineCrashes = append(recent, now)
	switch n := len(r.engineCrashes); {
	case n >= maxCrashes:
		return 0, true
	case n > crashesWithoutDelay:
		return restartDelay, false
	}
	return 0, false
}
