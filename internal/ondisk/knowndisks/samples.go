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

const (
	sampleBytes   = 4096
	spreadSamples = 16 // They lie at equal distances, from the first block on.
	maxWritten    = 32 // So many places of the latest writes are kept and sampled.
)

// contents describes a data disk at the moment when it was let go.
type contents struct {
	Meta    metaState
	Samples []sample
}

// metaState tells whether meta data have been used or set back since a moment. apply-al does not change it.
type metaState struct {
	Generation uint64
	Tally      actlog.Tally
	// Connected has a bit for each peer. Writes to hot extents do not raise the tally, so this is what tells a
	// snapshot of a running volume from the meta data that 'down' has left.
	Connected uint32
}

func metaStateOf(f *mdfile.File) metaState {
	s := metaState{Generation: f.Super.CurrentUUID &^ 1, Tally: f.Tally()}
	for id, peer := range f.Super.Peers {
		if peer.Flags&md.PeerConnected != 0 {
			s.Connected |= 1 << id
		}
	}
	return s
}

type sample struct {
	At  uint64 // The byte at which the block begins.
	Sum string `json:",omitempty"` // It is empty if the block is all zeroes.
}

func takeSample(disk io.ReaderAt, at uint64) (sample, error) {
	var block, zeroes [sampleBytes]byte
	if _, err := disk.ReadAt(block[:], int64(at)); err != nil || bytes.Equal(block[:], zeroes[:]) {
		return sample{At: at}, err
	}
	sum := sha256.Sum256(block[:])
	return sample{at, hex.EncodeToString(sum[:8])}, nil
}

// takeSamples reads blocks all over the first size bytes of a disk, and the blocks that were written last. Those are where a
// sparse volume has data, and where an earlier copy of the disk differs.
func takeSamples(disk io.ReaderAt, size uint64, written []uint64) (samples []sample, err error) {
	places := slices.Clone(written)
	for i := range uint64(spreadSamples) {
		places = append(places, size/spreadSamples*i&^(sampleBytes-1))
	}
	slices.Sort(places)
	for _, at := range slices.Compact(places) {
		if at+sampleBytes > size {
			break
		}
		s, err := takeSample(disk, at)
		if err != nil {
			return nil, err
		}
		samples = append(samples, s)
	}
	return samples, nil
}

// latestPlaces joins two lists of written places, which both have the newest first, and drops the oldest.
func latestPlaces(newer, older []uint64) (places []uint64) {
	for _, at := range slices.Concat(newer, older) {
		if at &^= sampleBytes - 1; len(places) < maxWritten && !slices.Contains(places, at) {
			places = append(places, at)
		}
	}
	return places
}

// likeness is how a disk compares with samples.
type likeness int

const (
	undecided likeness = iota // The samples are all zeroes, and so is the disk in their places.
	equal
	emptied // The disk has zeroes wherever the samples had data.
	changed
)

func compareSamples(disk io.ReaderAt, samples []sample) (likeness, error) {
	var hadData, keepsData, differs bool
	for _, then := range samples {
		now, err := takeSample(disk, then.At)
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
