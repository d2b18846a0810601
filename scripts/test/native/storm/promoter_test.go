package storm

import (
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/urbd/urbd/scripts/test/native"
)

// The load writes to one stripe in each extent of the disk, so that it moves the activity
// log all the time, and yet needs little memory. Each stripe belongs to one worker of a service.
const (
	workers          = 4
	stripeBlocks     = 32
	blocksPerStripe  = 1024 // from the start of one stripe to that of the next: an extent
	stripes          = (clusterDiskMB - 16) << 20 / (blocksPerStripe * blockSize)
	recentWrites     = 200 // A new service reads so many of the last writes first.
	promoterInterval = 30 * time.Millisecond
)

// promote does on one node what drbd-reactor's promoter does: it starts the service whenever the
// node's own events say may_promote. It knows nothing of the other nodes. It returns when the
// cluster ends.
func (m *member) promote(r *rand.Rand) {
	c := m.cluster
	for ; !c.ended.Load(); time.Sleep(promoterInterval) {
		if !m.wantsService() {
			continue
		}
		if c.preferred.Load() != m {
			time.Sleep(between(r, 200, 600)) // The preferred node gets a head start.
			if !m.wantsService() {
				continue
			}
		}
		m.startService(r)
		time.Sleep(between(r, 100, 400))
	}
}

// wantsService is also true on a Primary without a service, as after a restart of its daemon.
func (m *member) wantsService() bool {
	s := m.status()
	return s.Role == "Primary" || s.MayPromote == "yes" && m.cluster.closed.Load() == 0
}

// startService runs the service until it ends, and leaves the node Secondary if it can.
func (m *member) startService(r *rand.Rand) {
	c := m.cluster
	m.promoting.Store(true) // A migration first changes the host, and then waits for this flag.
	defer m.promoting.Store(false)
	if c.migrating.Load() && c.host.Load() != m {
		return
	}
	m.endedWell.Store(false)
	defer func() {
		staysPrimary := c.migrating.Load() && m.endedWell.Load()
		if m.status().Role == "Primary" && !c.ended.Load() && !staysPrimary {
			m.try("urbdsetup", "secondary", native.Resource)
		}
	}()
	if c.closed.Load() > 0 || !c.setup.autoPromote && !m.try("urbdsetup", "primary", native.Resource) {
		return
	}
	volume, err := m.open()
	if err != nil {
		c.note("%s: open: %v", m.name, err)
		return
	}
	a := &application{service: c.ledger.open(m), volume: volume, grace: between(r, 0, 1500)}
	c.note("%v starts", a.service)
	m.application.Store(a)
	var all sync.WaitGroup
	recent := c.ledger.lastAnswered(recentWrites)
	for worker := range workers {
		own := rand.New(rand.NewPCG(r.Uint64(), 0))
		all.Go(func() { a.work(worker, own, recent) })
	}
	all.Wait()
	a.flush()
	m.endedWell.Store(!a.failed.Load())
	_ = volume.Close() // The connection may have ended before.
	m.application.Store(nil)
	c.note("%v has ended", a.service)
}

// open connects to the volume. After a forced demotion the daemon refuses that until it has seen the
// last close, which a hanging disk can delay. The storm fails if the refusal outlasts every fault.
func (m *member) open() (*native.Client, error) {
	const pause, attempts = 100 * time.Millisecond, 150
	for attempt := 1; ; attempt++ {
		volume, err := native.Dial(m.Socket(minor))
		if err == nil || !strings.Contains(err.Error(), "demoted by force") || m.status().MayPromote != "yes" {
			return volume, err
		}
		if attempt == attempts {
			m.cluster.fail("%s says may_promote, and has refused every open for %v: %v", m.name, attempts*pause, err)
			return nil, err
		}
		time.Sleep(pause)
	}
}

// application is the load of a running service.
type application struct {
	*service
	volume   *native.Client
	grace    time.Duration // how long it goes on trying after its first I/O error
	stopping atomic.Bool
	failed   atomic.Bool
	busy     atomic.Int64 // workers that have a request under way
	slowest  atomic.Int64 // The longest time that a request has taken since this was last cleared.
}

// stop ends the service. Requests that still wait after a second are abandoned, as when a service
// is killed.
func (a *application) stop() {
	if !a.stopping.Swap(true) {
		time.AfterFunc(time.Second, func() { _ = a.volume.Close() }) // It may be closed already.
	}
}

// work is one worker of the service. It first reads what the services before it wrote last, which
// is what a bad fail-over loses. It begins with a write half of the time, so that a second writer
// does not give itself away by reads alone.
func (a *application) work(worker int, r *rand.Rand, recent []*write) {
	c := a.node.cluster
	data := make([]byte, stripeBlocks*blockSize)
	if r.IntN(2) == 0 {
		a.unlessQuiet(func() { a.request(worker, r, data) })
	}
	for _, w := range recent {
		if w.block/blocksPerStripe%workers == worker && !a.failed.Load() {
			a.unlessQuiet(func() { a.read(w.block, data[:w.count*blockSize]) })
		}
	}
	for !a.stopping.Load() && !c.ended.Load() {
		a.unlessQuiet(func() { a.request(worker, r, data) })
		time.Sleep(between(r, 1, 30)) // The daemons need the processors more.
	}
}

// unlessQuiet does nothing while the storm compares the disks.
func (a *application) unlessQuiet(do func()) {
	a.busy.Add(1)
	defer a.busy.Add(-1)
	if !a.node.cluster.quiet.Load() {
		do()
	}
}

func (a *application) request(worker int, r *rand.Rand, data []byte) {
	count := oneOf(r, 1, 1, 1, 1, 2, 4, 16)
	stripe := r.IntN(stripes/workers)*workers + worker
	block := stripe*blocksPerStripe + r.IntN(stripeBlocks-count+1)
	data = data[:count*blockSize]
	a.node.cluster.plot.Visit(a.volume)
	switch chance := r.IntN(100); {
	case chance < 10:
		a.flush()
	case chance < 40:
		a.read(block, data)
	default:
		// A lost write must be seen before it is overwritten.
		if !a.node.cluster.ledger.writtenByOthers(a.service, block, count) || a.read(block, data) {
			a.write(block, data, chance < 50)
		}
	}
}

func (a *application) read(block int, data []byte) (ok bool) {
	asked := time.Now()
	if !a.do(native.Read, 0, block, data) {
		return false
	}
	a.node.cluster.ledger.judge(miss{reader: a.service, asked: asked, block: block}, data)
	return true
}

func (a *application) write(block int, data []byte, fua bool) {
	c := a.node.cluster
	var flags uint16
	if fua {
		flags = native.FUA
	}
	w := c.ledger.ask(a.service, block, data)
	if !a.do(native.Write, flags, block, data) {
		c.ledger.fail(w)
		return
	}
	c.ledger.answer(w, fua, c.copiesOf(w))
	c.count(answeredWrites)
}

func (a *application) flush() {
	succeeded := a.node.cluster.ledger.flush(a.service)
	if a.do(native.Flush, 0, 0, nil) {
		succeeded()
	}
}

// do sends one request, and tells whether it succeeded.
func (a *application) do(command, flags uint16, block int, data []byte) bool {
	asked := time.Now()
	err := a.volume.Do(command, flags, int64(block)*blockSize, data)
	for took := int64(time.Since(asked)); took > a.slowest.Load(); {
		took = a.slowest.Swap(took) // Another worker may have stored a longer time meanwhile.
	}
	if err == nil {
		return true
	}
	if !a.failed.Swap(true) {
		a.node.cluster.note("%v: first error, of NBD command %d: %v", a.service, command, err)
		time.AfterFunc(a.grace, a.stop)
	}
	if errno := syscall.Errno(0); !errors.As(err, &errno) {
		a.stop() // The connection has ended.
	}
	return false
}

// copiesOf finds the lower disks that hold a write. It does not ask the daemons.
func (c *cluster) copiesOf(w *write) (copies []*member) {
	var id [8]byte
	for _, m := range c.machines {
		if _, err := m.store.ReadAt(id[:], int64(w.block)*blockSize); err == nil && binary.LittleEndian.Uint64(id[:]) == w.id {
			copies = append(copies, m)
		}
	}
	return copies
}
