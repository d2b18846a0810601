// Package block has the units in which a backup hashes, sends and stores a volume.
package block

import (
	"bytes"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"runtime"
	"sync"
)

const (
	// Size is that of a block, in bytes. The last block of a volume is filled up with zeroes.
	Size = 4096
	// HashSize is that of a Hash, in bytes.
	HashSize = sha256.Size
	// PerBatch bounds the blocks with data in a Batch, and also its runs.
	PerBatch = 256
	// MostListed bounds the runs of a list of differences that is kept in memory.
	MostListed = 1 << 18
	// MaxVolume is the size of the largest volume, in bytes. It is DRBD's limit.
	MaxVolume = 1 << 50
)

// Count returns how many blocks a number of bytes takes.
func Count(bytes int64) int64 { return (bytes + Size - 1) / Size }

// A Hash covers the data of a block and its block number. A block of zeroes has the zero Hash at any position.
type Hash [HashSize]byte

var zeroes [Size]byte

// HashAll fills hashes with those of the blocks in data, which begin at the block first.
func HashAll(hashes []Hash, first int64, data []byte) {
	sum := sha256.New()
	var position [8]byte
	for i := range hashes {
		b := data[i*Size:][:Size]
		if bytes.Equal(b, zeroes[:]) {
			hashes[i] = Hash{}
			continue
		}
		binary.BigEndian.PutUint64(position[:], uint64(first+int64(i)))
		sum.Reset()
		sum.Write(b)
		sum.Write(position[:])
		sum.Sum(hashes[i][:0])
	}
}

// Digest returns one hash over a list of hashes.
func Digest(hashes []Hash) Hash { return sha256.Sum256(AppendHashes(nil, hashes)) }

// AppendHashes appends hashes to b, one behind the other.
func AppendHashes(b []byte, hashes []Hash) []byte {
	b = append(b, make([]byte, len(hashes)*HashSize)...)
	to := b[len(b)-len(hashes)*HashSize:]
	for i := range hashes {
		copy(to[i*HashSize:], hashes[i][:])
	}
	return b
}

// CopyHashes fills hashes from what AppendHashes has made.
func CopyHashes(hashes []Hash, b []byte) {
	for i := range hashes {
		hashes[i] = Hash(b[i*HashSize:])
	}
}

// Toggle XORs hashes into h, which adds them to a volume's checksum or removes them again. The checksum can therefore
// be updated from the changed blocks alone.
func (h *Hash) Toggle(hashes ...Hash) {
	for i := range hashes {
		subtle.XORBytes(h[:], h[:], hashes[i][:])
	}
}

// MarshalText writes h in hexadecimal digits.
func (h Hash) MarshalText() ([]byte, error) { return hex.AppendEncode(nil, h[:]), nil }

// UnmarshalText reads what MarshalText has written.
func (h *Hash) UnmarshalText(text []byte) error {
	if len(text) != 2*HashSize {
		return fmt.Errorf("a hash has %d digits in place of %d", len(text), 2*HashSize)
	}
	_, err := hex.Decode(h[:], text)
	return err
}

// A Run is a range of consecutive blocks.
type Run struct {
	First  int64 `json:"First"`
	Count  int64 `json:"Count"`
	IsZero bool  `json:"IsZero"` // The blocks hold only zeroes, and a Batch has neither data nor hashes for them.
}

// End returns the number of the first block after the run.
func (r Run) End() int64 { return r.First + r.Count }

// Append adds r to runs, as a part of the last one if it can.
func Append(runs []Run, r Run) []Run {
	if last := len(runs) - 1; last >= 0 && runs[last].End() == r.First && runs[last].IsZero == r.IsZero {
		runs[last].Count += r.Count
		return runs
	}
	return append(runs, r)
}

// WithData returns how many blocks of runs have data.
func WithData(runs []Run) (count int) {
	for _, r := range runs {
		if !r.IsZero {
			count += int(r.Count)
		}
	}
	return count
}

// CheckRuns refuses runs that are not in ascending order between the blocks from and to, or are too much for a Batch.
func CheckRuns(runs []Run, from, to int64) error {
	if len(runs) > PerBatch {
		return fmt.Errorf("%d runs of blocks are more than the limit of %d", len(runs), PerBatch)
	}
	for _, r := range runs {
		if r.First < from || r.Count <= 0 || r.Count > to-r.First {
			return fmt.Errorf("%d blocks from block %d on do not lie between the blocks %d and %d", r.Count, r.First, from, to)
		}
		from = r.End()
	}
	if count := WithData(runs); count > PerBatch {
		return fmt.Errorf("%d blocks at once are more than the limit of %d", count, PerBatch)
	}
	return nil
}

// A Batch is some blocks of a volume, in ascending order.
type Batch struct {
	Runs   []Run
	Data   []byte // It has the blocks of the runs with data, one behind the other.
	Hashes []Hash // There is one for each block in Data. It may be nil in a batch for a restore, which needs none.
}

// End returns the number of the first block after the batch, which must not be empty.
func (b *Batch) End() int64 { return b.Runs[len(b.Runs)-1].End() }

// Each calls do for each run with its part of the data and of the hashes, until do fails.
func (b *Batch) Each(do func(r Run, data []byte, hashes []Hash) error) error {
	at := int64(0)
	for _, r := range b.Runs {
		end := at + r.Count
		if r.IsZero {
			end = at
		}
		var hashes []Hash
		if b.Hashes != nil {
			hashes = b.Hashes[at:end]
		}
		if err := do(r, b.Data[at*Size:end*Size], hashes); err != nil {
			return err
		}
		at = end
	}
	return nil
}

// Hash computes the hashes of the batch from its data, on several CPUs.
func (b *Batch) Hash() {
	const leastShare = 64 // Fewer blocks are not worth waking a thread.
	count := int64(len(b.Data) / Size)
	b.Hashes = append(b.Hashes[:0], make([]Hash, count)...)
	cpus := int64(runtime.NumCPU())
	share := max(leastShare, (count+cpus-1)/cpus)
	var others sync.WaitGroup
	for from := share; from < count; from += share {
		others.Go(func() { b.hashPart(from, from+share) })
	}
	b.hashPart(0, share)
	others.Wait()
}

// hashPart computes the hashes with the indexes between from and to.
func (b *Batch) hashPart(from, to int64) {
	at := int64(0)
	for _, r := range b.Runs {
		if r.IsZero {
			continue
		}
		if first, end := max(at, from), min(at+r.Count, to); first < end {
			HashAll(b.Hashes[first:end], r.First+first-at, b.Data[first*Size:])
		}
		at += r.Count
	}
}
