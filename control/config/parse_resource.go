package config

import (
	"strconv"
	"strings"

	"github.com/urbd/urbd/internal/cli/refusal"
)

// Ranges of numbers in the language.
const (
	maxVolume  = 65534
	maxMinor   = 1<<20 - 1
	maxNodeID  = 31
	maxMDIndex = 255
	maxPort    = 65535
)

func (p *parser) resource(t token) {
	name := p.name("resource name")
	checkResourceName(name)
	p.once(name.pos, "resource section '"+name.text+"'")
	r := &ResourceSection{Pos: t.pos, Body: p.lx.peek().pos, Name: name.text}
	p.tree.Resources = append(p.tree.Resources, r)
	p.block(p.resourceStatements(r))
}

func checkResourceName(t token) {
	bad := strings.IndexFunc(t.text, func(c rune) bool { return c <= ' ' || c == 0x7f || c == '/' })
	if t.text == "." || t.text == ".." {
		fail(t.pos, refusal.Because("Parse error: '%s' cannot be the name of a resource, because in a path it means another folder.", t.text).
			Then("Choose another name, such as 'data' or 'r0'."))
	}
	if t.text == "" || t.text == "all" || len(t.text) > 127 || bad >= 0 {
		fail(t.pos, refusal.Because("Parse error: resource name of 1 to 127 characters without blanks and '/', other than 'all', expected,\n\tbut got %s", t.got()).
			Then("Choose another name, such as 'data' or 'r0'."))
	}
}

func (p *parser) resourceStatements(r *ResourceSection) []statement {
	volumes := volumeHolder{&r.Volumes, "resource " + r.Name}
	all := []statement{
		{"disk", func(t token) {
			if p.lx.peek().is("{") {
				p.sectionOf(&r.Sections, SectionDisk, t, r.Name)
			} else {
				p.disk(volumes.implicit(t.pos), t, volumes.owner)
			}
		}},
		p.protocol(&r.Sections, r.Name),
		{"template-file", func(t token) { p.template(r, t) }},
		{"on", func(t token) { p.on(r, t) }},
		{"stacked-on-top-of", func(t token) { p.stacked(r, t) }},
		{"floating", func(t token) { p.floating(r, t) }},
		{"_this_host", func(t token) { p.thisHost(r, t) }},
		{"ignore-on", func(t token) { p.name("host name"); p.lx.skipBraces(t.pos) }},
		{"connection", func(t token) { p.connection(r, t) }},
		{"connection-mesh", func(t token) { p.mesh(r, t) }},
	}
	all = append(all, p.volumeStatements(volumes)...)
	return append(all, p.sectionStatements(&r.Sections, r.Name)...)
}

// template parses a template-file statement, and reads that file's common section. It replaces the configuration's
// common section for r.
func (p *parser) template(r *ResourceSection, t token) {
	p.once(t.pos, "template-file '"+r.Name+"'")
	name := p.name("file name")
	p.want(";")
	r.TemplateFile = absoluteTo(p.lx.file, name.text)
	src, err := p.readNamed(name.pos, r.TemplateFile)
	if err != nil {
		fail(name.pos, refusal.Because("Failed to open template file '%s'.\n\t%v", name.text, err).
			Then("Create %s, or correct the name. A relative name begins at the folder of this file.", r.TemplateFile))
	}
	outer := p.lx
	defer func() { p.lx = outer }()
	p.lx = newLexer(r.TemplateFile, src)
	r.Template = p.commonBody(p.want("common"), "template of "+r.Name)
	if end := p.lx.next(); end.kind != tokEOF {
		expected(end, "end of file after the common section of a template")
	}
}

func (p *parser) mesh(r *ResourceSection, t token) {
	m := &MeshSection{Pos: t.pos}
	r.Meshes = append(r.Meshes, m)
	owner := r.Name + ":mesh " + t.pos.String()
	p.block([]statement{
		{"hosts", func(token) { m.Hosts = append(m.Hosts, p.names("host name")...); p.want(";") }},
		{"net", func(t token) { m.Net = p.section(SectionNet, t, m.Net, owner) }},
	})
}

// volumeHolder is a resource or a host while its volumes are parsed.
type volumeHolder struct {
	list  *[]*VolumeSection
	owner string
}

// implicit returns volume 0 of an object that doesn't say "volume 0 { }".
func (h volumeHolder) implicit(pos Pos) *VolumeSection {
	if len(*h.list) > 0 {
		if !(*h.list)[0].Implicit {
			fail(pos, refusal.Because("mixing explicit and implicit volumes is not allowed").
				Then("Put the 'device', 'disk' and 'meta-disk' of each volume into a section 'volume NUMBER { ... }', for all hosts. A volume without such a section is volume 0."))
		}
		return (*h.list)[0]
	}
	v := newVolume(pos, 0)
	v.Implicit = true
	*h.list = append(*h.list, v)
	return v
}

func newVolume(pos Pos, vnr int) *VolumeSection {
	return &VolumeSection{Pos: pos, VNR: vnr, Minor: -1, MetaIndex: -1}
}

// volumeStatements returns what defines volumes, except disk, which is also the
// name of a section.
func (p *parser) volumeStatements(h volumeHolder) []statement {
	return []statement{
		{"volume", func(t token) { p.volume(h, t) }},
		{"device", func(t token) { p.device(h.implicit(t.pos), t, h.owner) }},
		{"meta-disk", func(t token) { p.metaDisk(h.implicit(t.pos), t, h.owner) }},
		{"flexible-meta-disk", func(t token) { p.metaDisk(h.implicit(t.pos), t, h.owner) }},
	}
}

func (p *parser) volume(h volumeHolder, t token) {
	v := newVolume(t.pos, p.integer("volume number", 0, maxVolume))
	owner := h.owner + " " + volumeName(v.VNR)
	p.once(t.pos, "volume section '"+owner+"'")
	if len(*h.list) > 0 && (*h.list)[0].Implicit {
		fail(t.pos, refusal.Because("mixing explicit and implicit volumes is not allowed").
			Then("Put the 'device', 'disk' and 'meta-disk' of each volume into a section 'volume NUMBER { ... }', for all hosts. A volume without such a section is volume 0."))
	}
	*h.list = insertVolume(*h.list, v)
	p.block([]statement{
		{"device", func(t token) { p.device(v, t, owner) }},
		{"disk", func(t token) { p.diskOrOptions(v, t, owner) }},
		{"meta-disk", func(t token) { p.metaDisk(v, t, owner) }},
		{"flexible-meta-disk", func(t token) { p.metaDisk(v, t, owner) }},
		{"tiebreaker", func(t token) {
			v.TieBreaker = p.yesNo()
			p.want(";")
		}},
	})
}

// insertVolume keeps volumes in the order of their numbers.
func insertVolume(list []*VolumeSection, v *VolumeSection) []*VolumeSection {
	i := len(list)
	for i > 0 && list[i-1].VNR > v.VNR {
		i--
	}
	list = append(list, nil)
	copy(list[i+1:], list[i:])
	list[i] = v
	return list
}

func (p *parser) yesNo() string {
	t := p.lx.next()
	if !t.is("yes") && !t.is("no") {
		expected(t, "yes", "no")
	}
	return t.text
}

func (p *parser) diskOrOptions(v *VolumeSection, t token, owner string) {
	if p.lx.peek().is("{") {
		v.Options = p.section(SectionDisk, t, v.Options, owner)
		return
	}
	p.disk(v, t, owner)
}

func (p *parser) disk(v *VolumeSection, t token, owner string) {
	p.once(t.pos, "disk statement '"+owner+":disk'")
	v.Disk = p.name("block device | none").text
	if v.Disk == "" {
		fail(t.pos, refusal.Because("Parse error: 'block device | none' expected,\n\tbut got an empty string").
			Then("Name the lower disk as in 'disk /dev/sdb;', or write 'disk none;' for a node without one."))
	}
	p.want(";")
}

func (p *parser) metaDisk(v *VolumeSection, t token, owner string) {
	name, index := p.name("internal | block device").text, -1
	if name == "" {
		fail(t.pos, refusal.Because("Parse error: 'internal | block device' expected,\n\tbut got an empty string").
			Then("Write 'meta-disk internal;', or name a device as in 'meta-disk /dev/sdc;'."))
	}
	if name != "internal" && t.text == "meta-disk" && p.accept("[") {
		index = p.integer("index", 0, maxMDIndex)
		p.want("]")
	}
	p.want(";")
	if name == v.MetaDisk && index == v.MetaIndex {
		return // Repeating the same statement is allowed.
	}
	p.once(t.pos, "meta-disk statement '"+owner+":meta-disk'")
	v.MetaDisk, v.MetaIndex = name, index
}

// device parses "minor N", "/dev/drbdN" or "/dev/drbd_NAME minor N".
func (p *parser) device(v *VolumeSection, t token, owner string) {
	p.once(t.pos, "device statement '"+owner+":device'")
	if !p.accept("minor") {
		name := p.name("device name | minor")
		v.Device = name.text
		if !strings.HasPrefix(v.Device, "/") {
			v.Device = "/dev/" + v.Device
		}
		if !p.accept("minor") {
			v.Minor = minorOf(name)
			p.want(";")
			return
		}
		checkDeviceName(name)
		v.Minor = p.integer("minor number", 0, maxMinor)
		checkNumberedName(name, v.Minor)
		p.want(";")
		return
	}
	v.Minor = p.integer("minor number", 0, maxMinor)
	p.want(";")
}

// checkNumberedName refuses a name that says another minor: programs that are given
// it would write to another volume.
func checkNumberedName(name token, minor int) {
	for _, kind := range []string{"drbd", "ublkb"} {
		digits, ok := strings.CutPrefix(strings.TrimPrefix(name.text, "/dev/"), kind)
		if n, err := strconv.Atoi(digits); ok && err == nil && n != minor {
			fail(name.pos, refusal.Because("device name and explicit minor number must match.\n\tWrite 'device minor %d;', or a name such as '/dev/drbd_%s minor %d'.", minor, digits, minor).
				Then("Correct the name or the number: a program that is given this name would write to another volume."))
		}
	}
}

// minorOf takes the minor from a name such as /dev/drbd7.
func minorOf(name token) int {
	digits, ok := strings.CutPrefix(strings.TrimPrefix(name.text, "/dev/"), "drbd")
	n := 0
	for _, c := range digits {
		ok = ok && c >= '0' && c <= '9' && n <= maxMinor
		n = n*10 + int(c-'0')
	}
	if !ok || digits == "" || n > maxMinor {
		fail(name.pos, refusal.Because("Parse error: '/dev/drbd<minor> | <name> minor <number>' expected,\n\tbut got '%s'", name.text).
			Then("Write it as in 'device minor 1;', which makes /dev/drbd1. The lower disk belongs behind 'disk'."))
	}
	return n
}

// checkDeviceName accepts what udev can make a link of: below /dev, not outside.
func checkDeviceName(name token) {
	rest := strings.TrimPrefix(name.text, "/dev/")
	if rest == "" || strings.HasPrefix(rest, "/") || strings.Contains("/"+rest+"/", "/../") {
		fail(name.pos, refusal.Because("Parse error: a device name below /dev/ expected,\n\tbut got '%s'", name.text).
			Then("Write it as in 'device minor 1;' or 'device /dev/drbd_data minor 1;'."))
	}
}
