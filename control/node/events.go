package node

import (
	"slices"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/engine"
)

// This file turns the states that an engine reports into events.
//
// An event combines a state of the core with the configuration that the node keeps: minors, paths, the
// backing device. So whoever is about to change the configuration publishes the waiting reports first
// (resource.command and resource.dial do), and publishes again after the change (resource.commitChange).
// The engine's tracer publishes all other reports. Sending never waits for a listener: the kernel drops
// what does not fit into a listener's socket, and tells that listener.

// published is what listeners have been told of a resource. The publisher's mu guards it.
type published struct {
	tree   *control.Resource   // It is nil until listeners have heard of the resource.
	status *replication.Status // The state of the core from which tree was made.
	ended  bool                // Listeners have heard that the resource is gone.
	held   heldEvents

	// These are indexed by minor, and are as the publisher's last sample found them.
	open    map[uint32]bool
	sockets map[uint32]string
}

// publish tells listeners of every state that the engine has reported, in order, and of changes
// of the configuration. The caller holds none of the mutexes of the node or of the resource.
//
// While the daemon starts, nobody waits for the answer to a command, and I/O does wait. So the reports stay with the engine
// until the resource is rebuilt. Each step of each resource would otherwise queue for the publisher's mutex.
func (r *resource) publish() {
	if r.isUnpublished.Load() {
		return
	}
	p := &r.n.publisher
	p.mu.Lock()
	defer p.mu.Unlock()
	r.publishLocked()
}

func (r *resource) publishLocked() {
	if r.published.status == nil || r.published.ended {
		return
	}
	r.publishRename()
	report, ok := r.nextReport()
	if !ok && r.published.held.timer == nil {
		r.publishReport(engine.Report{States: []*replication.Status{r.published.status}})
	}
	for ; ok; report, ok = r.nextReport() {
		if !r.holdsBack(report) {
			r.publishReport(report)
		}
	}
}

func (r *resource) nextReport() (engine.Report, bool) {
	if e := r.currentEngine(); e != nil {
		return e.NextReport()
	}
	return engine.Report{}, false
}

// publishRename sends a rename event if the name has changed. Otherwise listeners would see one resource
// go and another come.
func (r *resource) publishRename() {
	old, name := r.published.tree, r.name()
	if old == nil || old.Name == name {
		return
	}
	e := control.ResourceEvent(genl.NotifyRename, old)
	e.NewName = name
	r.n.publisher.emit([]control.Event{e})
	renamed := *old
	renamed.Name = name
	r.published.tree = &renamed
}

// publishReport sends a batch of events for each state in a report that differs from the state before it.
func (r *resource) publishReport(report engine.Report) {
	var batches [][]control.Event
	for _, s := range report.States {
		tree := []control.Resource{r.snapshotOf(s, r.published.open, r.published.sockets)}
		control.Sort(tree)
		var before []control.Resource
		if old := r.published.tree; old != nil {
			before, tree[0].Name = []control.Resource{*old}, old.Name // Only publishRename changes the name.
			keepUnknown(&tree[0], old, s)
		}
		batches = append(batches, pathsFirst(control.Diff(before, tree))...)
		r.published.tree, r.published.status = &tree[0], s
		r.trackConnectedPeers(s, report.Lost)
	}
	if report.Lost {
		r.log.Warn().Msg("states changed faster than they could be published: listeners of events2 have missed some, and are told so")
		if len(batches) == 0 {
			batches = [][]control.Event{{control.ResourceEvent(genl.NotifyChange, r.published.tree)}}
		}
	}
	for i, batch := range batches {
		for j := range batch {
			batch[j].Transient, batch[j].Lost = i < len(batches)-1, report.Lost && i == 0
		}
		r.n.publisher.emit(batch)
	}
}

// keepUnknown copies the states that listeners know to those volumes and connections that the core does
// not have. The core lacks them while they are being removed, or while a new engine is being configured.
// Default values would be reported as changes that never happened.
func keepUnknown(now, old *control.Resource, s *replication.Status) {
	hasVolume := func(number uint32) bool {
		return slices.ContainsFunc(s.Devices, func(d replication.DeviceStatus) bool { return d.Vol == int(number) })
	}
	for i, d := range now.Devices {
		if was := old.Device(d.Volume); was != nil && !hasVolume(d.Volume) {
			now.Devices[i] = *was
		}
	}
	for i := range now.Connections {
		c := &now.Connections[i]
		was := old.Connection(c.PeerNodeID)
		if was == nil {
			continue
		}
		hasPeer := slices.ContainsFunc(s.Conns, func(n replication.ConnStatus) bool { return uint32(n.Peer) == c.PeerNodeID })
		if !hasPeer {
			c.Info = was.Info
		}
		for j, p := range c.PeerDevices {
			if was := was.PeerDevice(p.Volume); was != nil && !(hasPeer && hasVolume(p.Volume)) {
				c.PeerDevices[j] = *was
			}
		}
	}
}

// pathsFirst splits events into batches. With DRBD a path is established before its connection is
// Connected, so the events of established paths get a batch of their own, which comes first.
func pathsFirst(events []control.Event) (batches [][]control.Event) {
	var paths, rest []control.Event
	for _, e := range events {
		if e.Object == control.ObjectPath && e.Type == genl.NotifyChange && e.Established {
			paths = append(paths, e)
		} else {
			rest = append(rest, e)
		}
	}
	return slices.DeleteFunc([][]control.Event{paths, rest}, func(b []control.Event) bool { return len(b) == 0 })
}

// publishEnd tells listeners that the resource is gone.
func (r *resource) publishEnd() {
	p := &r.n.publisher
	p.mu.Lock()
	defer p.mu.Unlock()
	r.publishLocked()
	r.releaseEventsLocked()
	if last := r.published.tree; last != nil {
		p.emit(control.Diff([]control.Resource{*last}, nil))
	}
	r.published = published{ended: true}
}

// onStatesReported is called by the engine's tracer goroutine when states have changed.
func (r *resource) onStatesReported() {
	r.publish()
	r.n.publisher.changed(r.name())
}

// refresh publishes fresh statistics, and which devices are open. It returns the resource as listeners
// know it afterwards, or nil if the resource is gone.
func (r *resource) refresh(open map[uint32]bool) *control.Resource {
	r.publish() // This makes room in the engine's queue of reports.
	s := r.statusVia((*engine.Engine).Refresh)
	r.journalExposed(s)
	r.journalStaleUsers(s)
	r.reviewCertificates()
	sockets := r.socketPaths()

	p := &r.n.publisher
	p.mu.Lock()
	defer p.mu.Unlock()
	r.published.open, r.published.sockets = open, sockets
	if r.published.status == nil { // No engine could be started.
		r.published.status = s
	}
	r.publishLocked()
	return r.published.tree
}
