package slow

import (
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"time"
)

// A row is a load.
type row struct {
	name, title string
	op          func(*player) error
	bytes       int64 // If it is not 0, an op moves so many, and the rate is in MB/s.
	depth       int   // How many ops are under way at once; 0 is 1.
	beside      int   // How many others write meanwhile, and never flush.
	cluster     bool  // It has three nodes, not two.
	protocolA   bool
	flushes     bool
	outside     bool // It writes outside the activity log.
	counted     bool // Its sequential waits are counted, too.
	slowdown    int  // The least, because the lab cannot carry the full rate of a stream.
	ops         int  // If it is not 0, so many ops are measured however long they take.

	// run takes the place of op. It calls measured around what counts, which returns the number of ops.
	run    func(p *player, measured func(func() (ops float64, err error)) error) error
	timed  bool // The table has the time of an op, and not the rate.
	scales bool // It is measured at two sizes, and not on the profiles.
}

var rows = []row{
	{name: "read", title: "4 KiB read", op: (*player).read},
	{name: "write", title: "4 KiB write", op: (*player).write, counted: true},
	{name: "commit", title: "write and flush", op: (*player).commit, flushes: true, counted: true},
	{name: "commit-beside-1", title: "write and flush, beside a writer", op: (*player).commit, flushes: true, beside: 1, counted: true},
	{name: "commit-beside-12", title: "write and flush, beside 12 writers", op: (*player).commit, flushes: true, beside: 12, counted: true},
	{name: "fsync", title: "ext4's fsync: write, write, flush, FUA", op: (*player).fsync, flushes: true, counted: true},
	{name: "protocol-a", title: "4 KiB write under protocol A", op: (*player).write, protocolA: true},
	{name: "miss", title: "write that misses the activity log", op: (*player).miss, outside: true, counted: true},
	{name: "miss-cluster", title: "the same with three nodes", op: (*player).miss, outside: true, cluster: true, counted: true},
	{name: "scatter", title: "32 random writes at once, outside the log", op: (*player).miss, outside: true, depth: 32},
	{name: "idle", title: "write to an idle region, outside the log", op: (*player).wake, outside: true, ops: idleOps},
	{name: "stream", title: "sequential stream", op: (*player).stream, outside: true, bytes: streamBytes, depth: 4, slowdown: 10, ops: streamOps},
	{name: "pgbench", title: "`pgbench` on ext4, 4 clients", run: (*player).pgbench},
	{name: "discard", title: "discard of 1 TiB, as by `mkfs` or `fstrim`", run: (*player).discard, timed: true},
	{name: "mkfs", title: "`mkfs.ext4`", run: (*player).mkfs, timed: true, scales: true},
	{name: "files", title: "mount, copy files, mount again, compare them", run: (*player).copyFiles, timed: true, scales: true},
	{name: "fstrim", title: "`fstrim`", run: (*player).fstrim, timed: true, scales: true},
}

// The rows keep to parts of the volume, which are given in extents of the activity log.
const (
	extentBytes = 4 << 20
	blockBytes  = 4 << 10
	streamBytes = 1 << 20
	streamOps   = 96 // They cross so many extents that the log is written several times.
	idleOps     = 24 // The columns that share a volume have a region for each.

	firstHot     = 128 // What comes before is pgbench's.
	hotExtents   = 4   // They are in the log.
	firstCold    = 256
	coldExtents  = 8191 // A prime, so that any stride visits all of them.
	coldStride   = 1999
	firstStream  = 8704
	firstIdle    = 12288
	totalExtents = 16384

	regionExtents = 64 // The checksums of so many are opened together.
)

// player puts loads on one subject.
type player struct {
	*Subject
	run      *run
	data     []byte // Random bytes to write.
	room     []byte // Where reads go.
	scale    int    // That of the column which is being measured.
	blocks   atomic.Int64
	misses   atomic.Int64
	streamed atomic.Int64
	woken    atomic.Int64
	lastEnd  time.Time // When the last op ended.
	ownRate  float64   // If it is not 0, the program behind the row has measured its ops a second by itself.
}

// hotBlock returns another block each time, so that no two writes overlap.
func (p *player) hotBlock() int64 {
	const oddStride = 1237
	return firstHot*extentBytes + p.blocks.Add(oddStride)*blockBytes%(hotExtents*extentBytes)
}

func (p *player) read() error { return p.Volume.Read(p.hotBlock(), p.room) }

func (p *player) write() error { return p.Volume.Write(p.hotBlock(), p.data[:blockBytes], false) }

func (p *player) commit() error { return errors.Join(p.write(), p.Volume.Flush()) }

// fsync is what ext4 does: it writes the data and then the journal, flushes, and writes the commit block with FUA.
func (p *player) fsync() error {
	return errors.Join(p.write(), p.commit(), p.Volume.Write(p.hotBlock(), p.data[:blockBytes], true))
}

// miss writes to the extent that was least recently written, so that the write misses the activity log.
func (p *player) miss() error {
	extent := firstCold + p.misses.Add(coldStride)%coldExtents
	return p.Volume.Write(extent*extentBytes+rand.Int64N(extentBytes/blockBytes)*blockBytes, p.data[:blockBytes], false)
}

// wake writes to a region that has never been written to, so that its checksums are neither open nor in memory.
func (p *player) wake() error {
	return p.Volume.Write((firstIdle+p.woken.Add(1)*regionExtents)*extentBytes, p.data[:blockBytes], false)
}

func (p *player) stream() error {
	at := (p.streamed.Add(streamBytes) - streamBytes) % ((firstIdle - firstStream) * extentBytes)
	return p.Volume.Write(firstStream*extentBytes+at, p.data, false)
}

// discard asks for ever larger pieces until its time is over, because reading a whole volume back would take hours.
// It takes longer than the other rows, because a TiB is extrapolated from it, and the first pieces are not typical.
func (p *player) discard(measured func(func() (float64, error)) error) error {
	return measured(func() (float64, error) {
		at, goOn := int64(0), p.run.timer(10*p.run.Time)
		for length := 16 << 20; goOn() && at+int64(length) <= totalExtents*extentBytes; length = min(2*length, 1<<30) {
			if err := p.Volume.Discard(at, length); err != nil {
				return 0, err
			}
			at += int64(length)
		}
		return float64(at) / (1 << 40), nil
	})
}
