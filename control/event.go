package control

import "github.com/urbd/urbd/control/genl"

// Object says what an Event is about.
type Object uint8

// Objects of events.
const (
	ObjectResource Object = iota + 1
	ObjectConnection
	ObjectDevice
	ObjectPeerDevice
	ObjectPath
	ObjectHelper
)

// An Event is one change of one object. ID names the object; besides, the pointer
// or field that belongs to Object is set, unless Type is genl.NotifyDestroy.
type Event struct {
	Type   genl.Notification // It lacks NotifyContinues, which follows from the event's place in its batch.
	Object Object
	ID     genl.CfgContext // It has NoVolume or NoNode where the object has no volume or no peer.
	Minor  uint32          // It is genl.NoMinor if the object has no volume.

	Resource    *Resource   // Of this object and the next three, only Info and Stats are sent.
	Device      *Device     // It is set for ObjectDevice.
	Connection  *Connection // It is set for ObjectConnection.
	PeerDevice  *PeerDevice // It is set for ObjectPeerDevice.
	Established bool        // It is set for ObjectPath.
	Helper      genl.HelperInfo
	NewName     string // It is set for genl.NotifyRename.

	// Transient and Lost are those of genl.NotificationHeader, the same throughout a batch.
	Transient, Lost bool
}

var objectCommand = [...]genl.Command{
	ObjectResource:   genl.CmdResourceState,
	ObjectConnection: genl.CmdConnectionState,
	ObjectDevice:     genl.CmdDeviceState,
	ObjectPeerDevice: genl.CmdPeerDeviceState,
	ObjectPath:       genl.CmdPathState,
	ObjectHelper:     genl.CmdHelperNote,
}

// messages turns a batch into notifications, all but the last marked as continued.
func messages(batch []Event) []*genl.Message {
	out := make([]*genl.Message, len(batch))
	for i := range batch {
		out[i] = batch[i].message(i < len(batch)-1)
	}
	return out
}

func (e *Event) message(continues bool) *genl.Message {
	m := genl.NewMessage(objectCommand[e.Object], e.Minor, 0)
	m.PutContext(e.ID)
	t := e.Type
	if continues {
		t |= genl.NotifyContinues
	}
	m.Put(&genl.NotificationHeader{Type: t, Transient: e.Transient, Lost: e.Lost})
	switch {
	case e.Type == genl.NotifyRename:
		m.Put(&genl.RenameResourceInfo{NewName: e.NewName})
	case e.Type != genl.NotifyDestroy:
		e.putState(m)
	}
	return m
}

func (e *Event) putState(m *genl.Message) {
	switch e.Object {
	case ObjectResource:
		m.Put(&e.Resource.Info)
		m.Put(&e.Resource.Stats)
	case ObjectConnection:
		m.Put(&e.Connection.Info)
		m.Put(&e.Connection.Stats)
	case ObjectDevice:
		m.Put(&e.Device.Info)
		m.Put(&e.Device.Stats)
	case ObjectPeerDevice:
		m.Put(&e.PeerDevice.Info)
		m.Put(&e.PeerDevice.Stats)
	case ObjectPath:
		m.Put(&genl.PathInfo{Established: e.Established})
	case ObjectHelper:
		m.Put(&e.Helper)
	}
}

// ResourceEvent is an event about r.
func ResourceEvent(t genl.Notification, r *Resource) Event {
	return Event{Type: t, Object: ObjectResource, ID: genl.Named(r.Name), Minor: genl.NoMinor, Resource: r}
}

// DeviceEvent is an event about a device of r.
func DeviceEvent(t genl.Notification, r *Resource, d *Device) Event {
	id := genl.Named(r.Name)
	id.Volume = d.Volume
	return Event{Type: t, Object: ObjectDevice, ID: id, Minor: d.Minor, Device: d}
}

// ConnectionEvent is an event about a connection of r.
func ConnectionEvent(t genl.Notification, r *Resource, c *Connection) Event {
	return Event{Type: t, Object: ObjectConnection, ID: ConnectionID(r, c), Minor: genl.NoMinor, Connection: c}
}

// PeerDeviceEvent is an event about a peer device of c.
func PeerDeviceEvent(t genl.Notification, r *Resource, c *Connection, p *PeerDevice) Event {
	id := ConnectionID(r, c)
	id.Volume = p.Volume
	return Event{Type: t, Object: ObjectPeerDevice, ID: id, Minor: p.Minor, PeerDevice: p}
}

// PathEvent is an event about a path of c.
func PathEvent(t genl.Notification, r *Resource, c *Connection, p *PathState) Event {
	id := ConnectionID(r, c)
	id.MyAddr, id.PeerAddr = p.MyAddr, p.PeerAddr
	return Event{Type: t, Object: ObjectPath, ID: id, Minor: genl.NoMinor, Established: p.Established}
}

// ConnectionID returns what names a connection in a message.
func ConnectionID(r *Resource, c *Connection) genl.CfgContext {
	id := genl.Named(r.Name)
	id.PeerNodeID, id.ConnName = c.PeerNodeID, c.Net.Name
	return id
}

// existing lists all of a resource in the order of the initial state.
func existing(r *Resource) []Event {
	out := []Event{ResourceEvent(genl.NotifyExists, r)}
	for i := range r.Connections {
		out = append(out, ConnectionEvent(genl.NotifyExists, r, &r.Connections[i]))
	}
	for i := range r.Connections {
		c := &r.Connections[i]
		for j := range c.Paths {
			out = append(out, PathEvent(genl.NotifyExists, r, c, &c.Paths[j]))
		}
	}
	for i := range r.Devices {
		out = append(out, DeviceEvent(genl.NotifyExists, r, &r.Devices[i]))
	}
	for i := range r.Connections {
		c := &r.Connections[i]
		for j := range c.PeerDevices {
			out = append(out, PeerDeviceEvent(genl.NotifyExists, r, c, &c.PeerDevices[j]))
		}
	}
	return out
}
