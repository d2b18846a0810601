package bind

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/urbd/urbd/replication/disk"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/unit"
)

// This file zeroes capacity that a backing device has not offered to its volume yet. That may take hours, so it runs in
// a goroutine.

// A Blanker zeroes a range piece by piece, as a disk.Blanker does.
type Blanker interface {
	Step() (left uint64, err error)
}

// A Zeroing is the work on one range.
type Zeroing struct {
	From, End unit.Sector
	Began     time.Time
	Ended     chan struct{} // It is closed after the last write.
	Err       error         // It may be read after Ended. If it is nil, the zeroes are stable.

	left      atomic.Uint64
	isStopped atomic.Bool
}

// ErrStopped is the Err of a Zeroing that was not wanted any more.
var ErrStopped = errors.New("the zeroing was stopped")

// Left returns how many bytes are yet to be zeroed.
func (z *Zeroing) Left() uint64 { return z.left.Load() }

// zeroer holds the one Zeroing of a Backing. A forced detach closes the Backing without waiting for its other users.
type zeroer struct {
	mu       sync.Mutex
	now      *Zeroing
	isClosed bool
}

// Room returns how large the volume could be beside the meta data and the checksums, as they lie now.
func (b *Backing) Room() unit.Sector {
	if b.Checksums != nil {
		return unit.SectorsOf(b.Checksums.Area.Start)
	}
	return b.usable(b.MD.Layout)
}

// CanLimitRoom reports whether the superblock can hold a RoomLimit that kernel DRBD would drop.
func (b *Backing) CanLimitRoom() bool {
	return b.MD.Super.Version == md.V09 && !b.Meta.Limits().DAX
}

// Zeroing returns the last Zeroing, which may have ended, or nil if there is none or it was dropped.
func (b *Backing) Zeroing() *Zeroing {
	b.zeroer.mu.Lock()
	defer b.zeroer.mu.Unlock()
	return b.zeroer.now
}

// Zero drops the last Zeroing, and begins another one. blank makes its Blanker for a range of bytes.
func (b *Backing) Zero(from, end unit.Sector, blank func(f *disk.File, from, end uint64) Blanker) (*Zeroing, error) {
	b.DropZeroing()
	b.zeroer.mu.Lock()
	defer b.zeroer.mu.Unlock()
	if b.zeroer.isClosed {
		return nil, ErrStopped
	}
	data, err := b.Data.Share() // With this descriptor open, no other process gets the device before the last write has ended.
	if err != nil {
		return nil, err
	}
	z := &Zeroing{From: from, End: end, Began: time.Now(), Ended: make(chan struct{})}
	z.left.Store((end - from).Bytes())
	b.zeroer.now, b.ZeroedTo = z, max(b.ZeroedTo, end)
	go func() {
		defer close(z.Ended)
		block := uint64(data.Limits().LogicalBlock) // A block of which the volume has a part is left to the volume.
		err := z.run(blank(data, min((from.Bytes()+block-1)/block*block, end.Bytes()), end.Bytes()))
		z.Err = errors.Join(err, data.Close())
	}()
	return z, nil
}

func (z *Zeroing) run(blanker Blanker) error {
	defer z.left.Store(0)
	for !z.isStopped.Load() {
		left, err := blanker.Step()
		if err != nil || left == 0 {
			return err
		}
		z.left.Store(left)
	}
	return ErrStopped
}

// DropZeroing stops and forgets the last Zeroing. It returns when the last write has ended.
func (b *Backing) DropZeroing() {
	z := b.Zeroing()
	if z == nil {
		return
	}
	z.isStopped.Store(true)
	<-z.Ended
	b.zeroer.mu.Lock()
	defer b.zeroer.mu.Unlock()
	b.zeroer.now = nil
}

// closeTimeout is how long Close waits for the last piece of a Zeroing. The disk may hang.
const closeTimeout = 2 * time.Second

// endZeroing stops the Zeroing for good. The device cannot be attached again before its last write has ended, because the
// next volume might have grown over that place by then.
func (b *Backing) endZeroing() {
	b.zeroer.mu.Lock()
	z := b.zeroer.now
	b.zeroer.now, b.zeroer.isClosed = nil, true
	b.zeroer.mu.Unlock()
	if z == nil {
		return
	}
	z.isStopped.Store(true)
	release, released := b.Data.Reserve(), make(chan struct{})
	go func() {
		<-z.Ended
		release()
		close(released)
	}()
	select {
	case <-released:
	case <-time.After(closeTimeout):
	}
}
