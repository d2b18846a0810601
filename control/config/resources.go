package config

import (
	"slices"
	"strings"
)

// Resources is what a Tree means, the same on every node of a cluster.
type Resources struct {
	Tree     *Tree
	List     []*Resource
	Warnings []Warning // The warnings of the parser and of Resolve.

	warned       map[Warning]bool
	hostWarnings []hostWarning
}

// Resource is one resource with everything it inherits.
type Resource struct {
	Section     *ResourceSection
	Name        string
	Stacked     bool // one of its hosts is stacked on another resource
	Options     List
	Handlers    List
	Startup     List
	Hosts       []*Host
	Connections []*Connection
	DerivedIDs  bool // nobody wrote a node-id: the two hosts have those that follow from their addresses
}

// Host is a machine of a resource.
type Host struct {
	Section *HostSection
	Name    string   // The name under which the daemon knows this host as a peer: Names joined by '_'.
	Names   []string // host names that are this machine, empty if floating
	NodeID  int
	Address Address // zero if every connection has its own
	Volumes []*Volume
	Lower   *Resource // The resource below, if the host is stacked on one.
}

// Volume is a replicated device on one host.
type Volume struct {
	Section   *VolumeSection
	VNR       int
	Minor     int
	Device    string // path, /dev/drbdMINOR unless named
	Disk      string // "none": a diskless client
	MetaDisk  string // "internal" or a device
	MetaIndex int    // slot in MetaDisk, -1: the whole device
	Implicit  bool
	named     bool // The configuration names the device, and not only its minor.
	noMeta    bool // The configuration has a disk statement, but no meta-disk statement.
	hostsDisk bool // Disk comes from the host's own section, and is not inherited from the resource.

	DiskOptions   List
	DeviceOptions List
	// PeerDeviceOptions is what every peer device of this volume starts with.
	PeerDeviceOptions List
	NoTieBreaker      bool // peers don't count this diskless volume for quorum
}

// Diskless reports whether the host has no disk for v on purpose.
func (v *Volume) Diskless() bool { return v.Disk == "none" }

// MetaDevice returns the device that holds the meta data.
func (v *Volume) MetaDevice() string {
	if v.MetaDisk == "internal" {
		return v.Disk
	}
	return v.MetaDisk
}

// Connection joins two hosts of a resource.
type Connection struct {
	Section *ConnectionSection // nil when it follows from a mesh or from two hosts
	Pos     Pos
	Hosts   [2]*Host
	Paths   []*Path
	Net     List

	refs [2]string       // The names by which the configuration refers to Hosts in this connection.
	peer [2]map[int]List // The peer-device options of each side toward the other, by volume number.
}

// Path is one way between the hosts of a connection; Ends are in their order.
type Path struct {
	Pos  Pos
	Ends [2]Endpoint
}

// Remote returns the address that the host on the given side has to contact: the
// other end, or its own proxy.
func (p *Path) Remote(side int) Address {
	if proxy := p.Ends[side].Proxy; proxy != nil {
		return proxy.Inside
	}
	if outside := p.Ends[1-side].Outside; !outside.IsZero() {
		return outside
	}
	return p.Ends[1-side].Address
}

// Endpoint is one end of a path.
type Endpoint struct {
	Host    string        // as the path names it, "" if nobody wrote one
	Address Address       // where this host listens
	Outside Address       // where the peer finds it, if that is elsewhere
	Proxy   *ProxySection // the proxy in between, nil for none
}

// List is the options of one object: its own in file order, with inherited ones
// before them.
type List []Setting

// Get returns the value of an option and whether it was set; if it was not,
// its default.
func (l List) Get(o *Option) (value string, set bool) {
	for _, s := range l {
		if s.Option == o {
			return s.Value, true
		}
	}
	return o.Default, false
}

// Find returns the resource called name, or nil.
func (r *Resources) Find(name string) *Resource {
	for _, res := range r.List {
		if res.Name == name {
			return res
		}
	}
	return nil
}

// Volume returns volume vnr of h, or nil.
func (h *Host) Volume(vnr int) *Volume {
	for _, v := range h.Volumes {
		if v.VNR == vnr {
			return v
		}
	}
	return nil
}

// Is reports whether h is the machine called name, as DRBD compares: without
// case, and by the short names if the full ones differ.
func (h *Host) Is(name string) bool {
	return slices.ContainsFunc(h.Names, func(n string) bool { return sameHost(n, name) })
}

func sameHost(a, b string) bool {
	if strings.EqualFold(a, b) {
		return true
	}
	shortA, _, _ := strings.Cut(a, ".")
	shortB, _, _ := strings.Cut(b, ".")
	return strings.EqualFold(shortA, shortB)
}

// Host returns the host that name and the addresses of its interfaces belong to,
// or nil: then the resource is ignored there.
func (r *Resource) Host(name string, local func(Address) bool) *Host {
	for _, h := range r.Hosts {
		if h.Section.Kind == HostThis || h.Section.Kind == HostFloating && local(h.Address) || h.Is(name) {
			return h
		}
	}
	return nil
}

// HostNamed returns the host called name in the configuration, or nil. A name without
// a domain means the only host that begins so, and the other way round.
func (r *Resource) HostNamed(name string) (found *Host) {
	for _, h := range r.Hosts {
		if h.Section.Kind != HostThis && (h.Name == name || slices.Contains(h.Names, name)) {
			return h
		}
	}
	for _, h := range r.Hosts {
		short := func(n string) bool {
			return strings.Contains(n, ".") != strings.Contains(name, ".") && sameHost(n, name)
		}
		if h.Section.Kind == HostOn && slices.ContainsFunc(h.Names, short) {
			if found != nil {
				return nil
			}
			found = h
		}
	}
	return found
}

// Side returns the index of h in c.Hosts, or -1.
func (c *Connection) Side(h *Host) int { return slices.Index(c.Hosts[:], h) }

// Peer returns the other host of c.
func (c *Connection) Peer(h *Host) *Host { return c.Hosts[1-c.Side(h)] }

// PeerDevice returns the options of volume vnr of h towards the peer of c.
func (c *Connection) PeerDevice(h *Host, vnr int) List { return c.peer[c.Side(h)][vnr] }

// VolumesOf returns the volumes of h in the order in which DRBD treats their peer
// devices: those that the connection has a section for come first.
func (c *Connection) VolumesOf(h *Host) []*Volume {
	if c.Section == nil || len(c.Section.Volumes) == 0 {
		return h.Volumes
	}
	var first, rest []*Volume
	for _, s := range c.Section.Volumes {
		first = append(first, h.Volume(s.VNR))
	}
	for _, v := range h.Volumes {
		if !slices.Contains(first, v) {
			rest = append(rest, v)
		}
	}
	return append(first, rest...)
}

// From returns c without the paths that begin at another machine than name. That matters only for a stacked host, which
// stands for all machines of the resource below.
func (c *Connection) From(h *Host, name string) *Connection {
	side := c.Side(h)
	elsewhere := func(p *Path) bool {
		at := p.Ends[side].Host
		return at != "" && !sameHost(at, name) && slices.ContainsFunc(h.Names, func(n string) bool { return sameHost(n, at) })
	}
	if h.Lower == nil || !slices.ContainsFunc(c.Paths, elsewhere) {
		return c
	}
	own := *c
	own.Paths = slices.DeleteFunc(slices.Clone(c.Paths), elsewhere)
	return &own
}

// Link is a connection as one of its hosts sees it.
type Link struct {
	*Connection
	Side int // The index of that host in Hosts.
	Peer *Host
}

// LinksOf returns the connections of h. node is the machine, of several that a stacked host may be.
func (r *Resource) LinksOf(h *Host, node string) (all []Link) {
	for _, c := range r.ConnectionsOf(h) {
		all = append(all, Link{c.From(h, node), c.Side(h), c.Peer(h)})
	}
	return all
}

// ConnectionsOf returns the connections of h in the order of the configuration.
func (r *Resource) ConnectionsOf(h *Host) []*Connection {
	var out []*Connection
	for _, c := range r.Connections {
		if c.Side(h) >= 0 {
			out = append(out, c)
		}
	}
	return out
}
