package pair

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// urbd drives a daemon by urbdsetup. Every daemon has a network namespace of its own,
// so all of them have the same resource.
type urbd struct{}

const resource = "r0"

func (urbd) device(n *Node) string { return fmt.Sprintf("/dev/ublkb%d", n.Minor) }

func (u urbd) command(n *Node, verb string, args []string) [][]string {
	minor, peer := strconv.Itoa(n.Minor), strconv.Itoa(n.peer.ID)
	setup := program("urbdsetup")
	one := func(words ...string) [][]string {
		return [][]string{append(append([]string{setup, verb}, words...), args...)}
	}
	switch verb {
	case "new":
		return u.create(n)
	case "attach":
		disk := n.Lower().Path
		return one(append([]string{minor, disk, disk, "internal"}, flags(n.diskOptions())...)...)
	case "connect":
		if slices.Equal(n.made, n.netOptions()) {
			return one(resource, peer)
		}
		n.made = nil
		return append([][]string{append([]string{setup, "net-options", resource, peer, "--set-defaults"}, flags(n.netOptions())...)},
			one(resource, peer)...)
	case "net-options":
		n.made = nil
		return one(resource, peer)
	case "disconnect":
		return one(resource, peer)
	case "invalidate-remote", "verify", "pause-sync", "resume-sync":
		return one(resource, peer, strconv.Itoa(n.Volume))
	case "primary", "secondary", "down", "resource-options", "status":
		return one(resource)
	case "new-path", "del-path":
		return one(resource, peer, n.local(), n.remote())
	case "disk-options":
		return u.diskOptions(n, args)
	case "detach", "invalidate", "outdate", "new-current-uuid", "suspend-io", "resume-io", "resize", "del-minor":
		return one(minor)
	}
	return nil
}

// create is what drbdadm does between new-resource and attach.
func (urbd) create(n *Node) [][]string {
	setup := program("urbdsetup")
	minor := []string{setup, "new-minor", resource, strconv.Itoa(n.Minor), "0"}
	if n.Client {
		minor = append(minor, "--diskless")
	}
	// Rows say who is Primary, as 8.4 wants it, and expect what DRBD does without quorum.
	lines := [][]string{append([]string{setup, "new-resource", resource, strconv.Itoa(n.ID), "--auto-promote=no", "--quorum=off"}, flags(n.Res)...), minor}
	for _, f := range n.faces {
		peer, options := strconv.Itoa(f.peer.ID), flags(n.Sync)
		f.made = n.netOptions()
		if f.peer.Client {
			options = append(options, "--bitmap=no")
		}
		lines = append(lines,
			append([]string{setup, "new-peer", resource, peer, "--_name=" + f.peer.Label}, flags(n.netOptions())...),
			[]string{setup, "new-path", resource, peer, f.local(), f.remote()},
			append([]string{setup, "peer-device-options", resource, peer, "0"}, options...))
	}
	return lines
}

// 8.4 has fencing among the options of the disk, 9 among those of the connection;
// those of the resync controller belong to the peer device.
func isNet(option string) bool {
	return strings.HasPrefix(strings.TrimPrefix(option, "--"), "fencing=")
}

func isSync(option string) bool {
	o := strings.TrimPrefix(option, "--")
	return strings.HasPrefix(o, "c-") || strings.HasPrefix(o, "resync-rate=")
}

func (n *Node) netOptions() (all []string) {
	all = append(all, n.Net...)
	for _, o := range n.Attr {
		if isNet(o) {
			all = append(all, o)
		}
	}
	return all
}

func (n *Node) diskOptions() (all []string) {
	for _, o := range n.Attr {
		if !isNet(o) {
			all = append(all, o)
		}
	}
	return all
}

// diskOptions changes options that 8.4 calls those of the disk.
func (urbd) diskOptions(n *Node, args []string) (lines [][]string) {
	setup, peer := program("urbdsetup"), strconv.Itoa(n.peer.ID)
	var disk, net, sync []string
	for _, a := range args {
		switch {
		case isNet(a):
			net = append(net, a)
		case isSync(a):
			sync = append(sync, a)
		default:
			disk = append(disk, a)
		}
	}
	if len(disk) > 0 {
		lines = append(lines, append([]string{setup, "disk-options", strconv.Itoa(n.Minor)}, disk...))
	}
	if len(net) > 0 {
		n.made = nil
		lines = append(lines, append([]string{setup, "net-options", resource, peer}, net...))
	}
	if len(sync) > 0 {
		lines = append(lines, append([]string{setup, "peer-device-options", resource, peer, strconv.Itoa(n.Volume)}, sync...))
	}
	return lines
}

// StartDaemon starts the node's daemon; a kernel node has none.
func (n *Node) StartDaemon() {
	if n.Kind == Urbd {
		n.daemon = n.Node.StartDaemon(30*time.Second, "urbd", program("urbd"), "--log-format", "console")
	}
}

func (urbd) state(n *Node) (State, error) {
	v, err := n.look()
	return v.state84(), err
}

func (urbd) generation(n *Node) (Generation, error) {
	v, err := n.look()
	if err == nil && !v.hasDisk {
		err = errNoDisk
	}
	return v.generation(), err
}

func (u urbd) flags(n *Node) ([]string, error) {
	g, err := u.generation(n)
	return g.Flags, err
}

func (urbd) capacity(n *Node) (uint64, error) {
	v, err := n.look()
	return v.stat.Size << 9, err
}
