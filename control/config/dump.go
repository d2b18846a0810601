package config

import (
	"bytes"
	"fmt"
	"io"
	"strconv"
	"strings"
)

// DumpStyle says how Dump differs from what drbdadm 9.22 prints.
type DumpStyle struct {
	// Complete also prints what drbdadm's dump forgets: udev-always-use-vnr
	// and the volumes of stacked host sections. Parsing a complete dump gives
	// the same tree again.
	Complete bool
	// Head returns the comment lines before a resource; nil means none.
	Head func(*ResourceSection) []string
	// StackedOn returns the hosts of the resource below, which are printed in a
	// comment at the top of a stacked host section; nil means no comment.
	StackedOn func(lower string) []string
}

// StyleFor returns the style of "drbdadm dump" on a node, which says of every
// resource whether it concerns that node.
func (r *Resources) StyleFor(node string, local func(Address) bool) DumpStyle {
	byName := map[string]*Resource{}
	for _, res := range r.List {
		byName[res.Name] = res
	}
	head := func(s *ResourceSection) []string {
		res := byName[s.Name]
		ignored, stacked := "not ignored", "not stacked"
		if res.Host(node, local) == nil {
			ignored = "ignored"
		}
		if res.Stacked {
			stacked = "stacked"
		}
		return []string{
			fmt.Sprintf("resource %s on %s: %s, %s", s.Name, node, ignored, stacked),
			fmt.Sprintf("defined at %s:%d", s.Body.File, s.Body.Line),
		}
	}
	return DumpStyle{Head: head, StackedOn: func(lower string) []string {
		var names []string
		for _, h := range byName[lower].Hosts {
			names = append(names, h.Names...)
		}
		return names
	}}
}

// valueColumn is where values start at the outer levels of the text.
const valueColumn = 24

// Dump writes t in the layout of "drbdadm dump".
func (t *Tree) Dump(w io.Writer, style DumpStyle) error {
	d := &dumper{style: style}
	if t.File != "" {
		d.line("# %s", t.File)
	}
	d.global(t.Global)
	if t.Common != nil {
		d.open("common")
		d.sections(&t.Common.Sections)
		d.close()
		d.line("")
	}
	for _, r := range t.Resources {
		d.resource(r)
	}
	_, err := w.Write(d.out.Bytes())
	return err
}

type dumper struct {
	style DumpStyle
	out   bytes.Buffer
	depth int
}

func (d *dumper) line(format string, args ...any) {
	if format != "" {
		d.out.WriteString(strings.Repeat("    ", d.depth))
	}
	fmt.Fprintf(&d.out, format, args...)
	d.out.WriteByte('\n')
}

func (d *dumper) open(format string, args ...any) {
	d.line(format+" {", args...)
	d.depth++
}

func (d *dumper) close() {
	d.depth--
	d.line("}")
}

// column pads a keyword so that its value starts in valueColumn.
func (d *dumper) column(keyword string) string {
	return fmt.Sprintf("%-*s", valueColumn-4*d.depth, keyword)
}

// statement prints a keyword and the rest of its line.
func (d *dumper) statement(keyword, rest string) {
	d.line("%s %s;", d.column(keyword), rest)
}

func (d *dumper) global(g *Global) {
	if g == nil {
		return
	}
	d.open("global")
	number := func(name string, n int) {
		if n >= 0 {
			d.line("%s %d;", name, n)
		}
	}
	if g.DisableIPVerification {
		d.line("disable-ip-verification;")
	}
	number("minor-count", g.MinorCount)
	number("dialog-refresh", g.DialogRefresh)
	if g.UsageCount != "" {
		d.line("usage-count %s;", g.UsageCount)
	}
	if d.style.Complete && g.UdevAlwaysUseVNR {
		d.line("udev-always-use-vnr;")
	}
	for i, name := range []string{"short", "medium", "long"} {
		number("cmd-timeout-"+name, g.CmdTimeout[i])
	}
	d.close()
	d.line("")
}

func (d *dumper) resource(r *ResourceSection) {
	if d.style.Head != nil {
		for _, line := range d.style.Head(r) {
			d.line("# %s", line)
		}
	}
	d.open("resource %s", quote(r.Name))
	if r.TemplateFile != "" {
		d.line("template-file %s;", quote(r.TemplateFile))
	}
	for _, v := range r.Volumes {
		d.volume(v)
	}
	for _, h := range r.Hosts {
		d.host(h, r)
	}
	for _, c := range r.Connections {
		d.connection(c)
	}
	for _, m := range r.Meshes {
		d.mesh(m)
	}
	d.sections(&r.Sections)
	d.close()
	d.line("")
}

func (d *dumper) host(h *HostSection, r *ResourceSection) {
	switch h.Kind {
	case HostStacked:
		d.open("stacked-on-top-of %s", quote(h.Lower))
	case HostFloating:
		d.open("%-16s %s %s", "floating", h.Address.Family, h.Address.HostPort())
	case HostThis:
		d.open("_this_host")
	default:
		d.open("on %s", quoteAll(h.Names))
	}
	if h.Kind == HostStacked && d.style.StackedOn != nil {
		d.line("# on %s ", strings.Join(d.style.StackedOn(h.Lower), " "))
	}
	if h.NodeID >= 0 {
		d.line("node-id %d;", h.NodeID)
	}
	d.settings("options", h.Options)
	if h.Kind != HostStacked || d.style.Complete {
		for _, v := range h.Volumes {
			d.hostVolume(v, r)
		}
	}
	if h.Kind != HostFloating && !h.Address.IsZero() {
		d.statement("address", h.Address.Family+" "+h.Address.HostPort())
	}
	d.proxy(h.Proxy)
	d.close()
}

// empty reports whether v says nothing but its number.
func (v *VolumeSection) empty() bool {
	return v.Minor < 0 && v.Disk == "" && v.MetaDisk == "" && v.Options == nil
}

// hostVolume prints a volume of a host. As drbdadm does, it repeats the disk of
// the resource's volume where the host changes something else.
func (d *dumper) hostVolume(v *VolumeSection, r *ResourceSection) {
	shown := *v
	if v.empty() && !d.style.Complete {
		return
	}
	if shown.Disk == "" && !d.style.Complete {
		for _, above := range r.Volumes {
			if above.VNR == v.VNR {
				shown.Disk = above.Disk
			}
		}
	}
	d.volume(&shown)
}

func (d *dumper) volume(v *VolumeSection) {
	if !v.Implicit {
		d.open("volume %d", v.VNR)
		defer d.close()
	}
	d.settings("disk", v.Options)
	d.device(v)
	if v.Disk != "" {
		d.statement("disk", quote(v.Disk))
	}
	d.metaDisk(v)
	if v.TieBreaker != "" {
		d.statement("tiebreaker", v.TieBreaker)
	}
}

func (d *dumper) device(v *VolumeSection) {
	minor := "minor " + strconv.Itoa(v.Minor)
	switch {
	case v.Minor < 0:
	case v.Device == "":
		d.statement("device", minor)
	default:
		d.statement("device", quote(v.Device)+" "+minor)
	}
}

func (d *dumper) metaDisk(v *VolumeSection) {
	switch {
	case v.MetaDisk == "":
	case v.MetaDisk == "internal":
		d.statement("meta-disk", v.MetaDisk)
	case v.MetaIndex < 0:
		d.line("%-16s %s;", "meta-disk", quote(v.MetaDisk))
	default:
		d.line("%-16s %s [%d];", "meta-disk", quote(v.MetaDisk), v.MetaIndex)
	}
}

func (d *dumper) proxy(x *ProxySection) {
	if x == nil {
		return
	}
	d.open("proxy on %s", quoteAll(x.Names))
	d.line("%-16s %s %s;", "inside", x.Inside.Family, x.Inside.HostPort())
	d.line("%-16s %s %s;", "outside", x.Outside.Family, x.Outside.HostPort())
	d.settings("options", x.Options)
	d.close()
}

func (d *dumper) connection(c *ConnectionSection) {
	d.open("connection")
	if c.PeerNodeID >= 0 {
		d.line("_peer_node_id %d;", c.PeerNodeID)
	}
	d.ends(c.Ends)
	for _, path := range c.Paths {
		d.open("path")
		d.ends(path.Ends)
		if !path.Local.IsZero() {
			d.line("_this_host %s %s;", path.Local.Family, path.Local.HostPort())
			d.line("_remote_host %s %s;", path.Remote.Family, path.Remote.HostPort())
		}
		d.close()
	}
	if c.State != "" {
		d.line("_cstate %s;", c.State)
	}
	d.settings("net", c.Net)
	d.settings("disk", c.Disk)
	for _, v := range c.Volumes {
		d.open("volume %d", v.VNR)
		d.settings("disk", v.Disk)
		d.close()
	}
	d.close()
}

func (d *dumper) ends(ends []EndSection) {
	for _, e := range ends {
		d.end(e)
	}
}

func (d *dumper) end(e EndSection) {
	host := "host " + quote(e.Host)
	if e.byAddress() {
		host = fmt.Sprintf("%-16s %s %s", "address", e.Address.Family, e.Address.HostPort())
	} else if !e.Address.IsZero() {
		host = fmt.Sprintf("%s%*s%-15s %s %s", host, 1+4*d.depth, "", "address", e.Address.Family, e.Address.HostPort())
	}
	if e.Port != 0 {
		host += " port " + strconv.Itoa(e.Port)
	}
	if !e.Outside.IsZero() {
		host += " via outside-address " + e.Outside.Family + " " + e.Outside.HostPort()
	}
	if e.Proxy == nil {
		d.line("%s;", host)
		return
	}
	d.line("%s via", host)
	d.proxy(e.Proxy)
}

func (d *dumper) mesh(m *MeshSection) {
	d.open("connection-mesh")
	if len(m.Hosts) > 0 {
		d.line("hosts %s;", quoteAll(m.Hosts))
	}
	d.settings("net", m.Net)
	d.close()
}

func (d *dumper) sections(s *Sections) {
	for i := range numSections {
		d.settings(i.String(), s[i])
	}
}

func (d *dumper) settings(name string, s *Settings) {
	if s == nil || len(s.List)+len(s.Plugins)+len(s.Unknown) == 0 {
		return
	}
	d.open("%s", name)
	for _, v := range s.List {
		d.setting(v)
	}
	for _, name := range s.Unknown {
		d.line("_unknown %s;", name)
	}
	if len(s.Plugins) > 0 {
		d.open("plugin")
		for _, words := range s.Plugins {
			d.line("%s;", quoteAll(words))
		}
		d.close()
	}
	d.close()
}

func (d *dumper) setting(v Setting) {
	if v.Option == stackedTimeouts {
		d.line("%s;", v.Option.Name)
		return
	}
	d.line("%s %3s;", d.column(v.Option.Name), quote(v.Value))
}

// Statement returns the setting as a line of a configuration.
func (s Setting) Statement() string {
	if s.Option == stackedTimeouts {
		return s.Option.Name + ";"
	}
	return s.Option.Name + " " + quote(s.Value) + ";"
}

func quoteAll(words []string) string {
	out := make([]string, len(words))
	for i, w := range words {
		out[i] = quote(w)
	}
	return strings.Join(out, " ")
}

// quote returns s as it has to be written: bare where the language allows it.
func quote(s string) string {
	bare := s != "" && len(s) <= maxWord
	for i := 0; i < len(s); i++ {
		bare = bare && isWordByte(s[i])
	}
	if bare {
		return s
	}
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(s) + `"`
}
