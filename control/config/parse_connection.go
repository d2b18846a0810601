package config

import (
	"strings"

	"github.com/urbd/urbd/internal/cli/refusal"
)

func (p *parser) connection(r *ResourceSection, t token) {
	c := &ConnectionSection{Pos: t.pos, PeerNodeID: -1}
	r.Connections = append(r.Connections, c)
	if n := p.lx.peek(); n.isName() {
		c.Name = p.lx.next().text
		p.warn(t.pos, "explicitly named connections are deprecated!\n\tits name ('%s') will be ignored", c.Name)
	}
	owner := r.Name + ":connection " + t.pos.String()
	end := p.oneOfTwo(&c.Ends, "connection")
	p.block([]statement{
		{"host", end},
		{"address", end},
		{"path", func(t token) { c.Paths = append(c.Paths, p.path(t)) }},
		{"net", func(t token) { c.Net = p.section(SectionNet, t, c.Net, owner) }},
		{"disk", func(t token) { c.Disk = p.peerDeviceSection(t, owner) }},
		{"volume", func(t token) { p.peerVolume(c, t, owner) }},
		{"_peer_node_id", func(token) { c.PeerNodeID = p.integer("node id", 0, maxNodeID); p.want(";") }},
		{"_cstate", func(token) { c.State = p.name("connection state").text; p.want(";") }},
		{"_is_standalone", func(token) { c.State = "StandAlone"; p.want(";") }},
	})
	checkEnds(c)
}

// checkEnds makes sure that a connection says which two hosts it joins, either
// once or per path.
func checkEnds(c *ConnectionSection) {
	switch {
	case c.PeerNodeID >= 0:
	case len(c.Ends) > 0 && len(c.Paths) > 0:
		fail(c.Pos, refusal.Because("Explicit and implicit paths not allowed").
			Then("Put each pair of 'host' statements of this connection into a section 'path { ... }'."))
	case len(c.Ends) == 1:
		fail(c.Pos, refusal.Because("connection with a single host not allowed:\n\tMissing statement 'host <PEER> '.").
			Then("Name exactly two hosts there, as in 'host alpha; host beta;'."))
	case len(c.Ends) == 0 && len(c.Paths) == 0:
		fail(c.Pos, refusal.Because("connection without a single path (maybe empty?) not allowed").
			Then("Name exactly two hosts there, as in 'host alpha; host beta;'."))
	default:
		for _, path := range c.Paths {
			if len(path.Ends) != 2 {
				fail(path.Pos, refusal.Because("a path needs two 'host' statements, this one has none").
					Then("Name exactly two hosts there, as in 'host alpha; host beta;'."))
			}
		}
	}
}

// peerDeviceSection parses a disk section that may hold only what differs from
// peer to peer.
func (p *parser) peerDeviceSection(t token, owner string) *Settings {
	p.once(t.pos, "disk section '"+owner+":disk'")
	s := &Settings{Pos: t.pos}
	p.settings(s, SectionDisk, owner, []Group{GroupPeerDevice})
	return s
}

func (p *parser) peerVolume(c *ConnectionSection, t token, owner string) {
	v := &PeerVolumeSection{Pos: t.pos, VNR: p.integer("volume number", 0, maxVolume)}
	owner += " " + volumeName(v.VNR)
	p.once(t.pos, "volume section '"+owner+"'")
	c.Volumes = append(c.Volumes, v)
	p.block([]statement{
		{"disk", func(t token) { v.Disk = p.peerDeviceSection(t, owner) }},
	})
}

func (p *parser) path(t token) *PathSection {
	path := &PathSection{Pos: t.pos}
	end := p.oneOfTwo(&path.Ends, "path")
	p.block([]statement{
		{"host", end},
		{"address", end},
		{"_this_host", func(token) { path.Local = p.address(); p.want(";") }},
		{"_remote_host", func(token) { path.Remote = p.address(); p.want(";") }},
	})
	shown := !path.Local.IsZero() && !path.Remote.IsZero()
	if len(path.Ends) != 2 && (len(path.Ends) > 0 || !shown) {
		fail(t.pos, refusal.Because("a path needs two 'host' statements, this one has %d", len(path.Ends)).
			Then("Name exactly two hosts there, as in 'host alpha; host beta;'."))
	}
	if !shown {
		path.Local, path.Remote = Address{}, Address{}
	}
	return path
}

// oneOfTwo returns the function that parses one end of a connection or a path. That function refuses a third end.
func (p *parser) oneOfTwo(ends *[]EndSection, of string) func(token) {
	return func(t token) {
		if len(*ends) == 2 {
			fail(t.pos, refusal.Because("only two 'host' keywords per %s allowed", of).
				Then("Write one section for each pair of hosts, or connect all of them with 'connection-mesh { hosts alpha beta gamma; }'."))
		}
		*ends = append(*ends, p.end(t))
	}
}

// end parses the rest of "host NAME [address A | port N] [via ...];", or of "address A [via ...];",
// which is how floating hosts are named.
func (p *parser) end(t token) EndSection {
	e := EndSection{Pos: t.pos}
	if t.is("address") {
		e.Address = p.address()
	} else {
		e.Host = p.name("host name").text
	}
	for {
		t := p.lx.next()
		switch {
		case t.is("address"):
			e.Address = p.address()
		case t.is("port"):
			e.Port = parsePort(p.lx.next())
		case t.is("via"):
			if p.via(&e) {
				return e
			}
		case t.is(";"):
			return e
		default:
			expected(t, "address", "port", "via", ";")
		}
	}
}

// via parses what follows "via". It returns true if that ends the statement, as a proxy section does, which needs no
// semicolon.
func (p *parser) via(e *EndSection) bool {
	t := p.lx.next()
	switch {
	case t.is("proxy"):
		e.Proxy = p.proxy(t, t.pos.String())
		p.accept(";")
		return true
	case t.is("outside-address"):
		e.Outside = p.address()
		return false
	}
	expected(t, "proxy", "outside-address")
	return false
}

func volumeName(vnr int) string { return "volume " + itoa(vnr) }

func absoluteTo(file, name string) string {
	if strings.HasPrefix(name, "/") {
		return name
	}
	return file[:strings.LastIndexByte(file, '/')+1] + name
}
