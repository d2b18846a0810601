package config

// The output of show is a configuration too: what runs can be saved and brought up again.
// Its one host is whatever machine reads it, and each connection says who the peer is.

// shown resolves a connection as show prints it.
func shown(res *Resource, s *ConnectionSection) *Connection {
	here := res.Hosts[0]
	c := &Connection{Section: s, Pos: s.Pos, Net: s.Net.group(GroupNet), refs: [2]string{"_this_host", "_remote_host"}}
	name, _ := c.Net.Get(Find(SectionNet, "_name"))
	there := &Host{Section: &HostSection{Pos: s.Pos, NodeID: s.PeerNodeID}, Name: name, NodeID: s.PeerNodeID}
	for _, v := range here.Volumes { // The output does not say whether the peer has a disk, but it lists the options that would follow from that.
		there.Volumes = append(there.Volumes, &Volume{Section: v.Section, VNR: v.VNR, Minor: v.Minor, Implicit: v.Implicit})
	}
	c.Hosts = [2]*Host{here, there}
	for _, p := range s.Paths {
		c.Paths = append(c.Paths, &Path{Pos: p.Pos, Ends: [2]Endpoint{{Address: p.Local}, {Address: p.Remote}}})
	}
	return c
}
