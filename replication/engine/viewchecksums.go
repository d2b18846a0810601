package engine

import (
	"context"
	"math/bits"

	"github.com/urbd/urbd/replication/checksum"
)

// This file gives the owner of a view, a copy-on-write snapshot (view.go), the stored checksums as they were when the
// view was opened. The owner reads the disk directly and bypasses the checksum.Guard, so it has to verify the blocks
// itself.

// probeFrom is the length from which a range is first probed for any checksum. Such a range is usually a hole.
const probeFrom = 16 << 20

// Checksums returns the checksums of a range of whole blocks, in the form that checksum.At reads. index selects the
// volume. A block has no checksum if it has been written since the instant, and the checksums at the end may be
// missing. So each checksum matches what the owner has read from the disk at any earlier time.
func (view *View) Checksums(index int, offset int64, length uint32) (checksums []byte) {
	x := view.Volumes[index]
	view.resolveUnverified(x, uint64(offset), uint64(offset)+uint64(length))
	if length >= probeFrom && !view.askChecksums(x, checksum.Request{Kind: checksum.Probe, Off: uint64(offset), Bytes: length}).HasAny {
		return nil
	}
	for done := uint32(0); done < length; done += checksum.MostBytes {
		r := checksum.Request{Kind: checksum.Lookup, Off: uint64(offset) + uint64(done), Bytes: min(length-done, checksum.MostBytes)}
		r.Mem = make([]byte, bytesOfChecksums(int64(r.Bytes)))
		if view.askChecksums(x, r).Errno != 0 {
			break
		}
		checksums = append(checksums, r.Mem...)
	}
	return checksums
}

// resolveUnverified gives trusted checksums to the blocks of a range that have none, by comparing them with the other
// disks.
func (view *View) resolveUnverified(x *ViewVolume, from, end uint64) {
	for region := from - from%checksum.RegionBytes; region < end; region += checksum.RegionBytes {
		for pages := view.askChecksums(x, checksum.Request{Kind: checksum.Survey, Off: region}).Pages; pages != 0; pages &= pages - 1 {
			if at := region + uint64(bits.TrailingZeros64(pages))*checksum.PageBytes; at < end && at+checksum.PageBytes > from {
				view.askChecksums(x, checksum.Request{Kind: checksum.BackfillPage, Off: at})
			}
		}
	}
}

func bytesOfChecksums(bytes int64) int64 { return bytes / checksum.BlockBytes * checksum.SumBytes }

// askChecksums ends with an errno if the disk keeps no checksums any more.
func (view *View) askChecksums(x *ViewVolume, r checksum.Request) checksum.Result {
	stopped := checksum.Result{Errno: checksum.ErrnoStopped}
	result, err := call(context.Background(), view.e, func(reply chan<- checksum.Result) {
		err := x.v.askChecksums(r, func(result checksum.Result) {
			x.dropWritten(int64(r.Off), r.Mem)
			if view.isBroken { // Its writes are not noted any more.
				result = stopped
			}
			reply <- result
		})
		if err != nil {
			reply <- stopped
		}
	})
	if err != nil {
		return stopped
	}
	return result
}

// dropWritten clears the checksums of the blocks that have been written since the instant.
func (x *ViewVolume) dropWritten(offset int64, checksums []byte) {
	for from, end := range x.written.Within(offset, offset+int64(len(checksums))/checksum.SumBytes*checksum.BlockBytes) {
		clear(checksums[bytesOfChecksums(from-offset):bytesOfChecksums(end-offset)])
	}
}

// noteWrite is called when a write goes on to its disk.
func (s *views) noteWrite(w *heldWrite) {
	for _, view := range s.all {
		for _, x := range view.Volumes {
			if x.v == w.v && x.HasChecksums {
				x.written.Add(int64(w.io.Sector.Bytes()), int64(w.io.Bytes))
			}
		}
	}
}

// readAsItIs handles a read of old blocks in which a block has failed its checksum. It fetches the stored checksums and
// reads the blocks again without the Guard, so that the view loses only the corrupt block. The owner may still get that
// block from another disk. The write that waits may well be its repair. The result is false if the view cannot go on.
func (s *views) readAsItIs(r *oldRead) bool {
	x := r.view.Volumes[r.Volume]
	whole := uint32(len(r.Data)) &^ (checksum.BlockBytes - 1)
	if r.view.isBroken || !x.HasChecksums || whole == 0 {
		return false
	}
	id := s.e.ios.get(io{vol: x.v, begun: s.e.now})
	s.reads[id], r.Checksums = r, make([]byte, bytesOfChecksums(int64(whole)))
	err := x.v.askChecksums(checksum.Request{Kind: checksum.Lookup, Off: uint64(r.Offset), Bytes: whole, Mem: r.Checksums}, func(result checksum.Result) {
		if result.Errno != 0 {
			x.v.DiskDone(id, result.Errno)
			return
		}
		x.v.disk.Read(id, uint64(r.Offset), r.Data)
	})
	if err != nil {
		x.v.DiskDone(id, checksum.ErrnoMismatch)
	}
	return true
}
