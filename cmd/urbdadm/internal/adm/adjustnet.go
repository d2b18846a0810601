package adm

import (
	"net"
	"net/netip"
	"slices"
	"strconv"

	"github.com/urbd/urbd/control/config"
)

// This file has the part of "adjust" that changes connections, their paths and their options; adjust.go calls it. Some
// changes interrupt a connection. In a cluster those are made for one peer after the other, each in its own "turn", so
// that the node keeps quorum. In the code, k is a configured connection (config.Link), and c is the running one.

// turn has the calls that adjust one connection.
type turn struct {
	stages
	wait *call // It waits for the peer. It is nil unless the connection is asked to connect.
}

// connections queues the changes of connections. They run side by side if none of them interrupts a connection.
// Otherwise, while the node has a peer, they take turns, so that as few peers as possible are away at a time and quorum
// lasts. Disconnected peers go first, then connected ones, and last those that the configuration no longer names.
func (d *differ) connections(fresh map[int]bool) {
	running := map[int]*config.ConnectionSection{}
	connected := false
	for _, c := range d.run.Connections {
		running[c.PeerNodeID] = c
		connected = connected || c.State == "Connected"
	}
	links, surplus := slices.Clone(d.t.links()), d.surplus()
	ousted := map[int][]*config.ConnectionSection{} // Surplus connections that block a new one, by the new peer's node id.
	for _, k := range links {
		surplus = slices.DeleteFunc(surplus, func(c *config.ConnectionSection) bool {
			if inTheWay(c, k) {
				ousted[k.Peer.NodeID] = append(ousted[k.Peer.NodeID], c)
			}
			return inTheWay(c, k)
		})
	}
	rankOf := func(k config.Link) int { return rank(append(ousted[k.Peer.NodeID], running[k.Peer.NodeID])...) }
	slices.SortStableFunc(links, func(a, b config.Link) int { return rankOf(a) - rankOf(b) })
	var turns []*turn
	lost := false
	for _, k := range links {
		t, breaks := d.connection(k, running[k.Peer.NodeID], fresh)
		for _, c := range ousted[k.Peer.NodeID] {
			t.add(stageNetPrepDown, d.delPeer(c))
			breaks = true
		}
		turns, lost = append(turns, t), lost || breaks
	}
	for _, c := range surplus {
		t := &turn{}
		t.add(stageNetPrepDown, d.delPeer(c))
		turns, lost = append(turns, t), true
	}
	// A pair has no quorum to lose, and at the level of DRBD 8.4 a node refuses a second peer.
	d.queueTurns(turns, lost && connected && len(d.t.res.Hosts) > 2)
}

func (d *differ) delPeer(c *config.ConnectionSection) *call {
	return setup(d.t.res.Name, "del-peer", d.t.res.Name, itoa(c.PeerNodeID))
}

// inTheWay reports whether the surplus connection c has the name or a path that k needs, as when a peer gets another
// node id. The daemon refuses k until c is gone.
func inTheWay(c *config.ConnectionSection, k config.Link) bool {
	if name, _ := listOf(c.Net).Get(config.Find(config.SectionNet, "_name")); name != "" && name == k.Peer.Name {
		return true
	}
	return slices.ContainsFunc(c.Paths, func(has *config.PathSection) bool {
		return slices.ContainsFunc(k.Paths, func(wanted *config.Path) bool {
			return plain(has.Local) == plain(wanted.Ends[k.Side].Address) && plain(has.Remote) == plain(wanted.Remote(k.Side))
		})
	})
}

// rank returns 1 if any of the connections is Connected, and else 0. Each may be nil.
func rank(some ...*config.ConnectionSection) int {
	if slices.ContainsFunc(some, func(c *config.ConnectionSection) bool { return c != nil && c.State == "Connected" }) {
		return 1
	}
	return 0
}

// queueTurns queues the calls of all turns. Without inOrder, each call goes into its usual stage. With inOrder, the
// turns after the first one that connects go into stageTurns, and each first waits for the peer of the turn before it.
func (d *differ) queueTurns(turns []*turn, inOrder bool) {
	var wait *call
	later := false
	for _, t := range turns {
		if t.empty() {
			continue
		}
		if !later {
			d.s.join(&t.stages)
		} else {
			if wait != nil {
				d.s.add(stageTurns, wait)
			}
			d.s.add(stageTurns, slices.Concat(t.calls[:]...)...)
		}
		wait = t.wait
		later = later || inOrder && wait != nil
	}
}

// surplus returns the running connections that the configuration does not name. An adjust of a single connection leaves
// the others alone.
func (d *differ) surplus() []*config.ConnectionSection {
	if d.t.onlyK != nil {
		return nil
	}
	wanted := d.t.local.links()
	return slices.DeleteFunc(slices.Clone(d.run.Connections), func(c *config.ConnectionSection) bool {
		return slices.ContainsFunc(wanted, func(k config.Link) bool { return k.Peer.NodeID == c.PeerNodeID })
	})
}

// connection returns the calls that change the running connection c into k, and whether they interrupt it. c is nil if
// there is none. A connection whose transport changes is deleted and created again.
func (d *differ) connection(k config.Link, c *config.ConnectionSection, fresh map[int]bool) (t *turn, interrupts bool) {
	t = &turn{}
	if c != nil && !sameIn(k.Net, c.Net, "transport", "load-balance-paths") {
		t.add(stageNetPrepDown, setup(d.t.res.Name, "del-peer", d.t.res.Name, peerID(k)))
		c, interrupts = nil, true
	}
	if c == nil {
		d.a.queueNewPeer(d.t, k, &t.stages, true)
		t.wait = d.waitFor(k)
		return t, interrupts
	}
	res := d.t.res.Name
	at, switchesTLS := stageNet, !sameTLS(k.Net, c.Net)
	if switchesTLS {
		at = stageNetPrepUp // A failure in this stage is fatal, so no connect in clear text follows.
	}
	name := config.Setting{Option: config.Find(config.SectionNet, "_name"), Value: k.Peer.Name}
	if wanted := append(config.List{name}, k.Net...); !same(wanted, c.Net, config.GroupNet) {
		args := append([]string{res, peerID(k), "--set-defaults"}, peerName(k)...)
		list := known(changeable(k.Net), c.Net)
		t.add(at, setup(res, "net-options", append(args, optionArgs(list)...)...))
	}
	d.peerDevices(k, c, fresh, t)
	interrupts = d.paths(k, c, t, switchesTLS)
	if interrupts || standAlone(c) {
		t.add(stageNetConnect, d.a.connect(d.t, k))
		t.wait = d.waitFor(k)
	}
	return t, interrupts
}

// sameTLS reports whether a connection runs with the wanted value of the option tls: yes, no, or unset. A daemon that
// is too old to know require-encryption does not tell unset from no.
func sameTLS(wanted config.List, have *config.Settings) bool {
	tls := config.Find(config.SectionNet, "tls")
	_, isWanted := wanted.Get(tls)
	_, isSet := listOf(have).Get(tls)
	tellsUnset := have == nil || !slices.Contains(have.Unknown, "require-encryption")
	return sameIn(wanted, have, "tls") && (isWanted == isSet || !tellsUnset)
}

// standAlone reports whether a connection is StandAlone, is missing, or has no known state.
func standAlone(c *config.ConnectionSection) bool {
	return c == nil || c.State == "" || c.State == "StandAlone"
}

// waitFor waits for the peer of k, for as long as a running peer may need. The command goes on if the peer does not
// come.
func (d *differ) waitFor(k config.Link) *call {
	tenths := 0
	for _, name := range []string{"socket-check-timeout", "ping-timeout"} {
		if text, set := k.Net.Get(config.Find(config.SectionNet, name)); set && tenths == 0 {
			tenths, _ = strconv.Atoi(text)
		}
	}
	seconds := itoa(max(2*tenths/10, 1))
	return setup(d.t.res.Name, "wait-connect-connection", d.t.res.Name, peerID(k),
		"--wfc-timeout", seconds, "--degr-wfc-timeout", seconds, "--outdated-wfc-timeout", seconds).tolerant()
}

// sameIn tells whether some net options are as wanted.
func sameIn(wanted config.List, have *config.Settings, names ...string) bool {
	for _, name := range names {
		o := config.Find(config.SectionNet, name)
		want, _ := wanted.Get(o)
		is := o.Default
		if have != nil {
			is, _ = config.List(have.List).Get(o)
		}
		if !o.Same(want, is) {
			return false
		}
	}
	return true
}

// peerDevices queues the changes of the resync options that each volume has toward the peer of k.
func (d *differ) peerDevices(k config.Link, c *config.ConnectionSection, fresh map[int]bool, t *turn) {
	have := map[int]*config.Settings{}
	for _, v := range c.Volumes {
		have[v.VNR] = v.Disk
	}
	for _, v := range d.t.volumes() {
		list := k.PeerDevice(d.t.host, v.VNR)
		is, listed := have[v.VNR]
		if fresh[v.VNR] {
			is = nil
		}
		unfinished := !listed && len(c.Paths) == 0 // An earlier command was interrupted while it made the connection.
		if same(list, is, config.GroupPeerDevice) && sameRateLimit(list, is) && !unfinished {
			continue
		}
		args := append([]string{d.t.res.Name, peerID(k), itoa(v.VNR), "--set-defaults"}, optionArgs(known(list, is))...)
		t.add(stagePeerDevice, setup(d.t.res.Name, "peer-device-options", args...))
	}
}

// paths queues the addition of new paths and the removal of surplus ones. It reports whether the connection has to be
// interrupted, which it has if none of its running paths stays, or if anyway is set.
func (d *differ) paths(k config.Link, c *config.ConnectionSection, t *turn, anyway bool) (interrupted bool) {
	type pair struct{ here, there config.Address }
	wanted, surplus := map[pair]bool{}, []pair(nil)
	for _, p := range k.Paths {
		wanted[pair{plain(p.Ends[k.Side].Address), plain(p.Remote(k.Side))}] = true
	}
	for _, p := range c.Paths {
		if at := (pair{plain(p.Local), plain(p.Remote)}); wanted[at] {
			delete(wanted, at)
		} else {
			surplus = append(surplus, pair{p.Local, p.Remote})
		}
	}
	interrupted = anyway || len(surplus) > 0 && len(surplus) == len(c.Paths)
	if interrupted && !standAlone(c) {
		t.add(stageNetDisconnect, setup(d.t.res.Name, "disconnect", d.t.res.Name, peerID(k)))
	}
	for _, at := range surplus {
		del := pathCall("del-path", d.t, peerID(k), at.here, at.there)
		if !interrupted && !standAlone(c) { // The path may be the one in use, which show does not tell. Then a disconnect is needed.
			again := *del
			del.or(setup(d.t.res.Name, "disconnect", d.t.res.Name, peerID(k)), &again, d.a.connect(d.t, k)).hideElse = true
		}
		t.add(stageNetPrepDown, del)
	}
	for _, p := range k.Paths {
		if at := (pair{p.Ends[k.Side].Address, p.Remote(k.Side)}); wanted[pair{plain(at.here), plain(at.there)}] {
			t.add(stageNetPath, pathCall("new-path", d.t, peerID(k), at.here, at.there))
		}
	}
	return interrupted
}

// plain returns an address as the daemon prints it: in the shortest form, and with the index of an interface in place
// of its name.
func plain(a config.Address) config.Address {
	ip, err := netip.ParseAddr(a.Addr)
	if err != nil {
		return a
	}
	if i, err := net.InterfaceByName(ip.Zone()); err == nil {
		ip = ip.WithZone(itoa(i.Index))
	}
	a.Addr = ip.String()
	return a
}
