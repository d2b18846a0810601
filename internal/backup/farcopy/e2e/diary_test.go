package e2e

import (
	"bytes"
	"encoding/binary"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"github.com/urbd/urbd/scripts/lab/servicelab"
	"github.com/urbd/urbd/scripts/test/native"
)

// A diary is a load that writes numbered steps round and round, one at a time, and notes when each was answered. So an
// image of the volume tells its own age.
type diary struct {
	stops   atomic.Bool
	running sync.WaitGroup

	mu       sync.Mutex
	answered []time.Time // Step 1 is first.
}

const cells, cellSize = 32, 4096

func destinationOf(step int64) int64 { return step % cells * cellSize }

func dataOf(step int64) []byte {
	return bytes.Repeat(binary.LittleEndian.AppendUint64(nil, uint64(step)), cellSize/8)
}

func lastStepIn(image []byte) (last int64) {
	for cell := range int64(cells) {
		last = max(last, int64(binary.LittleEndian.Uint64(image[destinationOf(cell):])))
	}
	return last
}

// answeredBy returns the last step that was answered before an instant.
func (d *diary) answeredBy(instant time.Time) int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return int64(sort.Search(len(d.answered), func(i int) bool { return !d.answered[i].Before(instant) }))
}

func (d *diary) start(primary *servicelab.Machine) {
	d.stops.Store(false)
	socket := primary.Path("/run/urbd/nbd/1.sock")
	d.running.Go(func() {
		for ; !d.stops.Load(); time.Sleep(100 * time.Millisecond) { // Nothing tells a client when its server is back.
			if client, err := native.Dial(socket); err == nil {
				d.write(client)
				client.Close()
			}
		}
	})
}

func (d *diary) write(client *native.Client) {
	for ; !d.stops.Load(); time.Sleep(20 * time.Millisecond) { // It leaves the CPU to the backups.
		step := int64(len(d.answered) + 1)
		if client.Do(native.Write, 0, destinationOf(step), dataOf(step)) != nil {
			return
		}
		d.mu.Lock()
		d.answered = append(d.answered, time.Now())
		d.mu.Unlock()
	}
}

func (d *diary) stop() {
	d.stops.Store(true)
	d.running.Wait()
}
