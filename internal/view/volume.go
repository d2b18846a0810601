package view

import (
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/view/protocol"
	"github.com/urbd/urbd/replication/engine/grains"
)

// volume is a Volume of a frozen view.
type volume struct {
	view     *frozen
	index    uint16
	number   int
	size     int64
	lineage  Lineage
	disk     *os.File
	scratch  *scratch
	changes  *grains.Set // It is nil if the changes are not known.
	released atomic.Int64
}

func (v *volume) Number() int      { return v.number }
func (v *volume) Size() int64      { return v.size }
func (v *volume) Lineage() Lineage { return v.lineage }

func (v *volume) ReadAt(p []byte, offset int64) (int, error) {
	if offset < 0 || offset >= v.size {
		return 0, io.EOF
	}
	wanted := len(p)
	if p = p[:min(int64(wanted), v.size-offset)]; len(p) == 0 {
		return 0, nil
	}
	if err := v.readUnchecked(p, offset); err != nil {
		return 0, err
	}
	if err := v.checkKept(offset, offset+int64(len(p))); err != nil {
		return 0, err
	}
	if len(p) < wanted {
		return len(p), io.EOF
	}
	return len(p), nil
}

// readUnchecked makes the three steps of a read. What it returns is of the instant only where checkKept says so.
func (v *volume) readUnchecked(p []byte, offset int64) (err error) {
	if read := func() error { return v.readDisk(p, offset) }; v.view.readsOnce {
		err = v.view.courtesy.read(offset, v.view.broken, read)
	} else {
		err = read()
	}
	if err == nil {
		err = v.view.sync()
	}
	if err != nil {
		return err
	}
	if err := v.scratch.overlay(p, offset); err != nil {
		return v.view.fail(err)
	}
	return nil
}

// checkKept refuses a range whose old blocks the caller has done without. It comes after the read, because another
// goroutine may release the range meanwhile.
func (v *volume) checkKept(offset, end int64) error {
	isKept := offset >= v.released.Load()
	if v.view.readsOnce && v.changes != nil {
		isChanged, until := v.changes.Run(offset, end)
		isKept = isKept && isChanged && until == end
	}
	if !isKept {
		return fmt.Errorf("the view has not kept the %d bytes at offset %d of volume %d", end-offset, offset, v.number)
	}
	return nil
}

// Extent asks the disk first and the scratch file afterwards, as a read does.
func (v *volume) Extent(offset, limit int64) (length int64, isHole bool, err error) {
	end := offset + min(limit, v.size-offset)
	if offset < 0 || end <= offset {
		return 0, false, io.EOF
	}
	data, err := v.seek(offset, unix.SEEK_DATA)
	if errors.Is(err, io.EOF) {
		data = end
	} else if err != nil { // The disk cannot tell.
		return end - offset, false, v.view.Err()
	}
	if data == offset {
		if hole, err := v.seek(offset, unix.SEEK_HOLE); err == nil && hole > offset {
			end = min(end, hole)
		}
		return end - offset, false, v.view.Err()
	}
	if err := v.view.sync(); err != nil {
		return 0, false, err
	}
	isKept, until := v.scratch.run(offset, min(end, data))
	return until - offset, !isKept && v.checkKept(offset, until) == nil, nil
}

func (v *volume) Changes() (ranges iter.Seq[Range], isKnown bool) {
	return func(yield func(Range) bool) {
		if v.changes == nil {
			yield(Range{0, v.size})
			return
		}
		for from, end := range v.changes.Within(0, v.size) {
			if !yield(Range{from, end - from}) {
				return
			}
		}
	}, v.changes != nil
}

// releaseEvery is the step in which the daemon and the scratch file hear of releases.
const releaseEvery = 4 << 20

func (v *volume) Release(offset int64) {
	v.view.sendMu.Lock()
	defer v.view.sendMu.Unlock()
	before := v.released.Load()
	if offset = min(offset, v.size); offset <= before || v.view.isThawed {
		return
	}
	v.released.Store(offset)
	if offset/releaseEvery > before/releaseEvery || offset == v.size {
		_ = protocol.Frame{Kind: protocol.Release, Volume: v.index, Offset: offset}.Write(v.view.conn) // receive notices a failure.
		v.scratch.release(offset &^ (releaseEvery - 1))
	}
}
