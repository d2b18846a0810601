package adm

import (
	"strconv"
	"strings"

	"github.com/urbd/urbd/control/config"
)

// This file resolves an argument such as r0, r0/1, r0:beta or minor-5 into a target: the part of the configuration on
// which a command acts.

func itoa(n int) string { return strconv.Itoa(n) }

// local is a resource as this node sees it.
type local struct {
	res  *config.Resource
	host *config.Host
	node string // This machine's name. A stacked host stands for several machines.
}

func (l local) links() []config.Link { return l.res.LinksOf(l.host, l.node) }

// peerID is the node-id of a peer, as the lower tools take it.
func peerID(k config.Link) string { return itoa(k.Peer.NodeID) }

// target is what one argument names: a resource, or part of it.
type target struct {
	local
	name  string         // The argument as it was typed.
	only  *config.Volume // The one volume that was named, or nil for all.
	onlyK *config.Link   // The one connection that was named, or nil for all.
}

// implied reports whether the resource has just one volume, without a number. The resource's name then also stands for
// that volume.
func (t target) implied() bool { return len(t.host.Volumes) == 1 && t.host.Volumes[0].Implicit }

func (t target) volumes() []*config.Volume {
	if t.only != nil {
		return []*config.Volume{t.only}
	}
	return t.host.Volumes
}

// disks returns the volumes that have a lower disk here.
func (t target) disks() []*config.Volume {
	var out []*config.Volume
	for _, v := range t.volumes() {
		if !v.Diskless() {
			out = append(out, v)
		}
	}
	return out
}

func (t target) links() []config.Link {
	if t.onlyK != nil {
		return []config.Link{*t.onlyK}
	}
	return t.local.links()
}

// find turns an argument into a target. The error is the message to print.
func (a *app) find(arg string) (target, error) {
	if minor, ok := strings.CutPrefix(arg, "minor-"); ok {
		return a.findMinor(arg, minor)
	}
	name, vol, hasVolume := strings.Cut(arg, "/")
	name, peer, hasPeer := strings.Cut(name, ":")
	t := target{name: arg, node: a.node,
		res: a.conf.Find(name)}
	if t.res == nil {
		return t, failure("'%s' not defined in your config (for this host).", arg)
	}
	t.host = a.hostOf(t.res)
	if t.host == nil {
		return t, failure("'%s' ignored, since this host (%s) is not mentioned with an 'on' keyword.", arg, a.node)
	}
	if hasPeer {
		if err := t.selectPeer(peer); err != nil {
			return t, err
		}
	}
	if hasVolume {
		vnr, err := strconv.Atoi(vol)
		if err == nil {
			t.only = t.host.Volume(vnr)
		}
		if t.only == nil {
			return t, failure("'%s' not defined in your config (for this host).", arg)
		}
	}
	return t, nil
}

func (t *target) selectPeer(peer string) error {
	for _, k := range t.local.links() {
		if k.Peer.Name == peer || k.Peer.Is(peer) || k.Section != nil && k.Section.Name == peer {
			t.onlyK = &k
			return nil
		}
	}
	return failure("Not a valid connection (%s:%s) for this host", t.res.Name, peer)
}

func (a *app) findMinor(arg, digits string) (target, error) {
	minor, err := strconv.Atoi(digits)
	for _, res := range a.conf.List {
		h := a.hostOf(res)
		if err != nil || h == nil {
			continue
		}
		for _, v := range h.Volumes {
			if v.Minor == minor {
				return target{local{res, h, a.node}, arg, v, nil}, nil
			}
		}
	}
	return target{}, failure("'%s' not defined in your config (for this host).", arg)
}

// hostOf returns this node's part in res, or nil.
func (a *app) hostOf(res *config.Resource) *config.Host {
	return res.Host(a.node, a.isLocal)
}

// meansAll reports whether the user wrote "all" instead of naming resources.
func (a *app) meansAll() bool { return len(a.opts.targets) > 0 && a.opts.targets[0] == "all" }

// all returns every resource of this node that the mode of operation is about:
// the stacked ones with --stacked, else the others.
func (a *app) all() (out []target) {
	for _, l := range a.configuration().All() {
		out = append(out, targetOf(l))
	}
	return out
}
