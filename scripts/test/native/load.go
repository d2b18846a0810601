package native

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/urbd/urbd/scripts/lab"
)

const (
	workers   = 16
	mostAtOne = 16 // blocks of a request

	answerWithin = time.Minute // when nothing is broken any more

	sprint = 500                   // requests after Start and after Await that follow each other without a pause
	beat   = 40 * time.Millisecond // After those, each worker makes a request at each beat.
)

// Load is a client that knows what it wrote. It writes, with FUA and without, zeroes,
// flushes, reads, and checks what it reads.
//
// At full speed it would take all cores for as long as a test waits. So it sprints only after Start and Await. A test
// calls Await just before a fault that has to meet requests under way.
type Load struct {
	*model
	Span  int64 // If it is not 0, the load uses only so many bytes at the start of the volume.
	Guest Guest // It may be nil.

	Tireless bool // The sprint never ends.

	Done   atomic.Int64 // requests that were acknowledged
	Failed atomic.Int64 // requests that got an I/O error
	HungUp atomic.Int64 // requests whose connection ended before their answer
	Tried  atomic.Int64 // blocks that were to be written, 4 KiB each

	sprintEnd atomic.Int64 // a value of Done

	last    atomic.Pointer[string] // of those that failed
	clients []*Client
	mu      sync.Mutex
	bad     error // what a read found
	lost    []reserved
	stop    chan struct{}
	all     sync.WaitGroup
}

// A Guest has some blocks of the volume to itself. The load leaves them alone, and lends its connection in place of such a
// request.
type Guest interface {
	Owns(block int) bool
	Visit(*Client)
}

func (l *Load) isGuests(at, n int) bool {
	for i := at; i < at+n && l.Guest != nil; i++ {
		if l.Guest.Owns(i) {
			return true
		}
	}
	return false
}

// reserved are the blocks of a request that was in flight when its node died. A peer may still carry it out, even after
// a later write to those blocks. A real cluster fences a node before others write to its blocks.
type reserved struct{ at, n int }

// Start runs requests to a volume of n, which is Primary, until Halt or until the
// connection ends; beside those to another Primary, if it is called again before.
func (l *Load) Start(n *Node, minor int, seed uint64) {
	n.t.Helper()
	c, err := Dial(n.Socket(minor))
	if err != nil {
		n.t.Fatalf("%s: connect to the volume: %v", n.Name, err)
	}
	if len(l.clients) == 0 {
		size := cmp.Or(l.Span, c.Size)
		if l.model == nil {
			l.model = newModel(size)
		}
		l.grow(size)
		l.stop = make(chan struct{})
	}
	l.clients = append(l.clients, c)
	l.sprintEnd.Store(l.Done.Load() + sprint)
	for i := range workers {
		r := rand.New(rand.NewPCG(seed, uint64(i)))
		l.all.Go(func() {
			data := make([]byte, mostAtOne*blockSize)
			for !l.stopped() {
				if !l.request(c, r, data) {
					return
				}
				l.rest()
			}
		})
	}
}

// rest waits for the next beat, unless the load sprints. All workers have the same beat, so their requests still meet.
func (l *Load) rest() {
	if !l.Tireless && l.Done.Load() >= l.sprintEnd.Load() {
		time.Sleep(time.Until(time.Now().Truncate(beat).Add(beat)))
	}
}

func (l *Load) stopped() bool {
	select {
	case <-l.stop:
		return true
	default:
		return false
	}
}

// Running tells whether Halt is due.
func (l *Load) Running() bool { return len(l.clients) > 0 }

// Await begins a sprint, and waits until some of its requests were acknowledged.
func (l *Load) Await(t lab.TB) {
	t.Helper()
	from := l.Done.Load()
	l.sprintEnd.Store(from + sprint)
	lab.Eventually(t, timeout, "load", func() error {
		if now := l.Done.Load(); now < from+50 {
			return fmt.Errorf("%d requests, then %d", from, now)
		}
		return nil
	})
}

// AwaitHeld waits until a request of each worker waits in the node, whose I/O is suspended. Only then
// have the workers counted all answers that were on their way when it was suspended.
func (l *Load) AwaitHeld(n *Node) {
	n.t.Helper()
	lab.Eventually(n.t, timeout, "all workers wait", func() error {
		if held := n.Figures(0).Requests; held != workers {
			return fmt.Errorf("%d of %d do", held, workers)
		}
		return nil
	})
}

// End is Halt for a load that must have had no error at all.
func (l *Load) End(t lab.TB) {
	t.Helper()
	if err := l.Halt(); err != nil {
		t.Fatalf("%v", err)
	}
	if n := l.Failed.Load(); n > 0 {
		t.Fatalf("%d requests got I/O errors, the last at %s", n, l.LastFailure())
	}
}

// LastFailure says when a request failed last, and which. One has.
func (l *Load) LastFailure() string { return *l.last.Load() }

// Halt ends the load when what is under way is answered, and returns what was wrong with
// what it read. That a request gets no answer is an error, too.
func (l *Load) Halt() error {
	close(l.stop)
	mute := time.AfterFunc(lab.Scale(answerWithin), func() {
		l.wrong(fmt.Errorf("requests had no answer for %v", lab.Scale(answerWithin)))
		l.hangUp() // this ends them
	})
	l.all.Wait()
	mute.Stop()
	l.hangUp()
	l.clients = nil
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, x := range l.lost {
		l.release(x.at, x.n)
	}
	l.lost = nil
	return l.bad
}

func (l *Load) hangUp() {
	for _, c := range l.clients {
		_ = c.Close() // it may have ended before
	}
}

// request does one request; goesOn is false when the connection has ended.
func (l *Load) request(c *Client, r *rand.Rand, data []byte) (goesOn bool) {
	chance := r.IntN(100)
	if chance < 3 {
		covered := l.flushing()
		err := c.Do(Flush, 0, 0, nil)
		l.flushed(covered, err == nil)
		return l.count(c, Flush, err)
	}
	n := 1 + r.IntN(mostAtOne)
	if r.IntN(2) == 0 {
		n = 1
	}
	at := r.IntN(len(l.blocks) - n)
	if l.isGuests(at, n) {
		l.Guest.Visit(c)
		return true
	}
	if !l.take(at, n) {
		return true
	}
	defer func() {
		if goesOn {
			l.release(at, n)
			return
		}
		l.mu.Lock()
		l.lost = append(l.lost, reserved{at, n})
		l.mu.Unlock()
	}()
	data = data[:n*blockSize]
	var command, flags uint16 = Write, 0
	switch {
	case chance < 20:
		return l.read(c, at, data)
	case chance < 30:
		flags = FUA
	case chance < 33:
		command = Zeroes
	}
	l.Tried.Add(int64(n))
	id := l.write(at, n, command == Zeroes)
	if command == Write {
		fill(data, at, id)
	}
	err := c.Do(command, flags, int64(at)*blockSize, data)
	if err == nil {
		l.written(at, n, flags == FUA)
	}
	return l.count(c, command, err)
}

// read reads blocks and checks them.
func (l *Load) read(c *Client, at int, data []byte) bool {
	err := c.Do(Read, 0, int64(at)*blockSize, data)
	for i := 0; err == nil && i < len(data)/blockSize; i++ {
		if _, wrong := l.check(at+i, data[i*blockSize:][:blockSize]); wrong != nil {
			l.wrong(fmt.Errorf("read under load: %w", wrong))
			return false
		}
	}
	return l.count(c, Read, err)
}

func (l *Load) wrong(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.bad = errors.Join(l.bad, err)
}

// count tells whether the connection still stands.
func (l *Load) count(c *Client, command uint16, err error) bool {
	var errno syscall.Errno
	switch {
	case err == nil:
		l.Done.Add(1)
	case errors.As(err, &errno):
		l.Failed.Add(1)
		last := fmt.Sprintf("%s: command %d to %v: %v", time.Now().Format("15:04:05.000"), command, c.conn.RemoteAddr(), err)
		l.last.Store(&last)
	default:
		l.HungUp.Add(1)
		return false
	}
	return true
}

// Compare ends the test unless the lower disks of all nodes hold the same, and what l was
// told, once they are in sync. l must not run. primary is flushed first; nil if there is none.
func (c *Cluster) Compare(l *Load, primary *Node, minor int) {
	c.t.Helper()
	if primary != nil {
		client, err := Dial(primary.Socket(minor))
		if err == nil {
			err = errors.Join(client.Do(Flush, 0, 0, nil), client.Close())
		}
		if err != nil {
			c.t.Fatalf("%s: flush: %v", primary.Name, err)
		}
	}
	volume := minor % 10
	withDisk := c.WithDisk()
	for _, n := range withDisk { // a peer may have been lost meanwhile, which events tell later
		lab.Eventually(c.t, timeout, n.Name+": equal disks", func() error {
			if f := n.Figures(volume); f.Replication != "Established" || f.PeerDisk != "UpToDate" || f.OutOfSync != 0 {
				return fmt.Errorf("%+v", f)
			}
			return nil
		})
	}
	first := withDisk[0].Disk(volume)
	for _, n := range withDisk[1:] {
		lab.SameData(c.t, first, n.Disk(volume), int64(len(l.blocks))*blockSize)
	}
	if err := l.Holds(first); err != nil {
		c.t.Fatalf("the disks are equal, and not what was acknowledged: %v", err)
	}
}

// Holds compares the data of a disk with the model. The next disk has to have the same versions of all blocks.
func (l *Load) Holds(d *lab.Disk) error {
	f, err := d.Store()
	if err != nil {
		return err
	}
	defer f.Close()
	data := make([]byte, blockSize)
	for i := range l.blocks {
		if l.isGuests(i, 1) {
			continue
		}
		if _, err := f.ReadAt(data, int64(i)*blockSize); err != nil {
			return err
		}
		if err := l.settle(i, data); err != nil {
			return err
		}
	}
	return nil
}
