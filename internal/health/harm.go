package health

import (
	"fmt"
	"slices"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/prose"
)

// This file predicts what a command would cost, before it runs: stopping this node, "down", "detach", "invalidate",
// "disconnect" or "resize". "urbdadm may-stop" prints these harms, and urbdadm checks them before such commands. A good
// copy is an UpToDate disk, and a node is in reach if it is this one or a connected peer. To leave "in order" is to
// take the resource down, so that the peers are told.

// A Harm is damage that a command or a shutdown would do, such as stopping I/O or taking away the only good copy.
type Harm struct {
	Resource string `json:"resource"`
	Reason   string `json:"reason"`
	Until    string `json:"until"` // For how long that stays so.
	// Seconds is the estimate in Until, or 0 if there is none.
	Seconds int64 `json:"seconds,omitempty"`
}

func (h Harm) String() string { return h.Reason + " " + h.Until }

// MayStop lists why this node should not be stopped now. It does not count on the resource being
// taken down in order, because a reboot may not do that.
func MayStop(r *control.Resource) []Harm { return leaving(r, false) }

// HarmOfDown lists what "down" would cost.
func HarmOfDown(r *control.Resource) []Harm { return leaving(r, true) }

func leaving(r *control.Resource, inOrder bool) (all []Harm) {
	if r.Facts.Unresponsive {
		return []Harm{{Resource: r.Name, Reason: "The state of " + r.Name + " is not known: its thread does not answer.", Until: "See: urbdadm health " + r.Name}}
	}
	for i := range r.Devices {
		v := volumeOf(r, &r.Devices[i])
		harms := append(v.takesOnlyCopy(""), v.takesQuorum(r, inOrder)...)
		if len(harms) == 0 && !inOrder {
			harms = append(v.harmOfUnusableVotes(r), v.harmOfHiddenPrimary(r)...)
		}
		all = append(all, harms...)
	}
	return all
}

// harmOfHiddenPrimary returns the harm that cannot be ruled out while this node knows of the Primary only through other
// nodes. When this node leaves, the Primary may have to change the record, the agreed list of voters. Only the nodes
// that the Primary reaches know whether that change could be stored.
func (v *volume) harmOfHiddenPrimary(r *control.Resource) []Harm {
	hidden := v.names(func(p peer) bool { return !p.connected() && p.conn.Facts.LastRole == genl.RolePrimary })
	isSeen := r.Info.Role == genl.RolePrimary || slices.ContainsFunc(v.peers, peer.primary)
	if isSeen || len(hidden) == 0 || !HasPromise(v.Device) || !slices.ContainsFunc(v.peers, peer.followsPrimary) {
		return nil
	}
	return []Harm{{Resource: r.Name, Reason: fmt.Sprintf("This node does not reach the Primary of %s, and cannot tell whether that would go on without it.", v.target()),
		Until: fmt.Sprintf("That lasts until %s connected again.", are(hidden))}}
}

// HarmOfLosingDisk lists what "detach" or "invalidate" of a volume would cost.
func HarmOfLosingDisk(r *control.Resource, number uint32, detach bool) []Harm {
	d := r.Device(number)
	if d == nil {
		return nil
	}
	v, also := volumeOf(r, d), ""
	if r.Info.Role == genl.RolePrimary {
		also = " I/O on this node would stop."
	}
	if v.copies() == 1 && v.good() && (also != "" || !detach) {
		return []Harm{{Resource: r.Name, Reason: "This node has the only copy of " + v.target() + "." + also, Until: "No other node is configured with a disk."}}
	}
	all := v.takesOnlyCopy(also)
	if detach && len(all) == 0 && v.Info.DiskState >= genl.Inconsistent {
		all = v.takesQuorum(r, false)
	}
	return all
}

// takesOnlyCopy returns the harm of losing this node's disk, if that is the only good copy in reach. also is added to
// the reason.
func (v *volume) takesOnlyCopy(also string) []Harm {
	primaries := v.names(peer.primary)
	mayBeCurrent := v.good() || v.Info.DiskState == genl.Consistent
	working := v.names(func(p peer) bool { return p.good() && !p.hangs() })
	if !mayBeCurrent || len(working) > 0 || v.copies() == 1 && len(primaries) == 0 {
		return nil
	}
	h := Harm{Resource: v.resource, Reason: "This node has the only good copy of " + v.target() + " that is in reach." + also}
	if len(primaries) > 0 {
		h.Reason += " I/O on " + prose.List(primaries, "and") + " would stop."
	}
	var soonest time.Duration
	for _, p := range v.peers {
		if left := p.remaining(); isSource(p.Info.ReplState) && left != 0 && (soonest == 0 || left < soonest) {
			soonest, h.Seconds = left, int64(left/time.Second)
			h.Until = fmt.Sprintf("That lasts for about %s more, until the resync to %s has ended.", span(left), p.name())
		}
	}
	switch targets, away := v.names(func(p peer) bool { return isSource(p.Info.ReplState) }), v.awayDisks(); {
	case len(v.goodPeers()) > 0:
		h.Seconds = 0
		h.Until = fmt.Sprintf("The disk of %s counts as UpToDate, but does not answer. See: urbdadm health %s", prose.List(v.goodPeers(), "and"), v.resource)
	case soonest != 0:
	case len(targets) > 0:
		h.Until = fmt.Sprintf("That lasts until the resync to %s has ended, which makes no progress at the moment.", prose.List(targets, "or"))
	case len(away) > 0:
		h.Until = fmt.Sprintf("That lasts until %s is connected and UpToDate.", prose.List(away, "or"))
	default:
		h.Until = "That lasts until a peer has a disk that is UpToDate."
	}
	return []Harm{h}
}

// takesQuorum returns the harm of losing this node's vote, if the other nodes need it for quorum.
func (v *volume) takesQuorum(r *control.Resource, inOrder bool) []Harm {
	// A Primary may have quorum with this node's vote even if this node has no quorum, because the Primary reaches
	// other nodes.
	isAtStake := r.Quorum() != genl.QuorumOff && v.Info.HasQuorum || slices.ContainsFunc(v.peers, peer.isPrimaryWithQuorum)
	if !isAtStake || !slices.ContainsFunc(v.peers, peer.connected) {
		return nil
	}
	primaries, away := v.names(peer.primary), v.names(func(p peer) bool { return !p.connected() })
	// A node becomes Outdated when it leaves, and so is excluded from quorum, only if there is a Primary.
	survivesDown := v.Facts.OthersSurviveDown && len(primaries) > 0 || v.isSparedByPrimaries()
	switch {
	case slices.ContainsFunc(v.peers, peer.needsUs): // It may not reach the nodes that this one reaches.
		survivesDown = false
	case v.Facts.OthersSurviveLoss, inOrder && survivesDown:
		return nil
	case len(primaries) == 0 && len(away) == 0: // No I/O stops, and waiting would change nothing.
		return nil
	}
	h := Harm{Resource: r.Name, Reason: "The other nodes would lose quorum for " + v.target() + ", and none of them could become Primary."}
	if len(primaries) > 0 {
		h.Reason = fmt.Sprintf("%s would lose quorum for %s, and I/O there would stop.", prose.List(primaries, "and"), v.target())
	}
	h.Until = "That lasts until more nodes are UpToDate, or the options ask for fewer."
	if v.Facts.OthersSurviveLoss {
		h.Until = fmt.Sprintf("That lasts until %s is connected to the other nodes too.", prose.List(primaries, "and"))
	}
	if len(away) > 0 {
		h.Until = fmt.Sprintf("That lasts until %s connected again.", are(away))
	}
	if survivesDown && !v.Facts.OthersSurviveDown { // The Primary knows more than this node, but reports only what an orderly shutdown would do.
		h.Reason = fmt.Sprintf("This node cannot tell whether %s would keep quorum for %s if this node just vanished.", prose.List(primaries, "and"), v.target())
	}
	if survivesDown {
		h.Until = fmt.Sprintf("The others keep quorum if this node leaves in order first: urbdadm down %s", r.Name)
	}
	return []Harm{h}
}

// isPrimaryWithQuorum reports whether the peer is a Primary that says what would become of its quorum without this
// node. Only a Primary that has quorum says so.
func (p peer) isPrimaryWithQuorum() bool { return p.primary() && p.Stats.QuorumWithoutUs != "" }

// needsUs reports whether the peer is a Primary that says it loses quorum even if this node leaves in order.
func (p peer) needsUs() bool { return p.primary() && p.Stats.QuorumWithoutUs == genl.QuorumLost }

// isSparedByPrimaries reports whether every Primary says that it keeps quorum if this node leaves in order. A
// Primary may reach nodes that this one does not.
func (v *volume) isSparedByPrimaries() bool {
	mayNeedUs := func(p peer) bool { return p.primary() && p.Stats.QuorumWithoutUs != genl.QuorumKept }
	return slices.ContainsFunc(v.peers, peer.primary) && !slices.ContainsFunc(v.peers, mayNeedUs)
}

// HarmOfDisconnect lists what it would cost to end the connections to the peers with these node-ids.
func HarmOfDisconnect(r *control.Resource, ids []uint32, force bool) (all []Harm) {
	goes := func(p peer) bool { return p.connected() && slices.Contains(ids, p.conn.PeerNodeID) }
	stays := func(p peer) bool { return p.connected() && !goes(p) }
	primary := r.Info.Role == genl.RolePrimary
	for i := range r.Devices {
		v := volumeOf(r, &r.Devices[i])
		if !slices.ContainsFunc(v.peers, goes) {
			continue
		}
		harm := func(format string, args ...any) {
			all = append(all, Harm{Resource: r.Name, Reason: fmt.Sprintf(format, args...), Until: "That would last until the connection is back."})
		}
		goodStays := slices.ContainsFunc(v.peers, func(p peer) bool { return stays(p) && p.good() })
		cutOff := v.names(func(p peer) bool { return goes(p) && p.primary() && !p.good() })
		// A peer with a disk that agrees to leave a Primary becomes Outdated, and its vote is not missed
		// unless another node is away without such an agreement.
		isExcluded := !force && len(v.awayDisks()) == 0 && !slices.ContainsFunc(v.peers, func(p peer) bool { return goes(p) && p.client() })
		decisive := v.names(func(p peer) bool { return goes(p) && p.Facts.Decisive })
		// The core says what the loss of a single peer would do, and nothing about several at once.
		alone := v.Facts.Votes != 0 && v.Info.HasQuorum && len(v.names(goes)) > 1 && !slices.ContainsFunc(v.peers, stays) && !v.wouldKeepQuorumAlone(r)
		switch {
		case primary && !v.good() && !goodStays && len(v.goodPeers()) > 0:
			harm("This node is Primary and reads %s from %s. I/O here would stop.", v.target(), prose.List(v.goodPeers(), "and"))
		case v.good() && len(v.goodPeers()) == 0 && len(cutOff) > 0:
			harm("This node has the only good copy of %s that is in reach. I/O on %s would stop.", v.target(), prose.List(cutOff, "and"))
		case primary && !isExcluded && (len(decisive) > 0 || alone):
			harm("This node is Primary and would lose quorum for %s. I/O here would stop.", v.target())
		case slices.ContainsFunc(v.peers, func(p peer) bool { return goes(p) && p.primary() }):
			all = append(all, v.takesQuorum(r, !force)...)
		}
	}
	return all
}

// HarmOfResize lists what it would cost to give a volume a size, in sectors. 0 means all the room.
func HarmOfResize(r *control.Resource, number uint32, size uint64) []Harm {
	d := r.Device(number)
	if d == nil || size == 0 || size >= d.Stats.Size {
		return nil
	}
	return []Harm{{Resource: r.Name, Until: "Shrink the file system on it first.",
		Reason: fmt.Sprintf("%s/%d would shrink from %s to %s, and the data beyond that would be lost.", r.Name, number, prose.Sectors(d.Stats.Size), prose.Sectors(size))}}
}
