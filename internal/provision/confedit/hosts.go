package confedit

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/urbd/urbd/control/config"
)

// This file adds, changes and removes the "on" sections of a resource. The editor changes the text one statement at a
// time, and finds each place anew in the outline, a parse tree with byte positions. In the end the result is parsed in
// full, and refused unless exactly the wanted hosts have changed.

// Host is what an edit may change about a node.
type Host struct {
	Name     string         `json:"Name"`
	ID       int            `json:"ID"`
	Address  config.Address `json:"Address"`
	Disk     string         `json:"Disk"`     // It is empty for a node without a disk.
	MetaDisk string         `json:"MetaDisk"` // It is empty for internal meta data.
}

// HostOf returns the Host of a resource with one volume.
func HostOf(h *config.Host) Host {
	host := Host{Name: h.Name, ID: h.NodeID, Address: h.Address}
	if len(h.Volumes) > 0 && !h.Volumes[0].Diskless() {
		v := h.Volumes[0]
		host.Disk = v.Disk
		if v.MetaDisk != "internal" {
			host.MetaDisk = v.MetaDisk
		}
	}
	return host
}

// WithHosts returns the file with exactly these hosts. An error says what keeps the file from being edited.
func (f File) WithHosts(hosts []Host) (File, error) {
	before, err := f.decode().meaning()
	if err != nil {
		return f, err
	}
	var kept, removed []string
	isSame := len(hosts) == len(before.Hosts)
	for _, h := range before.Hosts {
		isSame = isSame && slices.Contains(hosts, HostOf(h))
		if slices.ContainsFunc(hosts, func(o Host) bool { return h.Is(o.Name) }) {
			kept = append(kept, h.Name)
		} else {
			removed = append(removed, h.Name)
		}
	}
	if isSame {
		return f, nil
	}
	nodesChange := len(removed) > 0 || len(kept) < len(hosts)
	if err := checkEditable(before, nodesChange); err != nil {
		return f, err
	}
	e := &editor{decoded: f.decode(), before: before}
	for _, h := range hosts {
		if old := before.Host(h.Name, func(config.Address) bool { return false }); old != nil {
			e.changeHost(old, h, nodesChange)
		} else {
			e.addHost(h)
		}
	}
	for _, name := range removed {
		e.removeHost(name)
	}
	if len(hosts) > 2 && len(before.Section.Meshes)+len(before.Section.Connections) == 0 {
		e.addMesh()
	}
	if err := e.verify(hosts); err != nil {
		return f, err
	}
	return f.with(e.Text)
}

// meaning parses the resource alone, without the rest of the configuration.
func (f decoded) meaning() (*config.Resource, error) {
	s := f.section()
	if s == nil {
		return nil, f.errNoSection()
	}
	text := f.Text[s.start:s.end]
	if template := s.setting("template-file"); template != nil { // It has only options, and lies in another file.
		text = replace(text, span{template.start - s.start, template.end - s.start}, "")
	}
	tree, err := config.Parse("the resource", []byte(text))
	if err != nil {
		return nil, err
	}
	all, err := tree.Resolve()
	if err != nil {
		return nil, err
	}
	return all.List[0], nil
}

func checkEditable(r *config.Resource, nodesChange bool) error {
	if len(r.Hosts) == 0 {
		return errors.New("it has no host that a new one could be like")
	}
	for _, h := range r.Hosts {
		switch {
		case h.Section.Kind != config.HostOn || len(h.Names) != 1:
			return errors.New("it has a host that is floating, is stacked, or has several names")
		case len(h.Volumes) != 1:
			return errors.New("the resource has several volumes")
		case h.Volumes[0].MetaIndex >= 0:
			return errors.New("its meta data are in a numbered place of a meta disk")
		case !utf8.ValidString(h.Name + h.Volumes[0].Disk + h.Volumes[0].MetaDisk): // The nodes exchange these names as JSON.
			return errors.New("it has the name of a host or a disk that is not UTF-8")
		case nodesChange && h.Section.Proxy != nil:
			return errors.New("it has a proxy section")
		}
	}
	meshes := r.Section.Meshes
	switch {
	case !nodesChange:
	case len(r.Section.Connections) > 0:
		return errors.New("it has connection sections, and each pair of nodes needs its own")
	case len(meshes) > 1 || len(meshes) == 1 && len(meshes[0].Hosts) != len(r.Hosts):
		return errors.New("it does not have one connection-mesh of all hosts")
	}
	return nil
}

// editor changes a file step by step.
type editor struct {
	decoded
	before *config.Resource
}

func (e *editor) host(name string) *statement { return e.section().section("on", name) }

// indent returns one level of the file's indentation.
func (e *editor) indent() string {
	indent, _ := indentOf(e.Text, e.section().section("on").start)
	return cmp.Or(indent, "\t")
}

// volume returns the section that has the disk statement of a host or would have it, or nil.
func (e *editor) volume(name string) *statement {
	if e.before.Hosts[0].Volumes[0].Implicit {
		return e.host(name)
	}
	return e.host(name).section("volume")
}

// inVolume puts statements into a volume section, unless the resource is written without those.
func (e *editor) inVolume(lines ...string) []string {
	if v := e.before.Hosts[0].Volumes[0]; !v.Implicit && len(lines) > 0 {
		return braced("volume "+strconv.Itoa(v.VNR), e.indent(), lines)
	}
	return lines
}

// shared returns what the resource says of the volume for all hosts.
func (e *editor) shared() config.VolumeSection {
	if all := e.before.Section.Volumes; len(all) > 0 {
		return *all[0]
	}
	return config.VolumeSection{Minor: -1}
}

func (h Host) diskValue() string {
	if h.Disk == "" {
		return "none"
	}
	return quoted(h.Disk)
}

func (h Host) metaValue() string {
	if h.MetaDisk == "" {
		return "internal"
	}
	return quoted(h.MetaDisk)
}

// AddressValue returns the address as the configuration has it.
func (h Host) AddressValue() string {
	if h.Address.Family == "ipv4" {
		return h.Address.HostPort()
	}
	return h.Address.Family + " " + h.Address.HostPort()
}

func (e *editor) changeHost(old *config.Host, h Host, needsID bool) {
	was := HostOf(old)
	if was.ID != h.ID || needsID && e.before.DerivedIDs {
		e.setInHost(old.Name, "node-id", strconv.Itoa(h.ID))
	}
	if was.Address != h.Address {
		e.setInHost(old.Name, "address", h.AddressValue())
	}
	if was.Disk == h.Disk && was.MetaDisk == h.MetaDisk {
		return
	}
	for _, keyword := range []string{"meta-disk", "flexible-meta-disk"} {
		if s := e.volume(old.Name).setting(keyword); s != nil && (h.Disk == "" || was.Disk == "" || was.MetaDisk != h.MetaDisk) {
			e.Text = cut(e.Text, s.span)
		}
	}
	if was.Disk != h.Disk {
		e.setInVolume(old.Name, "disk", h.diskValue())
	}
	hasOwn := cmp.Or(e.volume(old.Name).setting("meta-disk"), e.volume(old.Name).setting("flexible-meta-disk")) != nil
	if h.Disk != "" && !hasOwn && e.shared().MetaDisk != cmp.Or(h.MetaDisk, "internal") {
		e.setInVolume(old.Name, "meta-disk", h.metaValue())
	}
}

func (e *editor) setInHost(name, keyword, value string) { e.set(e.host(name), keyword, value) }

func (e *editor) setInVolume(name, keyword, value string) {
	if v := e.volume(name); v != nil {
		e.set(v, keyword, value)
	} else {
		e.Text = insertInto(e.Text, e.host(name), e.inVolume(keyword+" "+value+";")...)
	}
}

func (e *editor) set(in *statement, keyword, value string) {
	if s := in.setting(keyword); s != nil {
		e.Text = replace(e.Text, s.arguments(), value)
	} else {
		e.Text = insertInto(e.Text, in, keyword+" "+value+";")
	}
}

// addHost writes a section behind the last one. The new host gets the device of the first host.
func (e *editor) addHost(h Host) {
	var volume []string
	shared := e.shared()
	if device := e.volume(e.before.Hosts[0].Name).setting("device"); shared.Minor < 0 && device != nil {
		volume = append(volume, e.Text[device.start:device.end])
	}
	if shared.Disk != cmp.Or(h.Disk, "none") {
		volume = append(volume, "disk "+h.diskValue()+";")
	}
	if h.Disk != "" && shared.MetaDisk != cmp.Or(h.MetaDisk, "internal") {
		volume = append(volume, "meta-disk "+h.metaValue()+";")
	}
	body := append([]string{fmt.Sprintf("node-id %d;", h.ID), "address " + h.AddressValue() + ";"}, e.inVolume(volume...)...)
	all := e.section().sections("on")
	last := all[len(all)-1]
	e.Text = insertAfter(e.Text, last, braced("on "+spelledLike(e.Text, last.words[1], h.Name), e.indent(), body)...)
	if hosts := e.section().section("connection-mesh").setting("hosts"); hosts != nil {
		model := hosts.words[len(hosts.words)-1]
		e.Text = replace(e.Text, span{model.end, model.end}, " "+spelledLike(e.Text, model, h.Name))
	}
}

func (e *editor) removeHost(name string) {
	e.Text = cut(e.Text, e.host(name).span)
	if hosts := e.section().section("connection-mesh").setting("hosts"); hosts != nil {
		isGone := func(w word) bool { return e.before.HostNamed(w.text) == e.before.HostNamed(name) }
		if i := slices.IndexFunc(hosts.words[1:], isGone); i >= 0 {
			e.Text = cut(e.Text, hosts.words[1+i].span)
		}
	}
}

func (e *editor) addMesh() {
	var names []string
	all := e.section().sections("on")
	for _, s := range all {
		names = append(names, e.Text[s.words[1].start:s.words[1].end])
	}
	e.Text = insertAfter(e.Text, all[len(all)-1], "connection-mesh { hosts "+strings.Join(names, " ")+"; }")
}

// verify parses the result, and checks that the edits have done all that was wanted, and no more.
func (e *editor) verify(hosts []Host) error {
	after, err := e.meaning()
	if err != nil {
		return fmt.Errorf("the result would not be valid (%w)", err)
	}
	isRight := len(after.Hosts) == len(hosts) && settingsOf(after) == settingsOf(e.before)
	for _, h := range after.Hosts {
		isRight = isRight && slices.ContainsFunc(hosts, func(want Host) bool {
			got := HostOf(h)
			got.Name = want.Name
			return h.Is(want.Name) && got == want
		})
	}
	if len(after.Section.Connections) == 0 && len(after.Section.Meshes) < 2 {
		isRight = isRight && len(after.Connections) == len(hosts)*(len(hosts)-1)/2
	}
	if !isRight {
		return errors.New("the result would not mean what is wanted")
	}
	return nil
}

// settingsOf returns all that the resource says outside of its hosts and meshes.
func settingsOf(r *config.Resource) string {
	s := *r.Section
	s.Hosts, s.Meshes = nil, nil
	return dump(&s)
}

func dump(s *config.ResourceSection) string {
	var b strings.Builder
	_ = (&config.Tree{Resources: []*config.ResourceSection{s}}).Dump(&b, config.DumpStyle{Complete: true}) // A Builder does not fail.
	return b.String()
}
