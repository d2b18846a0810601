package node

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/node/internal/syncorder"
	"github.com/urbd/urbd/replication"
)

// publisher sends the events of all resources. Changes of state are sent as engines report them
// (events.go). The publisher's own goroutine samples what no engine reports: the progress of resyncs, and
// whether a block device is open. It samples only the resources that are dirty, which means that something
// of them may have changed.
type publisher struct {
	n    *Node
	wake chan struct{}
	jobs chan func() // The method run executes these functions between two samples.
	done chan struct{}
	quit chan struct{}
	once sync.Once

	// mu orders the events, and guards resource.published. It is taken before all other mutexes.
	mu     sync.Mutex
	notify func([]control.Event)

	dirtyMu     sync.Mutex
	dirtyNames  map[string]bool // The resources to sample next.
	dirtyMinors map[uint32]bool // The volumes whose resources are to be sampled next.

	// Only the goroutine of run uses the following fields. The maps are indexed by resource.
	last           map[string]control.Resource // The result of the last sample.
	syncing        map[string]bool             // The progress of a resync or verify is being published.
	ordered        map[string]bool             // resync-after or the limit on resyncs applies.
	encrypted      map[string]bool             // Certificates are reviewed from time to time.
	openCloseCount uint64                      // Node.openCloseCount at the last sample.
}

func (p *publisher) init(n *Node) {
	*p = publisher{n: n, wake: make(chan struct{}, 1), done: make(chan struct{}), quit: make(chan struct{}),
		jobs: make(chan func()), dirtyNames: map[string]bool{}, dirtyMinors: map[uint32]bool{},
		last: map[string]control.Resource{}, syncing: map[string]bool{}, ordered: map[string]bool{}, encrypted: map[string]bool{}}
	go p.run()
}

// changed marks a resource as dirty, so that it is sampled soon. It does not wait.
func (p *publisher) changed(name string) {
	p.dirtyMu.Lock()
	p.dirtyNames[name] = true
	p.dirtyMu.Unlock()
	p.kick()
}

// changedMinor is like changed, for the resource that has a minor.
func (p *publisher) changedMinor(minor uint32) {
	p.dirtyMu.Lock()
	p.dirtyMinors[minor] = true
	p.dirtyMu.Unlock()
	p.kick()
}

// kick starts a sample soon. That covers the dirty resources, and those that were added or removed.
func (p *publisher) kick() {
	select {
	case p.wake <- struct{}{}:
	default:
	}
}

func (p *publisher) stop() {
	p.once.Do(func() { close(p.quit) })
	<-p.done
}

// maxThrottle is the longest pause that is put between two samples in order to save work.
const maxThrottle = 200 * time.Millisecond

// progressInterval is how often the progress of a resync is published.
const progressInterval = time.Second

func (p *publisher) run() {
	defer close(p.done)
	tick := time.NewTimer(0)
	defer tick.Stop()
	ticks := false
	var review <-chan time.Time // It is nil while no connection is encrypted.
	for {
		select {
		case <-p.quit:
			return
		case <-p.wake:
		case job := <-p.jobs:
			job()
		case <-tick.C:
			ticks = false
			for name := range p.syncing {
				p.changed(name)
			}
		case <-review:
			review = nil
			for name := range p.encrypted {
				p.changed(name)
			}
		}
		begin := time.Now()
		p.sample()
		if len(p.syncing) > 0 && !ticks {
			ticks = true
			tick.Reset(progressInterval)
		}
		if len(p.encrypted) > 0 && review == nil {
			review = time.After(reviewInterval)
		}
		p.throttle(time.Since(begin))
	}
}

// throttle pauses after a sample, so that sampling takes at most a quarter of the time. On a busy node the
// next sample would otherwise begin at once. A sample asks the engines, so with many resources it would
// delay their commands.
func (p *publisher) throttle(took time.Duration) {
	select {
	case <-p.quit:
	case <-time.After(min(3*took, maxThrottle)):
	}
}

// sample publishes the statistics of the dirty resources, and whether their devices are open.
func (p *publisher) sample() {
	names := p.takeDirty()
	if len(names) == 0 {
		return
	}
	var there []*resource
	for _, name := range slices.Sorted(maps.Keys(names)) {
		if r := p.n.find(name); r != nil && !r.isUnpublished.Load() {
			there = append(there, r)
		}
		p.forget(name)
	}
	open := p.n.openMinors(there)
	now := make([]*control.Resource, len(there))
	var wg sync.WaitGroup
	for i, r := range there { // Ask all at once, because each has to wait for its engine.
		wg.Go(func() { now[i] = r.refresh(open) })
	}
	wg.Wait()
	for _, r := range now {
		if r != nil {
			p.remember(r)
		}
	}
	if len(p.ordered) > 0 || len(p.syncing) > 0 && p.n.syncOrder.Limit() > 0 {
		p.n.syncOrder.Update(slices.Collect(maps.Values(p.last)))
	}
}

// takeDirty returns the names of the resources to sample, and clears the marks. It adds the resources that
// are new or gone, and those whose block devices may have been opened or closed.
func (p *publisher) takeDirty() (names map[string]bool) {
	p.dirtyMu.Lock()
	names, minors := p.dirtyNames, p.dirtyMinors
	p.dirtyNames, p.dirtyMinors = map[string]bool{}, map[uint32]bool{}
	p.dirtyMu.Unlock()
	for minor := range minors {
		if r, _ := p.n.findMinor(minor); r != nil {
			names[r.name()] = true
		}
	}
	opened := p.n.openCloseCount()
	p.n.mu.Lock()
	defer p.n.mu.Unlock()
	for name, r := range p.n.resources {
		if _, known := p.last[name]; !known || opened != p.openCloseCount && r.hasDevice() {
			names[name] = true
		}
	}
	p.openCloseCount = opened
	for name := range p.last {
		if p.n.resources[name] == nil {
			names[name] = true
		}
	}
	return names
}

func (p *publisher) forget(name string) {
	delete(p.last, name)
	delete(p.syncing, name)
	delete(p.ordered, name)
	delete(p.encrypted, name)
}

func (p *publisher) remember(r *control.Resource) {
	p.last[r.Name] = *r
	if r.IsSyncing() {
		p.syncing[r.Name] = true
	}
	if syncorder.Concerns(r) {
		p.ordered[r.Name] = true
	}
	if slices.ContainsFunc(r.Connections, func(c control.Connection) bool { return c.Net.TLS }) {
		p.encrypted[r.Name] = true
	}
}

// send publishes a batch of events about one resource, after the changes of state that led to it.
func (p *publisher) send(events []control.Event) {
	r := p.n.find(events[0].ID.ResourceName)
	p.mu.Lock()
	defer p.mu.Unlock()
	if r != nil {
		r.publishLocked()
	}
	p.emit(events)
}

// emit hands a batch of events, which stay together, to the subscriber; p.mu is held.
func (p *publisher) emit(events []control.Event) {
	if p.notify != nil {
		p.notify(events)
	}
}

// Subscribe implements control.Backend.
func (n *Node) Subscribe(notify func([]control.Event)) {
	n.publisher.mu.Lock()
	n.publisher.notify = notify
	n.publisher.mu.Unlock()
}

// Published publishes the waiting changes of a resource, or of all if name is "". It returns the state to
// which later events refer. It calls between after all events up to that state have been sent, and before
// any later one.
func (n *Node) Published(name string, between func()) (tree []control.Resource) {
	p, done := &n.publisher, make(chan struct{})
	job := func() {
		defer close(done)
		for known := range p.last {
			if name == "" || name == known {
				p.changed(known)
			}
		}
		p.sample()
		p.mu.Lock()
		defer p.mu.Unlock()
		between()
		n.mu.Lock()
		defer n.mu.Unlock()
		for known, r := range n.resources {
			if told := r.published.tree; told != nil && (name == "" || name == known) {
				tree = append(tree, clone(told))
			}
		}
	}
	select {
	case p.jobs <- job:
		<-done
	case <-p.quit:
	}
	return tree
}

// clone copies a published resource, which events still point into, so that it can be sorted.
func clone(r *control.Resource) control.Resource {
	c := *r
	c.Devices, c.Connections = slices.Clone(r.Devices), slices.Clone(r.Connections)
	for i := range c.Connections {
		c.Connections[i].PeerDevices = slices.Clone(c.Connections[i].PeerDevices)
	}
	return c
}

// orderResync implements syncorder.Config.Tell: it pauses or resumes the resyncs of a volume.
func (n *Node) orderResync(name string, d *control.Device, why replication.CmdKind, wait bool) {
	r := n.find(name)
	if r == nil {
		return
	}
	res := r.command(r.lifetime, &replication.Command{Kind: why, Vol: int(d.Volume), Force: wait})
	if !res.Succeeded() && r.lifetime.Err() == nil {
		r.log.Warn().Uint32("minor", d.Minor).Bool("wait", wait).Stringer("code", res.Code).Msg("order of resyncs")
	}
}
