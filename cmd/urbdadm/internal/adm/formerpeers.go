package adm

import (
	"fmt"
	"math/bits"
	"slices"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/client"
	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/replication/forecast"
)

// This file has the last step of up and adjust: it runs forget-peer for nodes that have left the configuration. Such a
// former peer would count as missing for quorum for ever, and a cluster of three could then not afford to lose another
// node. A peer is forgotten only if the volume keeps its record, the nodes' agreement on Primary and generation on
// which urbd's guarantees rest.

// forgetUnasked returns the call of forget-peer that up and adjust make by themselves. It has --keep-record, because
// only a command that an administrator has typed may end a record.
func forgetUnasked(res string, id int) *call {
	return setup(res, "forget-peer", res, itoa(id), "--keep-record")
}

// dismissFormerPeers forgets the former peers of resources whose plans have been carried out, where that is
// safe. Otherwise it tells the administrator. It returns the exit code.
func (a *app) dismissFormerPeers(done []*plan) (code int) {
	var names []string
	for _, p := range done {
		if p.mayForget() {
			names = append(names, p.t.res.Name)
		}
	}
	var running []control.Resource
	if len(names) > 0 {
		running, _ = client.ExamineNamed(names...) // Without an answer nobody is forgotten, and the reminder is printed.
	}
	for _, p := range done {
		var forgotten uint32
		if r := control.FindResource(running, p.t.res.Name); r != nil {
			forgotten = dispensable(r, p.t.res.Hosts)
			for rest := forgotten; rest != 0; rest &= rest - 1 {
				id := bits.TrailingZeros32(rest)
				if a.do(forgetUnasked(r.Name, id)) != 0 {
					code = exitUsage
					continue
				}
				fmt.Fprintf(a.stderr, "%s: node %d has left the configuration, and counts for quorum no longer.\n", r.Name, id)
			}
		}
		p.remindOfFormerPeers(forgotten)
	}
	return code
}

// forgetReplacedPeers forgets the absent nodes that leave the configuration before a new disk connects.
// Otherwise both would count for a moment, and too few of the disks would be UpToDate for
// quorum-minimum-redundancy. The record stays, because absent nodes are a minority where there is quorum.
func (p *plan) forgetReplacedPeers() error {
	if p.before == nil || p.renumbers || !p.mayForget() || !p.has("del-peer") || len(p.attached()) > 0 || !slices.ContainsFunc(p.t.disks(), p.addsDiskfulPeer) {
		return nil
	}
	s := p.snapshot()
	if slices.ContainsFunc(s.Devices, func(d deviceSnapshot) bool { return !d.Quorum || d.Promise != "urbd" }) {
		return nil
	}
	for _, c := range s.Connections {
		isHost := slices.ContainsFunc(p.t.res.Hosts, func(h *config.Host) bool { return h.NodeID == c.ID })
		if !c.connected() && !isHost && p.removes(c.ID) {
			if err := p.forget(c.ID, nil, false); err != nil {
				return err
			}
		}
	}
	return nil
}

// mayForget reports whether the plan has applied the whole configuration of a resource that may have a record.
func (p *plan) mayForget() bool {
	needed, _ := p.quorumRules(p.t.res.Options)
	whole := p.t.only == nil && p.t.onlyK == nil && !p.a.has("skip-net") && !p.a.has("skip-disk")
	return needed == forecast.Majority && whole && !p.a.opts.dryRun && len(p.t.disks()) > 0
}

// dispensable returns the node ids, as bits, that are not among the hosts and may be forgotten. That is safe
// only while each volume that knows them keeps its record, and possible only while all disks are attached.
func dispensable(r *control.Resource, hosts []*config.Host) (ids uint32) {
	for _, d := range r.Devices {
		lostDisk := d.Facts.Slots == 0 && !d.Info.IntentionalDiskless
		if lostDisk || d.Facts.FormerPeers != 0 && !d.Facts.FormerPeersDispensable {
			return 0
		}
		ids |= d.Facts.FormerPeers
	}
	for _, h := range hosts {
		ids &^= 1 << h.NodeID
	}
	return ids
}

// remindOfFormerPeers tells the administrator that a node which the plan has removed keeps its vote.
// forgotten has a bit for each node id that has lost its vote already.
func (p *plan) remindOfFormerPeers(forgotten uint32) {
	if needed, _ := p.quorumRules(p.t.res.Options); needed == forecast.Off || p.a.opts.dryRun || len(p.t.disks()) == 0 {
		return
	}
	for _, c := range p.steps("del-peer") {
		hadDisk := func(v *config.Volume) bool { return keepsBitmap(peerDeviceOf(p.before.connection(c.peer()), v.VNR)) }
		if p.removes(c.peer()) && forgotten&(1<<c.peer()) == 0 && !p.onPeer("forget-peer", c.peer()) && slices.ContainsFunc(p.t.disks(), hadDisk) {
			fmt.Fprintf(p.a.stderr, "%s: %s still counts for quorum. When it is down for good, run '%s forget-peer %[1]s %[4]d'.\n",
				c.res, p.before.peerName(c.peer()), p.a.setup.shown, c.peer())
		}
	}
}
