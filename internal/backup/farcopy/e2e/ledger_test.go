package e2e

import (
	"crypto/sha256"
	"crypto/subtle"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/urbd/urbd/scripts/test/native"
)

// A ledger is a load that writes one block at a time all over a volume. It knows every content that the volume has had, also
// through rollbacks and resizes, so it can check each byte of a backup.
type ledger struct {
	socket  atomic.Pointer[string] // It is that of the Primary.
	stops   atomic.Bool
	running sync.WaitGroup

	// These belong to the load while that runs.
	dice    *rand.Rand
	image   []byte
	pending *blockWrite // It may or may not have reached the volume, and is repeated until it is answered.

	mu       sync.Mutex
	versions []version
}

type blockWrite struct {
	offset int64
	data   []byte
}

// A version is one content of the volume.
type version struct {
	sum      imageSum
	replaced time.Time // The next version was known to be in place then. It is zero until that.
}

// imageSum is the exclusive or of the hashes of all blocks, each with its offset.
type imageSum [sha256.Size]byte

func (s *imageSum) toggle(offset int64, block []byte) {
	hash := sha256.Sum256(append(binary.BigEndian.AppendUint64(nil, uint64(offset)), block...))
	subtle.XORBytes(s[:], s[:], hash[:])
}

func sumOf(image []byte) (s imageSum) {
	for at := 0; at < len(image); at += cellSize {
		s.toggle(int64(at), image[at:min(at+cellSize, len(image))])
	}
	return s
}

// become notes a content that something other than the load has brought about. The load has to be stopped.
func (l *ledger) become(image []byte) {
	l.image = slices.Clone(image)
	l.begin(sumOf(image))
	l.settle()
}

func (l *ledger) begin(sum imageSum) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.versions = append(l.versions, version{sum: sum})
}

func (l *ledger) settle() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if count := len(l.versions); count > 1 {
		l.versions[count-2].replaced = time.Now()
	}
}

// check demands that the volume has had a content at an instant or later.
func (l *ledger) check(sum imageSum, instant time.Time) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, v := range slices.Backward(l.versions) {
		if v.sum == sum && !v.replaced.IsZero() && v.replaced.Before(instant) {
			return errors.New("it lacks a write that was answered " + instant.Sub(v.replaced).String() + " before its instant")
		} else if v.sum == sum {
			return nil
		}
	}
	return errors.New("the volume has never had its content")
}

// plan chooses the next write. Beyond the first 4 MiB it uses few blocks, so that whole pieces of a repository become zeroes again.
func (l *ledger) plan() {
	const dense, sparseStep = 4 << 20, 2 << 20
	w := &blockWrite{l.dice.Int64N(int64(len(l.image))/cellSize) * cellSize, make([]byte, cellSize)}
	if w.offset >= dense {
		w.offset -= w.offset % sparseStep
	}
	if l.dice.IntN(2) == 0 {
		w.data = dataOf(l.dice.Int64())
	}
	sum, old := l.versions[len(l.versions)-1].sum, l.image[w.offset:][:cellSize]
	sum.toggle(w.offset, old)
	sum.toggle(w.offset, w.data)
	copy(old, w.data)
	l.pending = w
	l.begin(sum)
}

func (l *ledger) start() {
	l.stops.Store(false)
	l.running.Go(func() {
		for ; !l.stops.Load(); time.Sleep(100 * time.Millisecond) { // Nothing tells a client when its server is back.
			if client, err := native.Dial(*l.socket.Load()); err == nil {
				for !l.stops.Load() && l.write(client) == nil {
					time.Sleep(50 * time.Millisecond) // It leaves the CPU to the backups.
				}
				client.Close()
			}
		}
	})
}

func (l *ledger) write(client *native.Client) error {
	if l.pending == nil {
		l.plan()
	}
	if err := client.Do(native.Write, 0, l.pending.offset, l.pending.data); err != nil {
		return err
	}
	l.pending = nil
	l.settle()
	return nil
}

// stop may leave a write pending.
func (l *ledger) stop() {
	l.stops.Store(true)
	l.running.Wait()
}
