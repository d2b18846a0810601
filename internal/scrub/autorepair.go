package scrub

import (
	"context"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/urbd/urbd/internal/scrub/repair"
	"github.com/urbd/urbd/internal/scrub/scrubbed"
	"github.com/urbd/urbd/internal/statefile"
)

// This file repairs the blocks that need no administrator's decision, whether a scrub or a read has found them. Those
// are the blocks that are not disputed: their readable copies agree, or a checksum shows which copy is right. The
// corrupt copies are saved to a file and counted.

// autoRepairs is a manager's state for such repairs.
type autoRepairs struct {
	repairLock chan struct{} // It has an element while AutoRepair runs.
	saveLock   chan struct{} // Its holder owns the next three fields.
	file       scrubbed.File
	last       scrubbed.Block // A scrub and AutoRepair often meet at one block, which is saved only once.

	mu         sync.Mutex
	counts     repairCounts // What AutoRepair has repaired since the job's last report.
	cannotSave bool         // The last corrupt copy could not be saved, and the log says so.
}

func newAutoRepairs() autoRepairs {
	return autoRepairs{repairLock: make(chan struct{}, 1), saveLock: make(chan struct{}, 1)}
}

// repairCounts counts repaired blocks.
type repairCounts struct {
	blocks, corrupt uint64
	// A bit for each node that had a corrupt copy.
	corruptOn uint32
}

func (t *repairCounts) add(b repair.Block) {
	t.blocks++
	if nodes := b.Wrong(); len(nodes) > 0 {
		t.corrupt++
		t.corruptOn |= nodeSet(nodes...)
	}
}

func (m *autoRepairs) takeCounts() (t repairCounts) {
	m.mu.Lock()
	defer m.mu.Unlock()
	t, m.counts = m.counts, repairCounts{}
	return t
}

// take locks a channel of capacity one, unless ctx ends first.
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
func (k *Manager) AutoRepair(ctx context.Context, volume uint32, b repair.Block) (repair.Outcome, error) {
	if err := take(ctx, k.autoRepairs.repairLock); err != nil {
		return repair.Left, err
	}
	defer func() { <-k.autoRepairs.repairLock }()
	outcome, err := k.repair(ctx, volume, k.res.Copies(volume), b, repair.Policy{})
	if outcome == repair.Repaired {
		k.autoRepairs.mu.Lock()
		k.autoRepairs.counts.add(b)
		k.autoRepairs.mu.Unlock()
	}
	return outcome, err
}

// awaitAutoRepair returns when a repair that is under way has been counted.
func (k *Manager) awaitAutoRepair(ctx context.Context) error {
	err := take(ctx, k.autoRepairs.repairLock)
	if err == nil {
		<-k.autoRepairs.repairLock
	}
	return err
}

// repair repairs a block. The policy applies only in a dispute. Copies that a checksum has shown to be wrong are saved
// separately from those of --repair, so that --undo does not bring corruption back.
func (k *Manager) repair(ctx context.Context, volume uint32, copies repair.Volume, b repair.Block, p repair.Policy) (repair.Outcome, error) {
	if !b.IsDisputed() {
		p.Keep = nil
		p.Save = func(c repair.Change) error { return k.saveCorrupt(ctx, scrubbed.Block{Volume: volume, Change: c}) }
	}
	outcome, err := copies.Repair(ctx, b, p)
	if outcome != repair.Repaired {
		return outcome, err
	}
	for _, c := range b.Copies {
		var n Note
		switch {
		case slices.Contains(b.Wrong(), c.Node):
			n.RepairedCorrupt = &volume
		case c.IsUnreadable:
			n.RepairedUnreadable = &volume
		default:
			continue
		}
		if c.Node == k.lastView().Self {
			k.takeRepairNote(n)
		} else if err := k.res.Send(ctx, c.Node, n); err != nil {
			k.log.Debug().Err(err).Msg("a peer was not told that its block is repaired")
		}
	}
	return outcome, nil
}

// takeRepairNote counts a block of our disk that was repaired. It does not block.
func (k *Manager) takeRepairNote(n Note) {
	if n.RepairedCorrupt != nil {
		k.countFault(*n.RepairedCorrupt, Faults{Corrupt: 1})
	}
	if n.RepairedUnreadable != nil {
		k.countFault(*n.RepairedUnreadable, Faults{Unreadable: 1})
	}
}

func (k *Manager) lastView() View {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.view
}

// saveCorrupt appends a block to the day's file of corrupt copies.
func (k *Manager) saveCorrupt(ctx context.Context, b scrubbed.Block) error {
	m, view := &k.autoRepairs, k.lastView()
	if !view.Home.Stores() {
		return nil // The daemon stores nothing, and the block is worth more than a copy that is known to be wrong.
	}
	ctx, cancel := context.WithTimeout(ctx, 2*fileTimeout)
	defer cancel()
	err := take(ctx, m.saveLock)
	if err == nil {
		_, err = withFileTimeout(ctx, func() (any, error) {
			defer func() { <-m.saveLock }()
			if id := scrubbed.IDOfDay(time.Now()); m.file.Scrub != id {
				m.file = scrubbed.NewFile(view.dir(), id, view.Self)
			} else if reflect.DeepEqual(b, m.last) {
				return nil, nil
			}
			err := view.Home.Use(statefile.Scrubs, func(dir string) error { return m.file.In(dir).Append(b) })
			m.last = b
			if err != nil {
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
