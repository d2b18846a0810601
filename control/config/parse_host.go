package config

import (
	"net/netip"
	"strconv"
	"strings"

	"github.com/urbd/urbd/internal/cli/refusal"
)

func newHost(pos Pos, kind HostKind) *HostSection {
	return &HostSection{Pos: pos, Kind: kind, NodeID: -1}
}

func (p *parser) on(r *ResourceSection, t token) {
	h := newHost(t.pos, HostOn)
	h.Names = p.names("host name")
	for _, name := range h.Names {
		p.once(t.pos, "on section '"+r.Name+":"+name+"'")
	}
	p.host(r, h, r.Name+":"+h.Names[0])
}

func (p *parser) stacked(r *ResourceSection, t token) {
	h := newHost(t.pos, HostStacked)
	h.Lower = p.name("resource name").text
	p.once(t.pos, "stacked-on-top-of section '"+r.Name+":"+h.Lower+"'")
	p.host(r, h, r.Name+":"+h.Lower)
}

func (p *parser) floating(r *ResourceSection, t token) {
	h := newHost(t.pos, HostFloating)
	h.Address = p.address()
	p.once(t.pos, "floating section '"+r.Name+":"+h.Address.HostPort()+"'")
	if p.accept(";") {
		r.Hosts = append(r.Hosts, h)
		return
	}
	p.host(r, h, r.Name+":"+h.Address.HostPort())
}

// thisHost parses what show says about the local host.
func (p *parser) thisHost(r *ResourceSection, t token) {
	p.once(t.pos, "_this_host section '"+r.Name+"'")
	p.host(r, newHost(t.pos, HostThis), r.Name+":_this_host")
}

// host parses the braces of a host section.
func (p *parser) host(r *ResourceSection, h *HostSection, owner string) {
	r.Hosts = append(r.Hosts, h)
	volumes := volumeHolder{&h.Volumes, owner}
	all := []statement{
		{"node-id", func(t token) {
			p.once(t.pos, "node-id statement '"+owner+":node-id'")
			h.NodeID = p.integer("node id", 0, maxNodeID)
			p.want(";")
		}},
		{"address", func(t token) { p.hostAddress(h, t, owner) }},
		{"disk", func(t token) { p.diskOrOptions(volumes.disk(t), t, owner) }},
		{"options", func(t token) { h.Options = p.section(SectionOptions, t, h.Options, owner) }},
		{"proxy", func(t token) { h.Proxy = p.proxy(t, owner) }},
	}
	p.block(append(all, p.volumeStatements(volumes)...))
}

// disk returns the implicit volume that a disk statement or section belongs to.
func (h volumeHolder) disk(t token) *VolumeSection { return h.implicit(t.pos) }

func (p *parser) hostAddress(h *HostSection, t token, owner string) {
	if h.Kind == HostFloating {
		fail(t.pos, refusal.Because("address statement not allowed for floating {} host sections").
			Then("Remove this line: the address behind 'floating' is the address of the host."))
	}
	p.once(t.pos, "address statement '"+owner+":address'")
	h.Address = p.address()
	p.want(";")
}

// proxy parses "on NAMES { inside; outside; options }".
func (p *parser) proxy(t token, owner string) *ProxySection {
	p.once(t.pos, "proxy section '"+owner+":proxy'")
	p.warn(t.pos, "urbd does not drive DRBD Proxy: it connects to the inside address, where you have to run a proxy yourself")
	p.want("on")
	x := &ProxySection{Pos: t.pos, Names: p.names("host name")}
	owner += ":proxy"
	end := func(to *Address) func(token) {
		return func(token) { *to = p.address(); p.want(";") }
	}
	p.block([]statement{
		{"inside", end(&x.Inside)},
		{"outside", end(&x.Outside)},
		{"options", func(t token) { x.Options = p.section(SectionProxy, t, x.Options, owner) }},
		{"proxy", func(t token) { x.Options = p.section(SectionProxy, t, x.Options, owner) }},
	})
	if x.Inside.IsZero() || x.Outside.IsZero() {
		fail(t.pos, refusal.Because("in section: proxy on %s { ... }: 'inside' or 'outside' keyword missing.", strings.Join(x.Names, " ")).
			Then("Give the section both an 'inside ADDRESS:PORT;' and an 'outside ADDRESS:PORT;'."))
	}
	return x
}

// address parses "[family] addr:port".
func (p *parser) address() Address {
	a := Address{Family: "ipv4"}
	t := p.lx.peek()
	explicit := true
	switch t.text {
	case "ipv4", "ipv6", "ssocks", "sdp":
		a.Family = t.text
		p.lx.next()
	case "sci":
		a.Family = "ssocks"
		p.lx.next()
	default:
		explicit = false
	}
	pos := p.lx.peek().pos
	if p.lx.peek().is("[") {
		p.lx.next()
		a.Addr, pos = p.lx.bracketed()
	} else if addr, port, ok := p.lx.bareIPv6(); ok {
		a.Addr = addr
		a.Port = parsePort(token{kind: tokWord, text: port, pos: pos})
	} else {
		a.Addr = p.name("address").text
	}
	if a.Port == 0 {
		p.want(":")
		a.Port = parsePort(p.lx.next())
	}
	checkAddress(&a, explicit, pos)
	return a
}

// checkAddress compares the address with its family; an IPv6 one needs no family
// written before it.
func checkAddress(a *Address, explicit bool, pos Pos) {
	ip, err := netip.ParseAddr(a.Addr)
	switch {
	case err != nil:
		fail(pos, refusal.Because("Parse error: 'IPv4 address | [IPv6 address]' expected,\n\tbut got '%s'%s", a.Addr, adviseOnAddress(a.Addr)).
			Then("Write the address as in '192.0.2.1:7789' or '[2001:db8::1]:7789'."))
	case ip.Is4() && a.Family == "ipv6":
		fail(pos, refusal.Because("Parse error: 'IPv6 address in brackets' expected,\n\tbut got '%s'", a.Addr).
			Then("Remove 'ipv6' before an IPv4 address, or write an address such as '[2001:db8::1]:7789'."))
	case ip.Is6() && !explicit:
		a.Family = "ipv6"
	case ip.Is6() && a.Family != "ipv6":
		fail(pos, refusal.Because("Parse error: 'IPv4 address' expected after %s,\n\tbut got '%s'", a.Family, a.Addr).
			Then("Remove '%s' before an IPv6 address.", a.Family))
	}
}

func parsePort(t token) int {
	n, err := strconv.Atoi(t.text)
	if t.kind != tokWord || err != nil || n < 1 || n > maxPort {
		expected(t, "port number from 1 to 65535")
	}
	return n
}
