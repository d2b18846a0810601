package control

import (
	"cmp"
	"slices"

	"github.com/urbd/urbd/control/genl"
)

// A Resource of a snapshot, with all that belongs to it.
type Resource struct {
	Name        string
	Opts        ResourceOpts // NodeID is ours
	Info        genl.ResourceInfo
	Stats       genl.ResourceStatistics
	Devices     []Device
	Connections []Connection
	Facts       genl.ResourceFacts // All Facts are complete only in an answer to genl.CmdGetFacts.
}

// A Device is a volume on this node.
type Device struct {
	Volume, Minor uint32
	Conf          DeviceConf
	Disk          *DiskConf // nil while no disk is attached
	Info          genl.DeviceInfo
	Stats         genl.DeviceStatistics
	Facts         genl.DeviceFacts
}

// A Connection to one peer. Its name is Net.Name.
type Connection struct {
	PeerNodeID  uint32
	Net         NetConf
	Info        genl.ConnectionInfo
	Stats       genl.ConnectionStatistics
	Paths       []PathState
	PeerDevices []PeerDevice
	Facts       genl.ConnectionFacts
}

// A PathState is a path and whether the connection runs over it.
type PathState struct {
	Path
	Established bool
}

// A PeerDevice is a volume on a peer.
type PeerDevice struct {
	Volume, Minor uint32 // the minor is ours
	Conf          PeerDeviceConf
	Info          genl.PeerDeviceInfo
	Stats         genl.PeerDeviceStatistics
	TimeoutType   uint32 // genl.TimeoutDefault ...: which wfc-timeout applies
	Facts         genl.PeerDeviceFacts
}

// Sort brings a snapshot into the order of dumps: resources by name, volumes and
// peers by number. Paths keep the order in which they were made.
func Sort(tree []Resource) {
	slices.SortFunc(tree, func(a, b Resource) int { return cmp.Compare(a.Name, b.Name) })
	for i := range tree {
		r := &tree[i]
		slices.SortFunc(r.Devices, func(a, b Device) int { return cmp.Compare(a.Volume, b.Volume) })
		slices.SortFunc(r.Connections, func(a, b Connection) int { return cmp.Compare(a.PeerNodeID, b.PeerNodeID) })
		for j := range r.Connections {
			slices.SortFunc(r.Connections[j].PeerDevices, func(a, b PeerDevice) int { return cmp.Compare(a.Volume, b.Volume) })
		}
	}
}

// FindResource returns the resource of that name, nil if there is none.
func FindResource(tree []Resource, name string) *Resource {
	for i := range tree {
		if tree[i].Name == name {
			return &tree[i]
		}
	}
	return nil
}

// FindMinor returns the device of that minor and its resource.
func FindMinor(tree []Resource, minor uint32) (*Resource, *Device) {
	for i := range tree {
		for j := range tree[i].Devices {
			if tree[i].Devices[j].Minor == minor {
				return &tree[i], &tree[i].Devices[j]
			}
		}
	}
	return nil, nil
}

// Device returns the device of that volume number.
func (r *Resource) Device(volume uint32) *Device {
	for i := range r.Devices {
		if r.Devices[i].Volume == volume {
			return &r.Devices[i]
		}
	}
	return nil
}

// Connection returns the connection to that peer.
func (r *Resource) Connection(nodeID uint32) *Connection {
	for i := range r.Connections {
		if r.Connections[i].PeerNodeID == nodeID {
			return &r.Connections[i]
		}
	}
	return nil
}

// PeerDevice returns the peer device of that volume number.
func (c *Connection) PeerDevice(volume uint32) *PeerDevice {
	for i := range c.PeerDevices {
		if c.PeerDevices[i].Volume == volume {
			return &c.PeerDevices[i]
		}
	}
	return nil
}

// path returns the state of a path.
func (c *Connection) path(p Path) *PathState {
	for i := range c.Paths {
		if c.Paths[i].Path == p {
			return &c.Paths[i]
		}
	}
	return nil
}
