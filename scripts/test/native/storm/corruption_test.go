package storm

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/urbd/urbd/replication/checksum"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// This file corrupts blocks at any moment of a round, and watches where the corruption spreads. The blocks that it may
// corrupt are called the plot. They lie in extents that the load writes, but the load leaves them alone. They are
// written only between rounds, so their right data are always known.

const (
	plotExtents = 3
	plotStart   = 769 // In each of those extents. No disk is sampled there for a file system's superblock.
	plotWidth   = 24
	probeBlock  = plotStart + plotWidth // It is never corrupted. A write to it shows which disks are in reach.

	corruptionEvery = 100 * time.Millisecond // At this interval the disks are checked, a block is read, and one may be corrupted.
	// questionTimeout is how long a daemon waits for another copy. After that the other disk counts as silent.
	questionTimeout = 2 * time.Second
)

// plot has the blocks that may be corrupted in a pair or a cluster.
type plot struct {
	t             lab.TB
	isSynchronous bool // The protocol is C.
	blocks        []*plotBlock
	stop          func() // It ends the corrupting of blocks in this round.

	reading  sync.Mutex // One application at a time reads the plot.
	lastRead time.Time

	mu           sync.Mutex
	r            *rand.Rand
	disks        []*native.Node // It is nil unless blocks are being corrupted.
	begun        time.Time
	hasCrashed   map[*native.Node]bool // In this round the node's disk has lost its trusted checksums.
	crashedApart map[*native.Node]bool // It did so while the disks were not in sync.
	hasLostCache bool                  // A disk has lost its cache while a Primary lived on.
}

type plotBlock struct {
	at         int64
	want       []byte
	isStored   bool        // When the round began, one of any two disks had stored the checksum of want. A third may be out of reach.
	isPartial  bool        // Its last write was of one sector.
	corruption *corruption // A block is corrupted at most once in a round.
}

func newPlot(t lab.TB, seed uint64, isSynchronous bool) *plot {
	p := &plot{t: t, r: rand.New(rand.NewPCG(seed, 106)), isSynchronous: isSynchronous, stop: func() {}}
	for i := range plotExtents * plotWidth {
		p.blocks = append(p.blocks, &plotBlock{at: int64(i/plotWidth*blocksPerStripe+plotStart+i%plotWidth) * blockSize})
	}
	return p
}

// Owns implements native.Guest.
func (p *plot) Owns(block int) bool {
	return block/blocksPerStripe < plotExtents && block%blocksPerStripe >= plotStart && block%blocksPerStripe <= probeBlock
}

// writer writes to a volume with FUA, and then flushes it.
type writer func(at int64, data []byte) error

func (p *plot) random(bytes int) []byte {
	data := make([]byte, bytes)
	for i := range data {
		data[i] = byte(p.r.Uint32())
	}
	return data
}

// fill writes all blocks, and has all disks but one store their checksums, as they do before an upgrade.
func (p *plot) fill(disks []*native.Node, write writer) error {
	for row := range slices.Chunk(p.blocks, plotWidth) {
		data := p.random(plotWidth * blockSize)
		for i, b := range row {
			b.want = data[i*blockSize:][:blockSize]
		}
		if err := write(row[0].at, data); err != nil {
			return err
		}
	}
	if err := p.awaitWritten(disks); err != nil {
		return err
	}
	spared := oneOf(p.r, disks...)
	for _, n := range disks {
		if n == spared {
			continue
		}
		if _, err := n.TryUpgrade(); err != nil {
			return err
		}
	}
	return nil
}

// awaitWritten waits until all disks have the right data. Under protocol A an answer does not say so.
func (p *plot) awaitWritten(disks []*native.Node) (err error) {
	until(lab.Scale(stuckAfter), func() bool {
		err = nil
		for _, b := range p.blocks {
			if wrong := b.wrongOn(disks); len(wrong) > 0 {
				err = fmt.Errorf("%s lacks the answered write at offset %d", wrong[0].Name, b.at)
			}
		}
		return err == nil
	})
	return err
}

func (b *plotBlock) wrongOn(disks []*native.Node) []*native.Node {
	return slices.DeleteFunc(slices.Clone(disks), func(n *native.Node) bool { return bytes.Equal(n.BlockOnDisk(0, b.at), b.want) })
}

// begin corrupts blocks until the round is checked. The disks must be in sync. It first writes every fourth block,
// whole or in part.
func (p *plot) begin(disks []*native.Node, write writer) error {
	if p.blocks[0].want == nil {
		if err := p.fill(disks, write); err != nil {
			return err
		}
	}
	for i, b := range p.blocks {
		without := slices.DeleteFunc(slices.Clone(disks), func(n *native.Node) bool { return p.storedSum(n, b.at) == checksum.Of(b.want) })
		b.isStored = len(without) <= 1
		if i%4 == 0 {
			b.isStored, b.isPartial = false, p.r.IntN(2) == 0
		}
	}
	for row := range slices.Chunk(p.blocks, 4) { // The flushes also make the stored checksums durable.
		b, data := row[0], p.random(blockSize)
		if b.isPartial {
			data = data[:512]
		}
		copy(b.want, data)
		if err := write(b.at, data); err != nil {
			return err
		}
	}
	if err := p.awaitWritten(disks); err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.disks, p.begun, p.hasLostCache = disks, time.Now(), false
	p.hasCrashed, p.crashedApart = map[*native.Node]bool{}, map[*native.Node]bool{}
	stop, ended := make(chan struct{}), make(chan struct{})
	p.stop = sync.OnceFunc(func() {
		close(stop)
		<-ended
	})
	p.t.Cleanup(p.stop)
	go p.decay(stop, ended)
	return nil
}

// storedSum returns the entry of a block in the page of checksums that a disk has stored. It does not ask the daemon.
func (p *plot) storedSum(n *native.Node, at int64) checksum.Sum {
	store, err := n.Disk(0).Store()
	if err != nil {
		p.t.Fatalf("%s: %v", n.Name, err)
	}
	defer store.Close()
	size, sizeErr := store.Seek(0, io.SeekEnd)
	meta, err := mdfile.Open(mdfile.Location{Device: store, Placement: md.Internal, Capacity: uint64(size)})
	if err := errors.Join(sizeErr, err); err != nil {
		p.t.Fatalf("%s: read the meta data: %v", n.Name, err)
	}
	area, _ := mdfile.ChecksumsArea(md.V09, meta.Layout, mdfile.Needs{})
	page := n.BlockOnDisk(0, int64(area.Start)+(1+at/checksum.PageBytes)*blockSize) // The plot lies in the first region.
	return checksum.At(page, int(at%checksum.PageBytes/blockSize))
}

func (p *plot) decay(stop, ended chan struct{}) {
	defer close(ended)
	for {
		select {
		case <-stop:
			return
		case <-time.After(corruptionEvery):
		}
		p.mu.Lock()
		p.watch()
		if p.r.IntN(4) == 0 {
			p.plant(oneOf(p.r, p.disks...))
		}
		p.mu.Unlock()
	}
}

// plant may corrupt a block of a disk. It bypasses the disk's cache, so it flushes nothing, and no fault delays it.
func (p *plot) plant(n *native.Node) {
	b := oneOf(p.r, p.blocks...)
	if b.corruption != nil {
		return
	}
	x := &corruption{on: n, data: make([]byte, blockSize), isRead: p.r.IntN(2) == 0, beside: map[string]bool{}}
	if p.r.IntN(3) > 0 {
		copy(x.data, b.want)
		x.data[p.r.IntN(blockSize)] ^= 1
	}
	if b.isPartial && !b.isStored {
		x.beside["a write of one sector"] = true
	}
	b.corruption = x
	x.note("it is corrupted on %s (to zeroes: %v, checksum stored: %v)", n.Name, bytes.Equal(x.data, zeroes), b.isStored)
	n.ExpectMismatches(b.at, blockSize)
	store, err := os.OpenFile(n.Disk(0).Fault().Store(), os.O_WRONLY, 0)
	if err == nil {
		_, err = store.WriteAt(x.data, b.at)
		err = errors.Join(err, store.Close())
	}
	if err != nil {
		p.t.Errorf("%s: write to the lower disk: %v", n.Name, err)
	}
}

// watch notes corruption that has spread to another disk.
func (p *plot) watch() {
	for _, b := range p.blocks {
		for _, n := range p.disks {
			if x := b.corruption; x != nil && n != x.on && !slices.Contains(x.copiedTo, n) && bytes.Equal(n.BlockOnDisk(0, b.at), x.data) {
				x.copiedTo = append(x.copiedTo, n)
				x.escape(copied, p.excuseFor(b), "to "+n.Name)
				n.ExpectMismatches(b.at, blockSize)
			}
		}
	}
}

// trouble is what is about to happen to some nodes.
type trouble struct {
	name       string
	nodes      []*native.Node
	losesSums  bool // Their disks are left with only the checksums that they have stored.
	isApart    bool // The disks are not in sync.
	losesCache bool // Their disks lose their caches, and a Primary lives on.
}

// meet corrupts some more blocks just before a fault, and notes that fault for all corrupt blocks.
func (p *plot) meet(t trouble) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.disks == nil {
		return
	}
	p.watch()
	if t.losesSums && !t.isApart {
		p.hasLostCache = false
		clear(p.crashedApart)
	}
	for _, n := range t.nodes {
		if slices.Contains(p.disks, n) {
			p.plant(n)
			p.plant(n)
			p.hasCrashed[n] = p.hasCrashed[n] || t.losesSums
			p.crashedApart[n] = p.crashedApart[n] || t.losesSums && t.isApart
			p.hasLostCache = p.hasLostCache || t.losesCache
		}
	}
	for _, b := range p.blocks {
		if x := b.corruption; x != nil && bytes.Equal(x.on.BlockOnDisk(0, b.at), x.data) {
			x.beside[t.name] = true
			x.note("%s, on %s (disks apart: %v)", t.name, t.nodes[0].Name, t.isApart)
		}
	}
}

// Visit implements native.Guest. Now and then it reads a corrupt block. Half of those blocks are left to the resyncs.
func (p *plot) Visit(volume *native.Client) {
	if !p.reading.TryLock() {
		return
	}
	defer p.reading.Unlock()
	if time.Since(p.lastRead) < corruptionEvery {
		return
	}
	p.lastRead = time.Now()
	p.mu.Lock()
	corrupt := slices.DeleteFunc(slices.Clone(p.blocks), func(b *plotBlock) bool { return b.corruption == nil || !b.corruption.isRead })
	if len(corrupt) == 0 || p.disks == nil {
		p.mu.Unlock()
		return
	}
	b := oneOf(p.r, corrupt...)
	p.mu.Unlock()
	p.read(volume, b)
}

// read checks what an application gets for a corrupt block. The caller holds p.reading.
func (p *plot) read(volume *native.Client, b *plotBlock) {
	wasInReach := p.reachesGoodCopy(volume, b)
	got, asked := make([]byte, blockSize), time.Now()
	if err := volume.Do(native.Read, 0, b.at, got); err != nil || bytes.Equal(got, b.want) {
		return // The load checks errors.
	}
	isInReach := wasInReach && time.Since(asked) < questionTimeout && p.reachesGoodCopy(volume, b)
	p.mu.Lock()
	defer p.mu.Unlock()
	excuse := p.excuseFor(b)
	if !bytes.Equal(got, b.corruption.data) {
		excuse = noExcuse
	} else if excuse == noExcuse && !isInReach && p.hasCrashed[b.corruption.on] {
		excuse = servedAlone
	}
	b.corruption.escape(served, excuse, fmt.Sprintf("by a read at %s (a good copy in reach: %v)", clock(asked), isInReach))
}

// reachesGoodCopy reports whether a write gets to a disk that has the right data of a block.
func (p *plot) reachesGoodCopy(volume *native.Client, b *plotBlock) bool {
	probe := make([]byte, blockSize)
	stamp(probe, uint64(time.Now().UnixNano()), probeBlock)
	return volume.Do(native.Write, 0, probeBlock*blockSize, probe) == nil && until(corruptionEvery, func() bool {
		return slices.ContainsFunc(p.disks, func(n *native.Node) bool {
			return bytes.Equal(n.BlockOnDisk(0, probeBlock*blockSize), probe) && bytes.Equal(n.BlockOnDisk(0, b.at), b.want)
		})
	})
}
