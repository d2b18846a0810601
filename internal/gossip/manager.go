// Package gossip replicates a small record that all nodes of a resource share, such as the record of its scrubs. Each
// node sends the record to its peers in notes (P_NOTE), and stores it in a file.
//
// The feature that owns a record decides which of two versions wins, and what a peer lacks. A Manager does the rest: it
// runs the owner's steps, greets each new connection, remembers what each peer has been sent, and reads and writes the
// file.
package gossip

import (
	"context"
	"sync"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/internal/stored"
)

// Stamps has the device UUIDs of a node's disks, by volume. The file stores them, because a record is valid only for
// the data on those disks.
type Stamps map[uint32]uint64

// Overlap reports whether the two have a disk in common.
func (s Stamps) Overlap(other Stamps) bool {
	for volume, stamp := range s {
		if theirs, has := other[volume]; has && theirs == stamp {
			return true
		}
	}
	return false
}

// Record is what the owner of a record gives to its Manager. Note is the type of its notes.
type Record[Note any] struct {
	Name string // It stands in the log, as in "the record of the scrubs".
	Home *statefile.Home
	Row  *statefile.Row
	Log  zerolog.Logger
	Lock sync.Locker // It guards the record, and also what the Manager knows of the peers.
	Send func(ctx context.Context, peer uint8, n Note) error
	// Load is called once, on a goroutine of its own, unless the daemon stores nothing. read decodes the file.
	Load func(read func(into any) error)
	// Step follows each Wake. It brings the record up to date, and calls Tell and Store.
	Step func(ctx context.Context)
}

// A Manager replicates and stores one record on one node. Has describes what a peer is known to have, and its zero
// value stands for nothing.
type Manager[Note, Has any] struct {
	ReadBytes func(path string) ([]byte, error) // A test may replace it before Run.

	record Record[Note]
	due    chan struct{}
	loaded chan struct{}
	peers  map[uint8]*Has // Those that have been greeted in their present connection.
	file   file
}

// New returns a Manager that does nothing until Run is called.
func New[Note, Has any](r Record[Note]) *Manager[Note, Has] {
	return &Manager[Note, Has]{ReadBytes: stored.Kind{}.ReadBytes, record: r, due: make(chan struct{}, 1), loaded: make(chan struct{}), peers: map[uint8]*Has{}}
}

// Wake asks for a step, because the record, a role, a disk or the configuration has changed. It does not block.
func (k *Manager[Note, Has]) Wake() {
	select {
	case k.due <- struct{}{}:
	default:
	}
}

// Regreet says that a connection has come or gone, so that notes may have been lost.
func (k *Manager[Note, Has]) Regreet() {
	k.record.Lock.Lock()
	clear(k.peers)
	k.record.Lock.Unlock()
	k.Wake()
}

// Loaded is closed when Load has returned, or is not needed. That may take for ever, because a file system may hang.
func (k *Manager[Note, Has]) Loaded() <-chan struct{} { return k.loaded }

// Run reads the file, and takes steps until ctx ends. The first step follows the first Wake, and another one follows Load.
// The caller calls Close afterwards.
func (k *Manager[Note, Has]) Run(ctx context.Context) {
	go func() {
		defer close(k.loaded)
		if k.record.Home.Stores() {
			k.record.Load(k.read)
		}
	}()
	var loaded chan struct{}
	for isFirst := true; ; isFirst = false {
		select {
		case <-ctx.Done():
			return
		case <-loaded:
			loaded = nil
		case <-k.due:
		}
		if isFirst {
			loaded = k.loaded
		}
		k.record.Step(ctx)
	}
}

// Heard is called with the lock held for each note of a peer. A hello says that the peer has just connected to this
// node, and wants the whole record. Heard returns what the peer is known to have, or nil if the peer has not been
// greeted yet.
func (k *Manager[Note, Has]) Heard(peer uint8, isHello bool) *Has {
	if k.peers[peer] != nil && isHello {
		k.peers[peer] = new(Has)
	}
	return k.peers[peer]
}

// Tell sends a peer the notes that lacks returns. lacks runs with the lock held, and adds those notes to has. If
// isHello is true, its first note has to be a hello.
func (k *Manager[Note, Has]) Tell(ctx context.Context, peer uint8, lacks func(has *Has, isHello bool) []Note) {
	k.record.Lock.Lock()
	isHello := k.peers[peer] == nil
	if isHello {
		k.peers[peer] = new(Has)
	}
	notes := lacks(k.peers[peer], isHello)
	k.record.Lock.Unlock()
	for _, n := range notes {
		if err := k.record.Send(ctx, peer, n); err != nil {
			k.record.Log.Debug().Err(err).Msg("a peer was not told " + k.record.Name) // Its next connection begins with a hello.
		}
	}
}
