package actlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/urbd/urbd/replication/unit"
)

// This file reads the activity log after a crash. On disk the log is a ring of 4 KiB blocks with one transaction each.
// A transaction has its updates, which are the slots that it changes, and a context, which repeats some unchanged slots
// so that old blocks may be overwritten. Playing all transactions in order gives the extents that may have had writes
// in flight.

// ErrNoTransaction means that no block of the ring holds a transaction or is initialised, so nothing is known about
// writes in flight. The error is fatal if the superblock says that there may have been such writes (PRIMARY_IND).
// Otherwise the caller initialises the ring again.
var ErrNoTransaction = errors.New("no valid activity log transaction found")

// CorruptError means that a ring without any transaction has a damaged block. The block of the first transaction
// does not count, because a crash may have torn it. The error is fatal under the same condition as ErrNoTransaction.
type CorruptError struct{ Block int }

func (e *CorruptError) Error() string {
	return fmt.Sprintf("activity log block %d is corrupt, and no other block has a transaction", e.Block)
}

// Replayed is what Replay has found in a ring.
type Replayed struct {
	Extents []unit.Extent // The extents in the log after the newest transaction, ascending and without duplicates.
	Newest  uint32        // The tr_number of the newest transaction. It has no meaning if Valid is 0.
	Block   int           // The block of the area that holds the newest transaction.
	Valid   int           // The number of blocks that hold a transaction.
	Torn    int           // The number of blocks with a wrong magic or checksum.
}

// Replay reads the activity log area, ring.Blocks() blocks as they lie on disk.
//
// Replay skips a torn block. If that block was to hold the newest transaction, the writes that waited for it had not
// started. An error is ErrNoTransaction or a *CorruptError, and only the counts in Replayed are set then. Replay
// panics if area has the wrong size. Mirrors replay_al_84 of drbdmeta.
func Replay(area []byte, ring Ring) (Replayed, error) {
	if len(area) != ring.Blocks()*BlockSize {
		panic(fmt.Sprintf("actlog: area of %d bytes for a ring of %d blocks", len(area), ring.Blocks()))
	}
	if binary.BigEndian.Uint32(area) == magicPMEM {
		return replayPMEM(area), nil
	}
	p := player{area: area, ring: ring, slots: make(map[int]unit.Extent)}
	if err := p.survey(); err != nil {
		return p.found, err
	}
	p.play()
	p.found.Extents = p.extents()
	p.found.Block = p.ring.BlockOf(uint32(p.newest))
	return p.found, nil
}

// player plays the transactions of a ring in their order.
type player struct {
	area           []byte
	ring           Ring
	oldest, newest int                 // positions in the ring
	slots          map[int]unit.Extent // The extent of each slot. The order of iteration does not affect the result.
	found          Replayed
}

// block returns the block at position t of the ring.
func (p *player) block(t int) []byte {
	return p.area[p.ring.BlockOf(uint32(t))*BlockSize:][:BlockSize]
}

func number(block []byte) uint32 { return binary.BigEndian.Uint32(block[offNumber:]) }

// survey counts the blocks, and finds the oldest and the newest transaction. Transaction numbers wrap, so they are
// compared by the sign of their difference.
func (p *player) survey() error {
	firstTorn, empty := -1, 0
	for t := range p.ring.Blocks() {
		switch block := p.block(t); kindOf(block) {
		case torn:
			p.found.Torn++
			if firstTorn <= 0 { // Position 0 may be torn legitimately, so prefer a later position.
				firstTorn = t
			}
		case initialised:
			empty++
		case update:
			p.order(t, number(block))
		}
	}
	switch {
	case p.found.Valid > 0 || p.found.Torn == 0:
		return nil
	case empty == 0:
		return ErrNoTransaction
	case firstTorn > 0:
		return &CorruptError{p.ring.BlockOf(uint32(firstTorn))}
	}
	return nil // the very first transaction was being written
}

func (p *player) order(t int, n uint32) {
	p.found.Valid++
	if p.found.Valid == 1 {
		p.oldest, p.newest, p.found.Newest = t, t, n
		return
	}
	if int32(n-number(p.block(p.oldest))) < 0 {
		p.oldest = t
	}
	if int32(n-p.found.Newest) > 0 {
		p.newest, p.found.Newest = t, n
	}
}

// play applies the transactions from the oldest to the newest.
func (p *player) play() {
	if p.found.Valid == 0 {
		return
	}
	for t := p.oldest; ; t = (t + 1) % p.ring.Blocks() {
		if block := p.block(t); kindOf(block) == update {
			p.apply(block)
		}
		if t == p.newest {
			return
		}
	}
}

// apply replays one transaction into p.slots: first its context, and then its updates.
func (p *player) apply(b []byte) {
	be := binary.BigEndian
	size, start := int(be.Uint16(b[offContextSize:])), int(be.Uint16(b[offContextStart:]))
	for n := range ContextEntries {
		e := getExtent(b[offContext+4*n:])
		if e == free && start+n >= size {
			continue
		}
		p.put(start+n, e)
	}
	updates := int(be.Uint16(b[offUpdates:]))
	for n := range MaxUpdates {
		i := be.Uint16(b[offUpdateSlot+2*n:])
		if n >= updates && i == noSlot {
			continue
		}
		p.put(int(i), getExtent(b[offUpdateExtent+4*n:]))
	}
}

func (p *player) put(slot int, e unit.Extent) {
	if slot < MaxSlots {
		p.slots[slot] = e
	}
}

func (p *player) extents() []unit.Extent {
	all := make([]unit.Extent, 0, len(p.slots))
	for _, e := range p.slots {
		if e != free {
			all = append(all, e)
		}
	}
	return sorted(all)
}

// replayPMEM reads the form that DRBD uses on persistent memory: the magic, then
// one extent per slot.
func replayPMEM(area []byte) Replayed {
	all := make([]unit.Extent, 0, len(area)/4)
	for b := area[4:]; len(b) > 0; b = b[4:] {
		if e := getExtent(b); e != free {
			all = append(all, e)
		}
	}
	return Replayed{Extents: sorted(all), Valid: 1}
}

func sorted(all []unit.Extent) []unit.Extent {
	slices.Sort(all)
	return slices.Compact(all)
}
