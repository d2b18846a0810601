package config

import (
	"cmp"
	"slices"

	"github.com/urbd/urbd/internal/cli/refusal"
)

// This file works out the connections of a resource, as a step of Tree.Resolve. A connection comes from a connection
// section, from a connection-mesh, or from two host sections with addresses if the resource has neither. Each
// connection gets its paths, which are pairs of addresses, and its net options. Last come the options of its peer
// devices: one list for each volume and direction.

// connections fills res.Connections. net are the net options that they inherit.
func (r *Resources) connections(res *Resource, net List) {
	s := res.Section
	for _, c := range s.Connections {
		if c.PeerNodeID >= 0 && len(res.Hosts) > 0 {
			res.Connections = append(res.Connections, shown(res, c))
			continue
		}
		res.Connections = append(res.Connections, written(res, c, net))
	}
	for _, m := range s.Meshes {
		r.mesh(res, m, net)
	}
	if len(res.Connections) == 0 {
		r.implied(res, net)
	}
	for _, c := range res.Connections {
		c.peerDevices(res)
	}
}

// implied adds the connection that two hosts with addresses need not write.
func (r *Resources) implied(res *Resource, net List) {
	s := res.Section
	addressed := slices.IndexFunc(res.Hosts, func(h *Host) bool { return h.Address.IsZero() }) < 0
	switch {
	case len(res.Hosts) == 2 && addressed:
		res.Connections = append(res.Connections, direct(res, Pos{}, res.Hosts[0], res.Hosts[1], net))
	case len(res.Hosts) == 2 && len(s.Connections) == 0 && s.Hosts[0].Kind != HostThis:
		r.requireAddress(res)
	case len(res.Hosts) > 2:
		r.warn(s.Pos, "Resource "+res.Name+":\n\tUse explicit 'connection' sections (or a 'connection-mesh' section) with more than two 'on' sections."+
			"\n\tWithout one no host has a peer. Add this line to the resource: "+res.FullMesh())
	}
}

// FullMesh returns the statement that connects each host of r with all others.
func (r *Resource) FullMesh() string {
	text := "connection-mesh { hosts"
	for _, h := range r.Hosts {
		text += " " + h.reference()
	}
	return text + "; }"
}

func (r *Resources) requireAddress(res *Resource) {
	for _, h := range res.Hosts {
		if h.Address.IsZero() {
			fail(h.Section.Pos, refusal.Because("in resource %s, on %s { ... }: 'address' keyword missing.", res.Name, h.Name).
				Then("Add a line such as 'address 192.0.2.1:7789;' to the section of %s, with an IP address of that host.", h.Name))
		}
	}
}

// direct joins two hosts by the addresses of their host sections.
func direct(res *Resource, pos Pos, a, b *Host, net List) *Connection {
	c := &Connection{Pos: pos, Hosts: [2]*Host{a, b}, Net: inherit(res.Name, nil).from(net).all}
	c.refs = [2]string{a.reference(), b.reference()}
	path := &Path{Pos: pos}
	for i, h := range c.Hosts {
		if h.Address.IsZero() {
			fail(h.Section.Pos, refusal.Because("in resource %s, on %s { ... }: 'address' keyword missing.", res.Name, h.Name).
				Then("Add a line such as 'address 192.0.2.1:7789;' to the section of %s, with an IP address of that host.", h.Name))
		}
		path.Ends[i] = Endpoint{Address: h.Address, Proxy: h.Section.Proxy}
	}
	c.Paths = append(c.Paths, path)
	checkPath(res, path)
	return c
}

// reference returns the name of h in a connection that has no section of its own.
func (h *Host) reference() string {
	switch {
	case h.Section.Kind != HostFloating:
		return h.Name
	case h.Address.Family == "ipv4":
		return h.Address.HostPort()
	}
	return h.Address.Family + " " + h.Address.HostPort()
}

func (r *Resources) mesh(res *Resource, m *MeshSection, net List) {
	all := inherit(res.Name, nil).from(m.Net.group(GroupNet)).from(net).all
	var hosts []*Host
	for _, name := range m.Hosts {
		h := res.HostNamed(name)
		if h == nil {
			fail(m.Pos, refusal.Because("in resource %s:\n\tThere is no 'on' section for hostname '%s' named in the connection-mesh", res.Name, name).
				Then("Add a section 'on %s { ... }', or correct the name. %s", name, res.hostList()))
		}
		hosts = append(hosts, h)
	}
	for i, a := range hosts {
		for j, b := range hosts[i+1:] {
			c := direct(res, m.Pos, a, b, nil)
			c.refs = [2]string{a.inMesh(m.Hosts[i]), b.inMesh(m.Hosts[i+1+j])}
			c.Net = all
			res.Connections = append(res.Connections, c)
		}
	}
}

// inMesh returns the name under which dumps show a host that a mesh calls name. If the two differ, as by a domain, that
// is the name in the host's section.
func (h *Host) inMesh(name string) string {
	if h.Name == name || slices.Contains(h.Names, name) {
		return name
	}
	return h.Name
}

// written resolves a connection section.
func written(res *Resource, s *ConnectionSection, net List) *Connection {
	c := &Connection{Section: s, Pos: s.Pos}
	c.Net = inherit(res.Name, s.Net.group(GroupNet)).from(net).all
	if len(s.Ends) > 0 {
		c.addPath(res, s.Pos, s.Ends)
	}
	for _, path := range s.Paths {
		c.addPath(res, path.Pos, path.Ends)
	}
	for _, v := range s.Volumes {
		if c.Hosts[0].Volume(v.VNR) == nil {
			fail(v.Pos, refusal.Because("in resource %s: volume %d of the connection is not defined on %s", res.Name, v.VNR, c.Hosts[0].Name).
				Then("Remove the section 'volume %d' from the connection, or define that volume for its hosts.", v.VNR))
		}
	}
	return c
}

// addPath appends a path between the hosts that its ends name.
func (c *Connection) addPath(res *Resource, pos Pos, ends []EndSection) {
	path := &Path{Pos: pos}
	var hosts [2]*Host
	for i, e := range ends {
		hosts[i] = hostOf(res, e)
		path.Ends[i] = endpoint(res, hosts[i], e)
	}
	switch {
	case c.Hosts[0] == nil:
		c.Hosts, c.refs = hosts, [2]string{cmp.Or(ends[0].Host, hosts[0].reference()), cmp.Or(ends[1].Host, hosts[1].reference())}
	case hosts == [2]*Host{c.Hosts[1], c.Hosts[0]}:
		path.Ends[0], path.Ends[1] = path.Ends[1], path.Ends[0]
	case hosts != c.Hosts:
		fail(pos, refusal.Because("in resource %s: all paths of a connection have to join the same two hosts, not %s and %s as well as %s and %s", res.Name, c.Hosts[0].Name, c.Hosts[1].Name, hosts[0].Name, hosts[1].Name).
			Then("Move this path into a 'connection' section of its own."))
	}
	checkPath(res, path)
	c.Paths = append(c.Paths, path)
}

// hostOf finds the host at an end, by its name or else by its address.
func hostOf(res *Resource, e EndSection) *Host {
	if e.byAddress() {
		i := slices.IndexFunc(res.Hosts, func(h *Host) bool { return h.Address == e.Address })
		if i < 0 {
			fail(e.Pos, refusal.Because("in resource %s: no 'floating' or 'on' section has the address %s", res.Name, e.Address.HostPort()).
				Then("Write the address of one of the host sections here, or name the host with 'host NAME;'."))
		}
		return res.Hosts[i]
	}
	h := res.HostNamed(e.Host)
	if h == nil {
		fail(e.Pos, refusal.Because("in resource %s a hostname (\"%s\") is given\n\twith a \"host\" keyword, has no matching host section (\"on\" keyword)", res.Name, e.Host).
			Then("Add a section 'on %s { ... }', or correct the name. %s", e.Host, res.hostList()))
	}
	return h
}

func (e EndSection) byAddress() bool { return e.Host == "" && !e.Address.IsZero() }

func endpoint(res *Resource, h *Host, e EndSection) Endpoint {
	a := e.Address
	if a.IsZero() {
		a = h.Address
	}
	if e.Port != 0 {
		a.Port = e.Port
	}
	if a.IsZero() {
		fail(e.Pos, refusal.Because("in resource %s: host %s has no 'address', neither here nor in its host section", res.Name, h.Name).
			Then("Write it as in 'host %s address 192.0.2.1:7789;', with an IP address of that host.", h.Name))
	}
	proxy := e.Proxy
	if proxy == nil {
		proxy = h.Section.Proxy
	}
	return Endpoint{Host: e.Host, Address: a, Outside: e.Outside, Proxy: proxy}
}

func checkPath(res *Resource, path *Path) {
	if a := path.Ends[0].Address; a == path.Ends[1].Address && path.Ends[0].Proxy == nil {
		pos := path.Pos
		if pos.File == "" {
			pos = res.Section.Pos
		}
		fail(pos, refusal.Because("in resource %s %s is used for both endpoints", res.Name, a).
			Then("Give each host its own IP address: the one at which the other host reaches it."))
	}
	if (path.Ends[0].Proxy == nil) != (path.Ends[1].Proxy == nil) {
		fail(res.Section.Pos, refusal.Because("in resource %s:\n\tEither all 'on' sections must contain a proxy subsection, or none.", res.Name).
			Then("Give each host a 'proxy' section, or remove all of them."))
	}
}

// peerDevices works out the options of every volume in both directions. What
// the volume sections of the two hosts say counts for both.
func (c *Connection) peerDevices(res *Resource) {
	var disk List
	own := map[int]List{}
	if c.Section != nil {
		disk = c.Section.Disk.group(GroupPeerDevice)
		for _, v := range c.Section.Volumes {
			own[v.VNR] = v.Disk.group(GroupPeerDevice)
		}
	}
	c.peer = [2]map[int]List{{}, {}}
	for _, a := range c.Hosts[0].Volumes {
		b := c.Hosts[1].Volume(a.VNR)
		list := inherit(res.Name, own[a.VNR]).from(disk).from(a.PeerDeviceOptions).from(b.PeerDeviceOptions).all
		c.peer[0][a.VNR] = forDiskless(list, b)
		c.peer[1][a.VNR] = forDiskless(list, a)
	}
}

// forDiskless adds the options that follow from a diskless peer: it needs no bitmap, and it may be configured not to
// break ties for quorum. An explicit "bitmap yes" wins, so that a peer which lacks its disk for a time keeps its bitmap
// slot.
func forDiskless(list List, peer *Volume) List {
	if !peer.Diskless() {
		return list
	}
	bitmap := Find(SectionDisk, "bitmap")
	if value, isSet := list.Get(bitmap); !isSet || bitmap.Same(value, "no") {
		list = withLast(list, bitmap)
	}
	if peer.NoTieBreaker {
		list = withLast(list, Find(SectionDisk, "peer-tiebreaker"))
	}
	return list
}

// withLast returns list with "o no" at its end instead of what it says about o.
func withLast(list List, o *Option) List {
	var out List
	for _, s := range list {
		if s.Option != o {
			out = append(out, s)
		}
	}
	return append(out, Setting{Option: o, Value: "no"})
}
