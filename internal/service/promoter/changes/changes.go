// Package changes notifies a promoter of changes on its node, so that the promoter need not poll.
//
//	systemd: a unit's state, a job, a reload --+
//	the mount table ---------------------------+--> Watcher --> each Listener
//	interfaces and their addresses ------------+
//	the files that Follow has named -----------+
//
// A listener is not told what has changed. It repeats its whole check, so no check has to know which events concern it.
// A source of events that is unavailable wakes the listeners periodically, so the checks fall back to polling and miss
// nothing.
package changes

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/internal/pause"
	"github.com/urbd/urbd/internal/proc/systemd"
)

// retryPause is how often a source that has failed is tried again, and so how often it wakes the listeners.
const retryPause = 150 * time.Millisecond

// A Watcher collects the change events of a node, and wakes its listeners.
type Watcher struct {
	files files

	mu        sync.Mutex
	listeners map[*Listener]bool
}

// A source calls changed once it is listening, and after each change. It returns when it fails, or when ctx has ended.
type source func(ctx context.Context, changed func()) error

// Watch listens until ctx ends.
func Watch(ctx context.Context, log zerolog.Logger) *Watcher {
	w := &Watcher{listeners: map[*Listener]bool{}}
	for name, listen := range map[string]source{"systemd": systemd.Listen, "mounts": listenToMounts, "network": listenToNetwork, "files": w.files.listen} {
		go w.keepListening(ctx, listen, log.With().Str("source", name).Logger())
	}
	return w
}

func (w *Watcher) keepListening(ctx context.Context, listen source, log zerolog.Logger) {
	for last := ""; ; {
		err := listen(ctx, w.wakeAll)
		if ctx.Err() == nil && err != nil && err.Error() != last {
			last = err.Error()
			log.Info().Err(err).Msg("changes are not reported at the moment, so the promoter polls for them")
		}
		w.wakeAll()
		if pause.For(ctx, retryPause) != nil {
			return
		}
	}
}

func (w *Watcher) wakeAll() {
	w.mu.Lock()
	all := slices.Collect(maps.Keys(w.listeners))
	w.mu.Unlock()
	for _, l := range all {
		l.Wake()
	}
}

// A Listener belongs to one goroutine that repeats a check. Any goroutine may call Wake.
type Listener struct {
	watcher *Watcher
	woken   chan struct{}

	owesRound bool // The last round was caused by a change, so a second round is due.
}

// Listen returns a listener that is woken by each change until ctx ends.
func (w *Watcher) Listen(ctx context.Context) *Listener {
	l := &Listener{watcher: w, woken: make(chan struct{}, 1)}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.listeners[l] = true
	context.AfterFunc(ctx, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.listeners, l)
	})
	return l
}

// Wake signals a change to the listener. It does not block.
func (l *Listener) Wake() {
	select {
	case l.woken <- struct{}{}:
	default:
	}
}

// Woken returns a channel that is ready while a change is pending.
func (l *Listener) Woken() <-chan struct{} { return l.woken }

// Follow adds files to those whose changes wake the listeners. They need not exist. A path that ends in "/*" stands for
// all entries of a folder, and a symbolic link at the end of a path stands only for itself.
//
// Call Follow after each round of a check, with the files that the round has read. A file that was not followed before
// may have changed since it was read, so it counts as changed.
func (l *Listener) Follow(paths ...string) {
	if !l.watcher.files.follow(paths) {
		l.watcher.wakeAll() // Another check may rely on the same file.
	}
}

// gatherPause lets related events arrive, such as those of a unit that exits, so that they cause one round.
const gatherPause = 50 * time.Millisecond

// Await blocks until the next round of a check is due, or returns the error of ctx. Rounds are at least period apart.
//
// A change causes two rounds, because systemd may not have noticed the change yet during the first. hasChanged polls
// for changes that produce no event, and is called once per period. It may be nil.
func (l *Listener) Await(ctx context.Context, period time.Duration, hasChanged func() bool) error {
	if pause.For(ctx, period) != nil {
		return ctx.Err()
	}
	select {
	case <-l.woken:
		l.owesRound = true
		return nil
	default:
	}
	if l.owesRound {
		l.owesRound = false
		return nil
	}
	for {
		var poll <-chan time.Time
		if hasChanged != nil {
			if hasChanged() {
				return nil
			}
			poll = time.After(period)
		}
		select {
		case <-poll:
		case <-l.woken:
			l.owesRound = true
			return pause.For(ctx, gatherPause)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
