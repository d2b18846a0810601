package scrub

import (
	"context"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/urbd/urbd/internal/kept"
	"github.com/urbd/urbd/internal/scrub/mend"
	"github.com/urbd/urbd/internal/scrub/scrubbed"
)

// This file repairs the blocks that need no administrator's decision, whether a scrub or a read has found them. It
// saves and counts the corrupt copies.

// autoRepairs is a manager's state for such repairs.
type mends struct {
	asideTurn chan struct{} // It has an element while MendAside runs.
	saveTurn  chan struct{} // Its holder owns the next three fields.
	file      scrubbed.File
	last      scrubbed.Block // A scrub and MendAside often meet at one block, which is saved only once.

	mu         sync.Mutex
	aside      tally // What MendAside has repaired since the job's last report.
	cannotSave bool  // The last corrupt copy could not be saved, and the log says so.
}

func newMends() mends {
	return mends{asideTurn: make(chan struct{}, 1), saveTurn: make(chan struct{}, 1)}
}

// repairCounts counts repaired blocks.
type tally struct {
	blocks, rotten uint64
	rottenOn       uint32
}

func (t *tally) add(b mend.Block) {
	t.blocks++
	if nodes := b.Wrong(); len(nodes) > 0 {
		t.rotten++
		t.rottenOn |= nodeSet(nodes...)
	}
}

func (m *mends) takeAside() (t tally) {
	m.mu.Lock()
	defer m.mu.Unlock()
	t, m.aside = m.aside, tally{}
	return t
}

func take(ctx context.Context, turn chan struct{}) error {
	select {
	case turn <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// AutoRepair repairs an undisputed block outside of a scrub. The daemon calls it as soon as a read has failed, so it is
// often quicker than the scrub whose read that was. The scrub counts the block all the same.
func (k *Keeper) MendAside(ctx context.Context, volume uint32, b mend.Block) (mend.Outcome, error) {
	if err := take(ctx, k.mends.asideTurn); err != nil {
		return mend.Left, err
	}
	defer func() { <-k.mends.asideTurn }()
	outcome, err := k.mend(ctx, volume, k.res.Copies(volume), b, mend.Policy{})
	if outcome == mend.Mended {
		k.mends.mu.Lock()
		k.mends.aside.add(b)
		k.mends.mu.Unlock()
	}
	return outcome, err
}

// awaitMendAside returns when a repair that is under way has been counted.
func (k *Keeper) awaitMendAside(ctx context.Context) error {
	err := take(ctx, k.mends.asideTurn)
	if err == nil {
		<-k.mends.asideTurn
	}
	return err
}

// repair repairs a block. The policy applies only in a dispute. Copies that a checksum has shown to be wrong are saved
// separately from those of --repair, so that --undo does not bring corruption back.
func (k *Keeper) mend(ctx context.Context, volume uint32, copies mend.Volume, b mend.Block, p mend.Policy) (mend.Outcome, error) {
	if !b.IsDisputed() {
		p.Keep = nil
		p.Save = func(c mend.Change) error { return k.saveRotten(ctx, scrubbed.Block{Volume: volume, Change: c}) }
	}
	outcome, err := copies.Mend(ctx, b, p)
	if outcome != mend.Mended {
		return outcome, err
	}
	for _, c := range b.Copies {
		var n Note
		switch {
		case slices.Contains(b.Wrong(), c.Node):
			n.MendedRot = &volume
		case c.IsUnreadable:
			n.MendedUnreadable = &volume
		default:
			continue
		}
		if c.Node == k.lastView().Self {
			k.takeMendNote(n)
		} else if err := k.res.Send(ctx, c.Node, n); err != nil {
			k.log.Debug().Err(err).Msg("a peer was not told that its block is repaired")
		}
	}
	return outcome, nil
}

// takeMendNote counts a block of our disk that was repaired. It does not block.
func (k *Keeper) takeMendNote(n Note) {
	if n.MendedRot != nil {
		k.countMend(*n.MendedRot, Faults{Rotten: 1})
	}
	if n.MendedUnreadable != nil {
		k.countMend(*n.MendedUnreadable, Faults{Unreadable: 1})
	}
}

func (k *Keeper) lastView() View {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.view
}

// saveCorrupt appends a block to the day's file of corrupt copies.
func (k *Keeper) saveRotten(ctx context.Context, b scrubbed.Block) error {
	m, view := &k.mends, k.lastView()
	if !view.Home.Stores() {
		return nil // The daemon stores nothing, and the block is worth more than a copy that is known to be wrong.
	}
	ctx, cancel := context.WithTimeout(ctx, 2*filePatience)
	defer cancel()
	err := take(ctx, m.saveTurn)
	if err == nil {
		_, err = aside(ctx, func() (any, error) {
			defer func() { <-m.saveTurn }()
			if id := scrubbed.IDOfDay(time.Now()); m.file.Scrub != id {
				m.file = scrubbed.NewFile(view.dir(), id, view.Self)
			} else if reflect.DeepEqual(b, m.last) {
				return nil, nil
			}
			err := view.Home.Use(kept.Scrubs, func(dir string) error { return m.file.In(dir).Append(b) })
			if m.last = b; err != nil {
				m.file = scrubbed.File{}
			}
			return nil, err
		})
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if err != nil && !m.cannotSave && ctx.Err() == nil {
		k.log.Error().Err(err).Msg("a block that fails its checksum is not repaired, because it cannot be saved first")
	}
	m.cannotSave = err != nil
	return err
}
