package main

import (
	"fmt"
	"io"
	"strings"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/client"
	"github.com/urbd/urbd/control/genl"
)

// show prints the configuration that the daemon has, as text that urbdadm reads
// back (adjust depends on that) or as JSON.
func show(t *tool, c *call) int {
	name := c.id.ResourceName
	if name == "all" {
		name = ""
	}
	tr, err := client.Load(t.client, name)
	if err != nil {
		return t.fail(err)
	}
	if c.has("json") {
		(&jsonShow{tree: tr, out: t.out}).all()
		return exitOK
	}
	if len(tr.Resources) == 0 && name == "" {
		fmt.Fprintln(t.out, "# No currently configured DRBD found.")
		return exitOK
	}
	s := &shower{tree: tr, out: t.out, defaults: c.has("show-defaults")}
	for i := range tr.Resources {
		s.resource(&tr.Resources[i])
	}
	return exitOK
}

// shower prints the text form.
type shower struct {
	tree     *client.Tree
	out      io.Writer
	depth    int
	defaults bool
}

func (s *shower) line(format string, args ...any) {
	fmt.Fprintf(s.out, strings.Repeat("    ", s.depth)+format+"\n", args...)
}

func (s *shower) open(format string, args ...any) {
	s.line(format+" {", args...)
	s.depth++
}

func (s *shower) close() {
	s.depth--
	s.line("}")
}

// section prints one option section out of one or two sets, if it is not empty.
func (s *shower) section(name string, parts ...optionPart) {
	var lines []string
	for _, p := range parts {
		lines = append(lines, s.optionLines(p)...)
	}
	if len(lines) == 0 {
		return
	}
	s.open("%s", name)
	for _, l := range lines {
		s.line("%s", l)
	}
	s.close()
}

// An optionPart is one group of options of one object, with their values. cmd and id say from which reply of the daemon
// they come.
type optionPart struct {
	cmd genl.Command
	id  genl.CfgContext
	set *genl.OptionSet
	val genl.Set
}

func (s *shower) optionLines(p optionPart) []string {
	var out []string
	for i := range p.set.Options {
		op := &p.set.Options[i]
		if !s.tree.Sent(p.cmd, p.id, p.set.Nest, op.Field) {
			out = append(out, fmt.Sprintf("_unknown %-14s;\t# not supported by kernel", op.Name))
			continue
		}
		isDefault := op.IsDefault(p.val) && !op.IsWritten(p.val)
		if isDefault && !s.defaults {
			continue
		}
		out = append(out, optionLine(op, p.val, isDefault))
	}
	return out
}

func optionLine(op *genl.Option, val genl.Set, isDefault bool) string {
	text := op.Text(val)
	if op.Kind == genl.String {
		text = quote(text)
	}
	l := fmt.Sprintf("%-16s\t%s;", op.Name, text)
	if remark := list("", op.Unit, when(isDefault, "default")); remark != "" {
		l += " # " + strings.ReplaceAll(remark, ",", ", ")
	}
	return l
}

func (s *shower) resource(r *control.Resource) {
	s.open("resource \"%s\"", r.Name)
	s.section("options", optionPart{genl.CmdGetResources, genl.Named(r.Name), genl.ResourceOptions, &r.Opts})
	s.open("_this_host")
	s.line("node-id\t\t\t%d;", r.Opts.NodeID)
	for i := range r.Devices {
		s.volume(r, &r.Devices[i])
	}
	s.close()
	for i := range r.Connections {
		s.connection(r, &r.Connections[i])
	}
	s.close()
	fmt.Fprintln(s.out)
}

func deviceParts(r *control.Resource, d *control.Device) []optionPart {
	id := genl.Named(r.Name)
	id.Volume = d.Volume
	conf := optionPart{genl.CmdGetDevices, id, genl.DeviceOptions, &d.Conf}
	if d.Disk == nil {
		return []optionPart{conf}
	}
	return []optionPart{{genl.CmdGetDevices, id, genl.DiskOptions, d.Disk}, conf}
}

func (s *shower) volume(r *control.Resource, d *control.Device) {
	s.open("volume %d", d.Volume)
	s.line("device\t\t\tminor %d;", d.Minor)
	switch {
	case d.Disk != nil:
		s.line("disk\t\t\t%s;", quote(d.Disk.BackingDev))
		s.line("meta-disk\t\t\t%s;", metaDisk(d.Disk))
	case d.Info.IntentionalDiskless:
		s.line("disk\t\t\tnone;")
	}
	s.section("disk", deviceParts(r, d)...)
	s.close()
}

func metaDisk(c *control.DiskConf) string {
	switch c.MetaDevIdx {
	case genl.MetaInternal, genl.MetaFlexInternal:
		return "internal"
	case genl.MetaFlexExternal:
		return quote(c.MetaDev)
	}
	return fmt.Sprintf("%s [ %d ]", quote(c.MetaDev), c.MetaDevIdx)
}

func netPart(r *control.Resource, c *control.Connection) optionPart {
	return optionPart{genl.CmdGetConnections, control.ConnectionID(r, c), genl.NetOptions, &c.Net}
}

func peerDevicePart(r *control.Resource, c *control.Connection, p *control.PeerDevice) optionPart {
	id := control.ConnectionID(r, c)
	id.Volume = p.Volume
	return optionPart{genl.CmdGetPeerDevices, id, genl.PeerDeviceOptions, &p.Conf}
}

func (s *shower) connection(r *control.Resource, c *control.Connection) {
	s.open("connection")
	s.line("_peer_node_id %d;", c.PeerNodeID)
	for i := range c.Paths {
		s.open("path")
		s.line("_this_host %s;", showAddr(c.Paths[i].MyAddr))
		s.line("_remote_host %s;", showAddr(c.Paths[i].PeerAddr))
		s.close()
	}
	s.line("_cstate %v;", c.Info.State)
	s.section("net", netPart(r, c))
	for i := range c.PeerDevices {
		pd := &c.PeerDevices[i]
		part := peerDevicePart(r, c, pd)
		if len(s.optionLines(part)) > 0 {
			s.open("volume %d", pd.Volume)
			s.section("disk", part)
			s.close()
		}
	}
	s.close()
}

// showAddr prints ipv4 ADDR:PORT, with a blank where events2 has a colon.
func showAddr(a genl.Addr) string { return a.Family() + " " + a.AddrPort.String() }
