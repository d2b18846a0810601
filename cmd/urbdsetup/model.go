package main

import (
	"slices"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/client"
	"github.com/urbd/urbd/control/genl"
)

// This file keeps a copy of the daemon's state, the model, and updates it from the daemon's notifications. stream.go
// feeds it, for events2 and the wait commands.

// model is the tree of objects that the events describe. In every list the newest object is first, which is the order
// in which events2 prints them.
type model struct {
	resources []*control.Resource
}

func (m *model) find(name string) *control.Resource {
	for _, r := range m.resources {
		if r.Name == name {
			return r
		}
	}
	return nil
}

func (m *model) remove(name string) {
	m.resources = slices.DeleteFunc(m.resources, func(r *control.Resource) bool { return r.Name == name })
}

// A note is a decoded notification of the daemon.
type note struct {
	cmd   genl.Command
	typ   genl.Notification // The kind of change, without the flag NotifyContinues.
	more  bool              // More notes of the same batch follow.
	last  uint32            // In INITIAL_STATE_DONE, the number of the last event that the dump includes.
	id    genl.CfgContext
	minor uint32
	msg   *genl.Message

	transient, lost bool // These are the flags of genl.NotificationHeader.
}

func parseNote(m *genl.Message) (note, error) {
	var h genl.NotificationHeader
	id, err := m.Context()
	if err == nil {
		_, err = m.Get(&h)
	}
	return note{
		cmd: m.Command, typ: h.Type &^ genl.NotifyContinues, more: h.Type&genl.NotifyContinues != 0,
		last: h.LastSeq, id: id, minor: m.Minor, msg: m, transient: h.Transient, lost: h.Lost,
	}, err
}

// apply updates the model by one note. It ignores a note whose parent object is unknown, because that parent has been
// destroyed.
func (m *model) apply(n note) error {
	r := m.find(n.id.ResourceName)
	if n.cmd == genl.CmdResourceState {
		return m.applyResource(r, n)
	}
	if r == nil {
		return nil
	}
	if n.cmd == genl.CmdDeviceState {
		return applyDevice(r, n)
	}
	c := r.Connection(n.id.PeerNodeID)
	switch {
	case n.cmd == genl.CmdConnectionState:
		return applyConnection(r, n)
	case c == nil:
		return nil
	case n.cmd == genl.CmdPeerDeviceState:
		return applyPeerDevice(c, n)
	case n.cmd == genl.CmdPathState:
		return applyPath(c, n)
	}
	return nil
}

func (m *model) applyResource(r *control.Resource, n note) error {
	switch {
	case n.typ == genl.NotifyDestroy:
		m.remove(n.id.ResourceName)
		return nil
	case r == nil && n.typ == genl.NotifyChange, r == nil && n.typ == genl.NotifyRename:
		return nil
	case n.typ == genl.NotifyRename:
		var to genl.RenameResourceInfo
		err := client.Get(n.msg, &to)
		r.Name = to.NewName
		return err
	case r == nil:
		r = &control.Resource{Name: n.id.ResourceName}
		m.resources = append(m.resources, r)
	}
	return client.Get(n.msg, &r.Info, &r.Stats)
}

// slot returns the element of a list that a note updates: the one at index i, or fresh, inserted in front, if i is
// negative. It returns nil after it has deleted the element, and for a change of an unknown one.
func slot[T any](list *[]T, i int, n note, fresh T) *T {
	switch {
	case n.typ == genl.NotifyDestroy:
		if i >= 0 {
			*list = slices.Delete(*list, i, i+1)
		}
		return nil
	case i >= 0:
		return &(*list)[i]
	case n.typ == genl.NotifyChange:
		return nil
	}
	*list = slices.Insert(*list, 0, fresh)
	return &(*list)[0]
}

func applyDevice(r *control.Resource, n note) error {
	i := slices.IndexFunc(r.Devices, func(d control.Device) bool { return d.Volume == n.id.Volume })
	d := slot(&r.Devices, i, n, control.Device{Volume: n.id.Volume, Minor: n.minor})
	if d == nil {
		return nil
	}
	return client.Get(n.msg, &d.Info, &d.Stats)
}

func applyConnection(r *control.Resource, n note) error {
	i := slices.IndexFunc(r.Connections, func(c control.Connection) bool { return c.PeerNodeID == n.id.PeerNodeID })
	c := slot(&r.Connections, i, n, control.Connection{PeerNodeID: n.id.PeerNodeID})
	if c == nil {
		return nil
	}
	c.Net.Name = n.id.ConnName
	return client.Get(n.msg, &c.Info, &c.Stats)
}

func applyPeerDevice(c *control.Connection, n note) error {
	i := slices.IndexFunc(c.PeerDevices, func(p control.PeerDevice) bool { return p.Volume == n.id.Volume })
	p := slot(&c.PeerDevices, i, n, control.PeerDevice{Volume: n.id.Volume, Minor: n.minor})
	if p == nil {
		return nil
	}
	return client.Get(n.msg, &p.Info, &p.Stats)
}

func applyPath(c *control.Connection, n note) error {
	path := control.Path{MyAddr: n.id.MyAddr, PeerAddr: n.id.PeerAddr}
	i := slices.IndexFunc(c.Paths, func(p control.PathState) bool { return p.Path == path })
	p := slot(&c.Paths, i, n, control.PathState{Path: path})
	if p == nil {
		return nil
	}
	var info genl.PathInfo
	err := client.Get(n.msg, &info)
	p.Established = info.Established
	return err
}

// cloneResource copies a resource so that the original may change.
func cloneResource(r *control.Resource) *control.Resource {
	if r == nil {
		return nil
	}
	out := *r
	out.Devices = slices.Clone(r.Devices)
	out.Connections = slices.Clone(r.Connections)
	for i := range out.Connections {
		c := &out.Connections[i]
		c.Paths, c.PeerDevices = slices.Clone(c.Paths), slices.Clone(c.PeerDevices)
	}
	return &out
}
