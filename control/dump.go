package control

import (
	"context"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/netlink"
)

// This file answers netlink dumps, the requests whose reply is one message for each resource, volume, connection, path
// or peer device. Dump takes a snapshot of the Backend's resources, and a dumper turns it into messages. The dump of
// the initial state is for listeners such as events2. It ends with the number of the last event that it already
// includes.

// dumper sends the messages of one dump.
type dumper struct {
	cmd    genl.Command
	public bool // The reader is unprivileged, and must not see secrets.
	send   func(*genl.Message) error

	withFacts bool
}

// publishing is a Backend whose events are the differences between its own snapshots. A listener has to begin with one
// of those snapshots. If it began with a state that came and went between two of them, no event would ever correct that
// state.
type publishing interface {
	Published(name string, between func()) []Resource
}

// Dump sends the tree, or one resource of it.
func (c *Control) Dump(_ context.Context, from netlink.Peer, m *genl.Message, send func(*genl.Message) error) error {
	id, err := m.Context()
	if err != nil {
		return err
	}
	if m.Command == genl.CmdGetLatencies {
		return c.latencies(send)
	}
	d := &dumper{cmd: m.Command, public: !from.Privileged(), send: send}
	if m.Command == genl.CmdGetFacts {
		return c.facts(d, id.ResourceName)
	}
	if m.Command == genl.CmdConfirmPrimary {
		return c.confirmPrimary(d, id.ResourceName)
	}
	last := uint32(0)
	count := func() {
		if c.server != nil {
			last = c.server.LastSeq()
		}
	}
	if p, ok := c.backend.(publishing); ok && m.Command == genl.CmdGetInitialState {
		if tree := p.Published(id.ResourceName, count); len(tree) > 0 {
			Sort(tree)
			return d.initialState(tree, last)
		}
	}
	count() // This comes before the snapshot, so that a listener skips only events that the snapshot includes.
	var tree []Resource
	if id.ResourceName == "" {
		tree = c.backend.Snapshot()
	} else if r := c.finder.Find(id.ResourceName); r != nil {
		tree = []Resource{*r}
	} else {
		return d.unknown(id, last)
	}
	Sort(tree)
	if m.Command == genl.CmdGetInitialState {
		return d.initialState(tree, last)
	}
	for i := range tree {
		if err := d.resource(&tree[i]); err != nil {
			return err
		}
	}
	return nil
}

// unknown answers a dump of a resource that does not exist.
func (d *dumper) unknown(id genl.CfgContext, last uint32) error {
	switch d.cmd {
	case genl.CmdGetResources:
		return nil
	case genl.CmdGetInitialState:
		return d.done(last)
	}
	m := genl.NewMessage(d.cmd, genl.NoMinor, uint32(genl.ErrResNotKnown))
	m.PutContext(id)
	return d.send(m)
}

func (d *dumper) resource(r *Resource) error {
	switch d.cmd {
	case genl.CmdGetResources:
		m := d.message(genl.NoMinor, genl.Named(r.Name))
		m.Put(&r.Opts)
		m.Put(&r.Info)
		m.Put(&r.Stats)
		return d.sendWith(m, r.Facts.WithLevel())
	case genl.CmdGetDevices:
		return d.devices(r)
	}
	for i := range r.Connections {
		if err := d.connection(r, &r.Connections[i]); err != nil {
			return err
		}
	}
	return nil
}

func (d *dumper) message(minor uint32, id genl.CfgContext) *genl.Message {
	m := genl.NewMessage(d.cmd, minor, uint32(genl.NoError))
	m.PutContext(id)
	return m
}

func (d *dumper) devices(r *Resource) error {
	for i := range r.Devices {
		v := &r.Devices[i]
		id := genl.Named(r.Name)
		id.Volume = v.Volume
		m := d.message(v.Minor, id)
		if v.Disk != nil {
			m.Put(v.Disk)
		}
		m.Put(&v.Conf)
		m.Put(&v.Info)
		m.Put(&v.Stats)
		if err := d.sendWith(m, &v.Facts); err != nil {
			return err
		}
	}
	return nil
}

func (d *dumper) connection(r *Resource, c *Connection) error {
	switch d.cmd {
	case genl.CmdGetPeerDevices:
		return d.peerDevices(r, c)
	case genl.CmdGetPaths:
		return d.paths(r, c)
	}
	m := d.message(genl.NoMinor, ConnectionID(r, c))
	if d.public {
		m.PutPublic(&c.Net)
	} else {
		m.Put(&c.Net)
	}
	var paths []Path
	for i := range c.Paths {
		paths = append(paths, c.Paths[i].Path)
	}
	m.PutPaths(paths)
	m.Put(&c.Info)
	m.Put(&c.Stats)
	return d.sendWith(m, &c.Facts)
}

func (d *dumper) peerDevices(r *Resource, c *Connection) error {
	for i := range c.PeerDevices {
		p := &c.PeerDevices[i]
		id := ConnectionID(r, c)
		id.Volume = p.Volume
		m := d.message(p.Minor, id)
		m.Put(&p.Info)
		m.Put(&p.Stats)
		m.Put(&p.Conf)
		if err := d.sendWith(m, &p.Facts); err != nil {
			return err
		}
	}
	return nil
}

func (d *dumper) paths(r *Resource, c *Connection) error {
	for i := range c.Paths {
		id := ConnectionID(r, c)
		id.MyAddr, id.PeerAddr = c.Paths[i].MyAddr, c.Paths[i].PeerAddr
		m := d.message(genl.NoMinor, id)
		m.Put(&genl.PathInfo{Established: c.Paths[i].Established})
		if err := d.send(m); err != nil {
			return err
		}
	}
	return nil
}

// initialState sends the tree as notifications, one batch per resource.
func (d *dumper) initialState(tree []Resource, last uint32) error {
	for i := range tree {
		for _, m := range messages(existing(&tree[i])) {
			if err := d.send(m); err != nil {
				return err
			}
		}
	}
	return d.done(last)
}

func (d *dumper) done(last uint32) error {
	m := genl.NewMessage(genl.CmdInitialStateDone, genl.NoMinor, 0)
	m.Put(&genl.NotificationHeader{Type: genl.NotifyExists, LastSeq: last})
	return d.send(m)
}
