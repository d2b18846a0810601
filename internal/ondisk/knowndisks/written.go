package knowndisks

import (
	"fmt"

	"github.com/urbd/urbd/replication/md"
)

// This file refuses the volume's own disk if something has written to it while it was not attached. No bitmap has those
// writes, so the disk would differ from its peers for good. The evidence is in the volume's note: samples, which are
// checksums of a few blocks from the last detach, or else signs of a direct mount.

// hasFinalSamples reports whether a note has samples that no DRBD or urbd can have outdated. Every attach by urbd drops the
// samples. Kernel DRBD knows nothing of them, and may leave the state of the meta data as it is, but it clears LastUsedByUrbd.
func (j *checker) hasFinalSamples(n *note) bool {
	return n.Contents != nil && n.Contents.Heads != nil && j.MetaData.Super.LastUsedByUrbd && n.Contents.Meta == metaStateOf(j.MetaData) &&
		n.Contents.Use == useOf(j.MetaData)
}

// checkSamples refuses a disk whose samples have changed. accept-disk overrules that only for a disk with checksums,
// whose changed blocks are then repaired like any corruption. Any other disk would go on differing from its peers.
func (j *checker) checkSamples(n *note, isAccepted bool) error {
	if j.MetaData.Super.CurrentUUID&^1 == md.JustCreated {
		return nil // The disk is no copy of anything yet, so it may be given its first data directly.
	}
	if n == nil || n.Data.compare(j.now.Data) == different || !j.hasFinalSamples(n) {
		return nil
	}
	var changed []extent
	for size, samples := range map[int][]sample{headBytes: n.Contents.Heads, sampleBytes: n.Contents.Samples} {
		for _, then := range samples {
			if now, err := takeSample(j.Disk, then.At, size); err == nil && now != then { // A bad sector is repaired after the attach.
				changed = append(changed, extent{then.At, then.At + uint64(size)})
			}
		}
	}
	hasSums := j.MetaData.StoredChecksums() != nil && !j.external()
	if len(changed) == 0 || hasSums && (isAccepted || j.isOneCorruptBlock(changed)) {
		return nil
	}
	refusal := &Refusal{Volume: j.Volume, Kind: Written,
		Why: fmt.Sprintf("%s has been written to since %v let it go, as by a direct mount, so it differs from the other disks", j.Path, j.Volume)}
	if hasSums {
		refusal.Kind, refusal.Why = MaybeWritten, refusal.Why+". Corrupt blocks look the same, and a scrub repairs those once the disk is accepted"
	}
	return refusal
}

// checkMounts refuses a disk without samples that has probably been mounted directly.
func (j *checker) checkMounts(n *note) error {
	var sign string
	switch {
	case j.hasFinalSamples(n):
		return nil
	case n.WasMounted:
		sign = fmt.Sprintf("%s has been mounted directly", j.Path)
	case j.IsInFstab:
		sign = fmt.Sprintf("%s mounts %s directly", Fstab, j.Path)
	default:
		return nil
	}
	return &Refusal{Volume: j.Volume, Kind: MaybeWritten, Why: sign + ", so it may differ from the other disks of " + j.Volume.String()}
}
