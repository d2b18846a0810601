package health

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/prose"
)

// This file checks whether a resource has urbd's promise, and whether its votes are stored safely. The promise is the
// guarantee of one writer, no lost write and no split brain. A volume has it while its nodes keep a record, a value
// that names the Primary and that they agree on by a majority. A vote is one node's stored part of that agreement, in a
// file below /var/lib/urbd.

// These are the values of DeviceStatistics.Guarantee for a volume whose votes are counted, with and without a record.
const (
	promiseOfRecord = "urbd"
	promiseOfDRBD   = "drbd"
)

// HasPromise reports whether a volume has a record.
func HasPromise(d *control.Device) bool { return d.Stats.Guarantee == promiseOfRecord }

// IsPromiseWanted reports whether the options of this node, or those of a connected peer, ask for the promise.
func IsPromiseWanted(r *control.Resource, d *control.Device) bool {
	return asksForPromise(r) || len(volumeOf(r, d).names(peer.wantsRecord)) > 0
}

// asksForPromise reports whether this node's options ask for the promise. A node without peers keeps no record.
func asksForPromise(r *control.Resource) bool {
	lacksC := func(c control.Connection) bool { return c.Net.WireProtocol != genl.ProtocolC }
	return r.Quorum() == genl.QuorumMajority && len(r.Connections) > 0 && !slices.ContainsFunc(r.Connections, lacksC)
}

func (p peer) wantsRecord() bool { return p.connected() && p.Facts.WantsRecord }

const withoutPromise = "Only DRBD's promise holds: after several failures in a row, a node may be promoted that lacks answered writes."

func (j *checker) promise(v *volume) {
	if HasPromise(v.Device) || v.Stats.Guarantee == "" { // It is empty while no engine has the volume.
		return
	}
	f := v.finding(NoPromise, Warning, "")
	f.Risk = withoutPromise
	why := cmp.Or(v.Stats.NoRecord, "quorum is off")
	switch wanting := v.names(peer.wantsRecord); {
	case asksForPromise(j.r):
		f.Reason = sentence(fmt.Sprintf("%s lacks the promise that its options ask for, because %s", v.target(), why))
		f.Doing = "The daemon makes a record, and so gives the promise, as soon as nothing stands in its way."
		j.adviseTowardPromise(v, &f)
	case len(wanting) > 0:
		f.Reason = sentence(fmt.Sprintf("%s lacks the promise that the options of %s ask for, because on this node %s", v.target(), prose.List(wanting, "and"), why))
		f.Advise("Give all nodes 'quorum majority' and protocol C, or all of them the options of this node, and adjust each one that you have changed.", j.adm("adjust", v.resource))
	case j.IsPromiseConfigured != nil && j.IsPromiseConfigured(v.resource) && len(v.peers) > 0:
		f.Reason = sentence(fmt.Sprintf("%s lacks the promise that its configuration asks for, because it runs with other options: %s", v.target(), why))
		f.Advise("Put the configuration into effect.", j.adm("adjust", v.resource))
	default:
		return
	}
	f.causes, f.effect = append(f.causes, ofKind(ConfigDiffers)), f.Reason
	j.add(f)
}

// adviseTowardPromise says what to do on a node whose own options ask for the promise.
func (j *checker) adviseTowardPromise(v *volume, f *Finding) {
	unwilling := v.names(func(p peer) bool { return p.connected() && !p.wantsRecord() && !j.isWitness(p.name()) })
	f.causes = []cause{ofKind(VotesUnwritable)}
	switch primaries := len(primaryPeers(j.r)) + count(j.r.Info.Role == genl.RolePrimary); {
	case j.r.Facts.LocalFlush:
		f.Advise("Start the daemon on " + j.Node + " without URBD_LOCAL_FLUSH.")
	case len(unwilling) > 0:
		f.Advise(fmt.Sprintf("Check that %s can keep a record: that needs a current urbd, 'quorum majority' and protocol C.", prose.List(unwilling, "and")), j.askOn(unwilling[0]))
	case len(v.away()) > 0:
		f.Advise(fmt.Sprintf("Bring %s back: a first record needs all nodes.", prose.List(v.away(), "and")))
		f.causes = append(f.causes, absence)
	case primaries > 1:
		f.Advise("On all Primaries but one, run: urbdadm secondary " + v.resource)
	default:
		f.Advise("All nodes need the same nodes in their configuration, connections to each other, and room for their votes.", j.adm("health", "--all-nodes", v.resource))
	}
}

// needsStore reports whether a node's vote helps only while its folder can be written. Under a record each node stores its
// vote there. Without a record, each node with a disk stores the newest generation.
func (v *volume) needsStore(isClient bool) bool {
	return HasPromise(v.Device) || v.Stats.Guarantee == promiseOfDRBD && !isClient
}

// hasOrAsksForPromise reports whether a volume has the promise, or this node's options ask for it.
func (j *checker) hasOrAsksForPromise() bool {
	return asksForPromise(j.r) || slices.ContainsFunc(j.r.Devices, func(d control.Device) bool { return HasPromise(&d) })
}

// needsVotes reports whether the resource has any use for this node's folder of votes.
func (j *checker) needsVotes() bool {
	return asksForPromise(j.r) || slices.ContainsFunc(j.r.Devices, func(d control.Device) bool {
		v := volumeOf(j.r, &d)
		return v.needsStore(v.client())
	})
}

// voteFolder checks the folder in which this node stores its votes.
func (j *checker) voteFolder() {
	if !j.needsVotes() {
		return
	}
	for _, f := range OfVoteFolder(j.r.Name, j.r.Facts) {
		f.Advise("On " + j.Node + ": " + f.Next)
		// A Primary's vote counts until a write of it fails, and a Primary also changes the record when it hears about
		// a disconnected node.
		if f.Kind == VotesUnwritable && j.r.Info.Role == genl.RolePrimary && slices.ContainsFunc(j.volumes, needsOwnVote) {
			f.Risk = "Quorum needs the vote of this node, so I/O can stop at any moment, for example when a node that is away shuts down. " + f.Risk
		}
		j.add(f)
	}
}

// needsOwnVote reports whether the volume would lack a majority without this node's vote.
func needsOwnVote(v *volume) bool {
	return HasPromise(v.Device) && v.Info.HasQuorum && v.Facts.VotesPresent > 0 && 2*(v.Facts.VotesPresent-1) <= v.Facts.Votes
}

// OfVoteFolder lists what is wrong with the place where this node keeps its votes.
func OfVoteFolder(resource string, facts genl.ResourceFacts) (all []Finding) {
	const afterLoss = "If most nodes lose their votes, nobody knows which disk was written last, and an old disk may be promoted."
	folder := facts.VoteFolder
	if why := facts.VotesUnwritable; why != "" {
		all = append(all, Finding{Kind: VotesUnwritable, Level: Warning, Reason: fmt.Sprintf("This node cannot store new votes in %s, because %s.", folder, why),
			Doing: "The daemon tries every second to store a vote that is due.",
			Risk:  "A node that fails to store its vote does not count for quorum, and a new resource does not get the promise.",
			Next:  fmt.Sprintf("Make %[1]s writable, with room to spare. 'findmnt -T %[1]s' and 'df %[1]s' show its file system.", folder)})
	}
	if why := facts.VotesVolatile; why != "" {
		all = append(all, Finding{Kind: VotesVolatile, Level: Warning, Reason: fmt.Sprintf("The votes in %s do not outlast a reboot, because %s.", folder, why),
			Doing: doingNothing, Risk: afterLoss,
			Next: fmt.Sprintf("Take the resources down, move %s with its files to a local disk, and bring them up, on one node at a time. In a container, mount the folder from the host.", folder)})
	}
	if facts.VotesGone {
		all = append(all, Finding{Kind: VotesVolatile, Level: Warning, Reason: fmt.Sprintf("The votes of %s are missing from %s: they were deleted, or a mount hides them.", resource, folder),
			Doing: "The daemon has the votes in memory, and stores them again when they change.", Risk: afterLoss,
			Next: "Remove a mount that hides the votes. Never restore them from a copy. If they were deleted, promote a node anew before this one is restarted: that stores them again."})
	}
	return all
}
