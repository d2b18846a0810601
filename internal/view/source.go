package view

import (
	"slices"
	"sync"

	"github.com/urbd/urbd/internal/view/protocol"
)

// This file has the two operations that only a backup needs from a view, the temporary snapshot of a resource: Thaw,
// and Gather for scattered reads. The "instant" is the moment of the snapshot, and a follower is a backup destination
// for which the daemon tracks changed blocks.

// A Source is a View of a running resource.
type Source interface {
	View

	// Thaw gives up the instant, so that no write waits for the view any more, and nothing is kept. A read then returns
	// some mix of what a block has had since the instant. So it is right for each block that the next view of the same
	// follower does not list among its changes. Thaw has to be called before the first read.
	Thaw()

	// Gather reads some ranges of the volume with a number, which are in ascending order, into p one behind the other. On a
	// disk that has to seek, neighbours share a request. The ranges are whole blocks, except at the volume's end.
	Gather(volume int, p []byte, ranges []Range) error
}

func (f *frozen) Thaw() {
	const beyondAll = 1 << 62 // The daemon rounds down to a grain, so the volume's size would not do.
	f.sendMu.Lock()
	defer f.sendMu.Unlock()
	f.isThawed, f.throttle.keepsUp = true, false
	for _, v := range f.volumes {
		_ = protocol.Frame{Kind: protocol.Release, Volume: v.index, Offset: beyondAll}.Write(f.conn) // receive notices a failure.
	}
}

// longestShared is the most bytes of a request that several ranges share.
const longestShared = 1 << 20

var sharedBuffers = sync.Pool{New: func() any { return new(Buffer(longestShared)) }}

func (f *frozen) Gather(number int, p []byte, ranges []Range) error {
	v := f.volumes[slices.IndexFunc(f.volumes, func(v *volume) bool { return v.number == number })]
	for len(ranges) > 0 {
		var err error
		gap := f.throttle.cheapGap()
		count := scattered(ranges, gap)
		if count > 1 && isAligned(p[:blockSize]) {
			count, err = v.gatherRow(p, ranges[:count])
		} else {
			var length int64
			count, length = neighbours(ranges, gap)
			err = v.gather(p[:length], ranges[:count])
		}
		if err != nil {
			return err
		}
		for _, r := range ranges[:count] {
			p = p[r.Length:]
		}
		ranges = ranges[count:]
	}
	return nil
}

// neighbours returns how many of the first ranges share a request, and the sum of their lengths.
func neighbours(ranges []Range, gap int64) (count int, length int64) {
	for i, r := range ranges {
		if i > 0 && (r.Offset-ranges[i-1].End() > gap || r.End()-ranges[0].Offset > longestShared) {
			break
		}
		count, length = count+1, length+r.Length
	}
	return count, length
}

func (v *volume) gather(p []byte, ranges []Range) error {
	first := ranges[0].Offset
	if len(ranges) == 1 {
		_, err := v.ReadAt(p, first)
		return err
	}
	buffer := sharedBuffers.Get().(*[]byte)
	whole := (*buffer)[:ranges[len(ranges)-1].End()-first]
	if err := v.read(whole, first, ranges); err != nil {
		return err // A disk that hangs may still write to the buffer, so it is not used again.
	}
	defer sharedBuffers.Put(buffer)
	for _, r := range ranges {
		p = p[copy(p, whole[r.Offset-first:][:r.Length]):]
	}
	return nil
}

// scattered returns how many of the first ranges are short, of whole blocks, and more than gap before the next one.
func scattered(ranges []Range, gap int64) int {
	for i, r := range ranges {
		hasNeighbour := gap > 0 && i+1 < len(ranges) && ranges[i+1].Offset-r.End() <= gap
		if hasNeighbour || r.Length > longestShared || (r.Offset|r.Length)%blockSize != 0 {
			return i
		}
	}
	return len(ranges)
}

// gatherRow reads as many of some scattered ranges as fit into a time slice, and returns their number. They share one
// Sync with the daemon, because that round trip takes longer than a read of a fast disk.
func (v *volume) gatherRow(p []byte, ranges []Range) (count int, _ error) {
	err := v.throttled(ranges[0].Offset, func() (_ int, err error) {
		count, err = v.readRow(p, ranges)
		return count, err
	})
	if err != nil {
		return 0, err
	}
	checksums, err := v.syncAll(ranges[:count])
	if err != nil {
		return 0, err
	}
	for i, r := range ranges[:count] {
		if err := v.scratch.overlay(p[:r.Length], r.Offset); err != nil {
			return 0, v.view.fail(err)
		}
		if err := v.check(p[:r.Length], r.Offset, checksums[i], r); err != nil {
			return 0, err
		}
		p = p[r.Length:]
	}
	return count, nil
}
