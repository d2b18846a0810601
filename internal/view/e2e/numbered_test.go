package e2e

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/urbd/urbd/scripts/test/native"
)

// This file has a load of numbered steps across two volumes, and the checker for an image of it. Each of several lanes has
// cells of its own, and begins a step only when its last one was answered. So an image of one instant shows a prefix of
// each lane's steps.

const (
	volumes    = 2
	lanes      = 4
	cellSize   = 3 * block
	laneCells  = 128 // In each volume.
	loadedSize = lanes * laneCells * cellSize
)

// step is the nth request of a lane, counted from 1.
type step struct{ lane, n int64 }

func (s step) hash() uint64 {
	x := uint64(s.n*lanes+s.lane) * 0x9e3779b97f4a7c15
	x = (x ^ x>>31) * 0xbf58476d1ce4e5b9
	return x ^ x>>29
}

// cell is counted across both volumes.
func (s step) cell() int64 { return int64(s.hash() % (volumes * laneCells)) }

func (s step) isDiscard() bool { return s.n%5 == 0 }

func place(lane, cell int64) (volume int, offset int64) {
	return int(cell / laneCells), (cell%laneCells*lanes + lane) * cellSize
}

// data is what the step leaves in its cell. Step 0 stands for a cell that was never written.
func (s step) data() []byte {
	if s.isDiscard() {
		return make([]byte, cellSize)
	}
	return bytes.Repeat(binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(nil, uint64(s.n)), s.hash()), cellSize/16)
}

// prefix says for each lane how many of its steps an image shows. Several numbers may fit, because a discard can leave a
// cell as it was before.
type prefix struct{ least, most [lanes]int64 }

// checkMadeBetween takes the steps that were answered before and after the image's instant. One more may be under way.
func (p prefix) checkMadeBetween(before, after [lanes]int64) error {
	for lane := range lanes {
		if p.most[lane] < before[lane] || p.least[lane] > after[lane]+1 {
			return fmt.Errorf("it shows the steps %v, but was made between %v and %v", p, before, after)
		}
	}
	return nil
}

// prefixOf returns an error if the volumes show no prefix.
func prefixOf(image [volumes][]byte) (p prefix, err error) {
	for lane := range int64(lanes) {
		cell := func(i int64) []byte {
			volume, at := place(lane, i)
			return image[volume][at : at+cellSize]
		}
		newest := int64(0)
		for i := range int64(volumes * laneCells) {
			newest = max(newest, int64(binary.LittleEndian.Uint64(cell(i))))
		}
		var fits []int64
		for n := newest; n <= newest+2; n++ { // A discard leaves no number, and may have wiped out the step before it.
			if isPrefix(step{lane, n}, cell) {
				fits = append(fits, n)
			}
		}
		if len(fits) == 0 {
			return p, fmt.Errorf("lane %d has step %d, and is no prefix of its steps", lane, newest)
		}
		p.least[lane], p.most[lane] = fits[0], fits[len(fits)-1]
	}
	return p, nil
}

func isPrefix(last step, cell func(int64) []byte) bool {
	const most = 1 << 40
	latest := map[int64]int64{}
	for s := last; s.n > 0 && s.n < most && len(latest) < volumes*laneCells; s.n-- {
		if latest[s.cell()] == 0 {
			latest[s.cell()] = s.n
		}
	}
	for i := range int64(volumes * laneCells) {
		if !bytes.Equal(cell(i), step{last.lane, latest[i]}.data()) {
			return false
		}
	}
	return true
}

// numbered is the load. A step that fails is repeated on whichever node is Primary then.
type numbered struct {
	sockets  atomic.Pointer[[volumes]string]
	answered [lanes]atomic.Int64
	stops    atomic.Bool
	running  sync.WaitGroup
}

func (l *numbered) aimAt(c *native.Cluster, node int) {
	l.sockets.Store(&[volumes]string{c.Nodes[node].Socket(native.Minor(node, 0)), c.Nodes[node].Socket(native.Minor(node, 1))})
}

func (l *numbered) start() {
	l.stops.Store(false)
	for lane := range int64(lanes) {
		l.running.Go(func() {
			for !l.stops.Load() {
				l.runLane(lane)
				time.Sleep(20 * time.Millisecond) // Nothing tells a client when its server is back.
			}
		})
	}
}

func (l *numbered) stop() {
	l.stops.Store(true)
	l.running.Wait()
}

func (l *numbered) runLane(lane int64) {
	var clients [volumes]*native.Client
	for i, socket := range l.sockets.Load() {
		var err error
		if clients[i], err = native.Dial(socket); err != nil {
			return
		}
		defer clients[i].Close()
	}
	for !l.stops.Load() {
		s := step{lane, l.answered[lane].Load() + 1}
		volume, at := place(lane, s.cell())
		command := uint16(native.Write)
		if s.isDiscard() {
			command = native.Trim
		}
		if clients[volume].Do(command, 0, at, s.data()) != nil {
			return
		}
		l.answered[lane].Store(s.n)
	}
}

func (l *numbered) progress() (all [lanes]int64) {
	for lane := range all {
		all[lane] = l.answered[lane].Load()
	}
	return all
}
