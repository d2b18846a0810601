package knowndisks

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"slices"

	"github.com/urbd/urbd/replication/actlog"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
)

// This file takes and compares samples, which are checksums of a few blocks of a data disk. They are taken when the
// disk is detached, and compared at the next attach to detect another disk or foreign writes. They are valid only while
// the meta data are unchanged too, so their state is noted with them.

const (
	sampleBytes   = 4096
	spreadSamples = 16 // They lie at equal distances, from the first block on.
	maxWritten    = 32 // So many offsets of the latest writes are kept and sampled.
	headBytes     = 128 << 10
)

// heads are the bytes at which a file system begins: on the whole disk, in the first partition or logical volume, and in a
// container of LUKS1 and of LUKS2. A mount changes its superblock, which lies within headBytes.
var heads = []uint64{0, 1 << 20, 2 << 20, 16 << 20}

// contents describes a data disk at the moment when it was let go.
type contents struct {
	Meta    metaState `json:"Meta"`
	Samples []sample  `json:"Samples"` // Each has sampleBytes.

	// urbd 0.4 has not noted these.
	Heads []sample `json:"Heads"` // Each has headBytes.
	Use   use      `json:"Use"`
}

// use is the part of the meta data's state that release 0.4 did not note in metaState.
type use struct {
	Sectors uint64 `json:"Sectors"`
	// IsOfPrimary tells a snapshot of a Primary without peers from the meta data that 'down' has left.
	IsOfPrimary bool `json:"IsOfPrimary"`
}

func useOf(f *mdfile.File) use {
	return use{uint64(f.Super.EffectiveSize), f.Super.Flags&(md.PrimaryInd|md.CrashedPrimary) != 0}
}

// metaState tells whether meta data have been used or set back since a moment. apply-al does not change it.
type metaState struct {
	Generation uint64     `json:"Generation"`
	ALSeq      actlog.Seq `json:"Tally"`
	// Connected has a bit for each peer. Writes to hot extents do not raise the activity log's sequence number, so this
	// field tells a snapshot of a running volume from the meta data that 'down' has left.
	Connected uint32 `json:"Connected"`
}

func metaStateOf(f *mdfile.File) metaState {
	s := metaState{Generation: f.Super.CurrentUUID &^ 1, ALSeq: f.ALSeq()}
	for id, peer := range f.Super.Peers {
		if peer.Flags&md.PeerConnected != 0 {
			s.Connected |= 1 << id
		}
	}
	return s
}

type sample struct {
	At  uint64 `json:"At"`            // The byte at which the block begins.
	Sum string `json:"Sum,omitempty"` // It is empty if the block is all zeroes.
}

func takeSample(disk io.ReaderAt, at uint64, size int) (sample, error) {
	block := make([]byte, size)
	if _, err := disk.ReadAt(block, int64(at)); err != nil || bytes.Count(block, []byte{0}) == size {
		return sample{At: at}, err
	}
	sum := sha256.Sum256(block)
	return sample{at, hex.EncodeToString(sum[:8])}, nil
}

// takeSamples reads blocks all over the first size bytes of a disk, and the blocks that were written last. Those are where a
// sparse volume has data, and where an earlier copy of the disk differs.
func takeSamples(disk io.ReaderAt, size uint64, written []uint64) ([]sample, error) {
	offsets := slices.Clone(written)
	for i := range uint64(spreadSamples) {
		offsets = append(offsets, size/spreadSamples*i&^(sampleBytes-1))
	}
	slices.Sort(offsets)
	return samplesAt(disk, size, slices.Compact(offsets), sampleBytes)
}

// samplesAt reads at those of the sorted offsets that lie within the first size bytes of a disk.
func samplesAt(disk io.ReaderAt, size uint64, offsets []uint64, length int) ([]sample, error) {
	samples := []sample{}
	for _, at := range offsets {
		if at+uint64(length) > size {
			break
		}
		s, err := takeSample(disk, at, length)
		if err != nil {
			return nil, err
		}
		samples = append(samples, s)
	}
	return samples, nil
}

// latestOffsets joins two lists of written offsets, which both have the newest first, and drops the oldest.
func latestOffsets(newer, older []uint64) (offsets []uint64) {
	for _, at := range slices.Concat(newer, older) {
		at &^= sampleBytes - 1
		if len(offsets) < maxWritten && !slices.Contains(offsets, at) {
			offsets = append(offsets, at)
		}
	}
	return offsets
}

// sampleMatch is the result of comparing a disk with samples.
type sampleMatch int

const (
	undecided sampleMatch = iota // The samples are all zeroes, and so is the disk in their places.
	equal
	emptied // The disk has zeroes wherever the samples had data.
	changed
)

func compareSamples(disk io.ReaderAt, samples []sample) (sampleMatch, error) {
	var hadData, keepsData, differs bool
	for _, then := range samples {
		now, err := takeSample(disk, then.At, sampleBytes)
		if err != nil && err != io.EOF { // What a smaller disk lacks counts as zeroes.
			return changed, err
		}
		hadData = hadData || then.Sum != ""
		keepsData = keepsData || then.Sum != "" && now.Sum != ""
		differs = differs || now != then
	}
	switch {
	case hadData && !keepsData:
		return emptied, nil
	case differs:
		return changed, nil
	case hadData:
		return equal, nil
	}
	return undecided, nil
}
