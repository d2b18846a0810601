package control

import (
	"cmp"
	"slices"

	"github.com/urbd/urbd/control/genl"
)

// A Resource of a snapshot, with all that belongs to it.
type Resource struct {
	Name        string                  `json:"Name"`
	Opts        ResourceOpts            `json:"Opts"` // Opts.NodeID is the id of this node.
	Info        genl.ResourceInfo       `json:"Info"`
	Stats       genl.ResourceStatistics `json:"Stats"`
	Devices     []Device                `json:"Devices"`
	Connections []Connection            `json:"Connections"`
	Facts       genl.ResourceFacts      `json:"Facts"` // All Facts are complete only in an answer to genl.CmdGetFacts.
}

// A Device is a volume on this node.
type Device struct {
	Volume uint32                `json:"Volume"`
	Minor  uint32                `json:"Minor"`
	Conf   DeviceConf            `json:"Conf"`
	Disk   *DiskConf             `json:"Disk"` // nil while no disk is attached
	Info   genl.DeviceInfo       `json:"Info"`
	Stats  genl.DeviceStatistics `json:"Stats"`
	Facts  genl.DeviceFacts      `json:"Facts"`
}

// A Connection to one peer. Its name is Net.Name.
type Connection struct {
	PeerNodeID  uint32                    `json:"PeerNodeID"`
	Net         NetConf                   `json:"Net"`
	Info        genl.ConnectionInfo       `json:"Info"`
	Stats       genl.ConnectionStatistics `json:"Stats"`
	Paths       []PathState               `json:"Paths"`
	PeerDevices []PeerDevice              `json:"PeerDevices"`
	Facts       genl.ConnectionFacts      `json:"Facts"`
}

// A PathState is a path and whether the connection runs over it.
type PathState struct {
	Path
	Established bool `json:"Established"`
}

// A PeerDevice is a volume on a peer.
type PeerDevice struct {
	Volume      uint32                    `json:"Volume"`
	Minor       uint32                    `json:"Minor"` // The volume's minor on this node.
	Conf        PeerDeviceConf            `json:"Conf"`
	Info        genl.PeerDeviceInfo       `json:"Info"`
	Stats       genl.PeerDeviceStatistics `json:"Stats"`
	TimeoutType uint32                    `json:"TimeoutType"` // It says which wfc-timeout applies, and is genl.TimeoutDefault or one of its siblings.
	Facts       genl.PeerDeviceFacts      `json:"Facts"`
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

// firstOf returns the first element of a list that fits, or nil.
func firstOf[T any](list []T, fits func(*T) bool) *T {
	for i := range list {
		if fits(&list[i]) {
			return &list[i]
		}
	}
	return nil
}

// FindResource returns the resource of that name, nil if there is none.
func FindResource(tree []Resource, name string) *Resource {
	return firstOf(tree, func(r *Resource) bool { return r.Name == name })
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
	return firstOf(r.Devices, func(d *Device) bool { return d.Volume == volume })
}

// Connection returns the connection to that peer.
func (r *Resource) Connection(nodeID uint32) *Connection {
	return firstOf(r.Connections, func(c *Connection) bool { return c.PeerNodeID == nodeID })
}

// IsSyncing reports whether any volume is being synchronised or verified.
func (r *Resource) IsSyncing() bool {
	for i := range r.Connections {
		if slices.ContainsFunc(r.Connections[i].PeerDevices, func(p PeerDevice) bool { return p.Info.ReplState.Syncing() }) {
			return true
		}
	}
	return false
}

// PeerDevice returns the peer device of that volume number.
func (c *Connection) PeerDevice(volume uint32) *PeerDevice {
	return firstOf(c.PeerDevices, func(p *PeerDevice) bool { return p.Volume == volume })
}

// path returns the state of a path.
func (c *Connection) path(p Path) *PathState {
	return firstOf(c.Paths, func(s *PathState) bool { return s.Path == p })
}
