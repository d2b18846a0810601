package main

import (
	"fmt"
	"io"
	"strings"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/client"
	"github.com/urbd/urbd/control/genl"
)

// jsonShow prints show --json: 4 blanks per level, every bracket on a line of its
// own, booleans as booleans, everything else as text with its unit.
type jsonShow struct {
	tree *client.Tree
	out  io.Writer
}

// node is a JSON value that remembers the order of its keys.
type node struct {
	key   string // empty inside an array
	text  string // of a plain value
	open  string // "{" or "[" of one that has items
	items []node
}

func value(key string, v any) node      { return node{key: key, text: jsonValue(v)} }
func object(key string, i ...node) node { return node{key: key, open: "{", items: i} }
func items(key string, i ...node) node  { return node{key: key, open: "[", items: i} }

func (s *jsonShow) all() {
	top := items("")
	for i := range s.tree.Resources {
		top.items = append(top.items, s.resource(&s.tree.Resources[i]))
	}
	s.print(top, 0, "")
}

func (s *jsonShow) print(n node, depth int, comma string) {
	pad := strings.Repeat("    ", depth)
	head := pad
	if n.key != "" {
		head += quote(n.key) + ": "
	}
	if n.open == "" {
		fmt.Fprintf(s.out, "%s%s%s\n", head, n.text, comma)
		return
	}
	fmt.Fprintf(s.out, "%s%s\n", head, n.open)
	for i, item := range n.items {
		more := ","
		if i == len(n.items)-1 {
			more = ""
		}
		s.print(item, depth+1, more)
	}
	fmt.Fprintf(s.out, "%s%s%s\n", pad, map[string]string{"{": "}", "[": "]"}[n.open], comma)
}

// options lists what the daemon sent, defaults included.
func (s *jsonShow) options(key string, parts ...optionPart) []node {
	section := object(key)
	for _, p := range parts {
		for i := range p.set.Options {
			op := &p.set.Options[i]
			if s.tree.Sent(p.cmd, p.id, p.set.Nest, op.Field) {
				section.items = append(section.items, optionNode(op, p.val))
			}
		}
	}
	if len(section.items) == 0 {
		return nil
	}
	return []node{section}
}

func optionNode(op *genl.Option, val genl.Set) node {
	if op.Kind == genl.Boolean {
		return value(op.Name, op.Text(val) == "yes")
	}
	return value(op.Name, op.Text(val))
}

func (s *jsonShow) resource(r *control.Resource) node {
	n := object("", value("resource", r.Name))
	n.items = append(n.items, s.options("options", optionPart{genl.CmdGetResources, genl.Named(r.Name), genl.ResourceOptions, &r.Opts})...)
	volumes := items("volumes")
	for i := range r.Devices {
		volumes.items = append(volumes.items, s.volume(r, &r.Devices[i]))
	}
	n.items = append(n.items, object("_this_host", value("node-id", r.Opts.NodeID), volumes))
	if len(r.Connections) > 0 {
		conns := items("connections")
		for i := range r.Connections {
			conns.items = append(conns.items, s.connection(r, &r.Connections[i]))
		}
		n.items = append(n.items, conns)
	}
	return n
}

func (s *jsonShow) volume(r *control.Resource, d *control.Device) node {
	n := object("", value("volume_nr", d.Volume), value("device_minor", d.Minor))
	switch {
	case d.Disk != nil:
		n.items = append(n.items, value("backing-disk", d.Disk.BackingDev))
		n.items = append(n.items, jsonMetaDisk(d.Disk)...)
	case d.Info.IntentionalDiskless:
		n.items = append(n.items, value("disk", "none"))
	}
	n.items = append(n.items, s.options("disk", deviceParts(r, d)...)...)
	return n
}

func jsonMetaDisk(c *control.DiskConf) []node {
	switch c.MetaDevIdx {
	case genl.MetaInternal, genl.MetaFlexInternal:
		return []node{value("meta-disk", "internal")}
	case genl.MetaFlexExternal:
		return []node{value("meta-disk", c.MetaDev)}
	}
	return []node{value("meta-disk", c.MetaDev), value("meta-disk-index", c.MetaDevIdx)}
}

func (s *jsonShow) connection(r *control.Resource, c *control.Connection) node {
	paths := items("paths")
	for i := range c.Paths {
		paths.items = append(paths.items, object("", jsonAddr("this_host", c.Paths[i].MyAddr), jsonAddr("remote_host", c.Paths[i].PeerAddr)))
	}
	n := object("", paths)
	if c.Info.State == genl.StandAlone {
		n.items = append(n.items, value("_is_standalone", true))
	}
	n.items = append(n.items, value("_cstate", c.Info.State))
	n.items = append(n.items, s.options("net", netPart(r, c))...)
	volumes := items("volumes")
	for i := range c.PeerDevices {
		pd := &c.PeerDevices[i]
		v := object("", value("volume_nr", pd.Volume))
		v.items = append(v.items, s.options("disk", peerDevicePart(r, c, pd))...)
		volumes.items = append(volumes.items, v)
	}
	if len(volumes.items) > 0 {
		n.items = append(n.items, volumes)
	}
	n.items = append(n.items, value("_peer_node_id", c.PeerNodeID))
	return n
}

func jsonAddr(key string, a genl.Addr) node {
	return object(key, value("address", a.Addr().String()), value("port", a.Port()), value("family", a.Family()))
}
