package health

import (
	"fmt"
	"slices"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/prose"
	"github.com/urbd/urbd/replication/forecast"
)

// This file explains a volume's quorum for "urbdadm health". It counts no votes itself: the daemon reports the current
// quorum and the effect of losing a node, package forecast computes what the options allow, and failover.go adds what
// the daemon cannot know. A node's vote is a small file, and counts only while that can be written. A client is a node
// that is meant to have no disk.

// cannotStore reports whether a peer has failed to store its vote, or says that it would.
func (v *volume) cannotStore(p peer) bool {
	return p.Facts.VoteUnstored || v.needsStore(p.client()) && p.conn.Facts.CannotStoreVote
}

// nodesWithUnstoredVote names the voters that cannot store their vote.
func (v *volume) nodesWithUnstoredVote() []string {
	names := v.names(v.cannotStore)
	if v.Facts.VoteUnstored {
		return append([]string{thisNode}, names...)
	}
	return names
}

// nodesWithLostVote names this node and the connected peers whose stored vote is gone, and that the other voters have
// not accepted again yet.
func (v *volume) nodesWithLostVote() []string {
	names := v.names(func(p peer) bool { return p.Facts.VoteLost })
	if v.Facts.VoteLost {
		return append([]string{thisNode}, names...)
	}
	return names
}

func (v *volume) away() []string { return v.names(func(p peer) bool { return !p.connected() }) }

func (v *volume) votes() string {
	return fmt.Sprintf("%d of %d votes", v.Facts.VotesPresent, v.Facts.Votes)
}

func (j *checker) quorum(v *volume) {
	j.unstoredVotes(v)
	if v.Info.HasQuorum {
		j.spareVotes(v)
	} else {
		j.noQuorum(v)
	}
}

func (j *checker) unstoredVotes(v *volume) {
	names := v.nodesWithUnstoredVote()
	if len(names) == 0 {
		return
	}
	f := v.finding(VotesUnwritable, Warning, "")
	f.Reason = fmt.Sprintf("The vote for %s cannot be stored on %s, and does not count for quorum.", v.target(), prose.List(names, "and"))
	f.Doing, f.Risk = "The votes count again by themselves when they can be stored.", "Quorum has fewer votes to spare than you have configured."
	if fatal := votersOf(j.r, v).fatalLosses(); v.Info.HasQuorum && len(fatal) > 0 {
		f.Risk = "The loss of " + prose.List(fatal, "or") + " could stop I/O."
	}
	node := j.Node
	f.Peers = v.names(v.cannotStore)
	if !v.Facts.VoteUnstored {
		f.Peer, node = f.Peers[0], f.Peers[0]
	} else if len(f.Peers) == 0 {
		f.causes, f.effect = []cause{func(other *Finding) bool { return other.Kind == VotesUnwritable && other.Volume == nil }}, f.Reason
	}
	switch fix := "Make " + j.voteFolders(names) + " writable"; {
	case j.isWitness(node):
		f.Advise(fix+", with room to spare. If its disk has failed, start another witness, and give that to 'urbdadm apply' with --witness.", j.askOn(node))
	case slices.ContainsFunc(v.peers, func(p peer) bool { return p.name() == node && !p.Facts.VoteUnstored }):
		f.Advise(fix+", with room to spare.", j.askOn(node)) // No store has failed yet, so its log has nothing.
	default:
		f.Advise(fix+". The log has the error.", Command{node, j.journal().Args})
	}
	j.add(f)
}

// spareVotes reports what the loss of one more node would do to a volume that has quorum.
func (j *checker) spareVotes(v *volume) {
	lost := v.nodesWithLostVote()
	if len(lost) > 0 {
		j.note("The vote for %s has been lost on %s, and does not count for quorum until the other voters have admitted a new one.", v.target(), prose.List(lost, "and"))
	}
	voters := votersOf(j.r, v)
	stranding := voters.fatalLosses()
	switch decisive := v.names(func(p peer) bool { return p.Facts.Decisive }); {
	case v.Facts.Votes == 0:
		return
	case len(decisive) > 0:
		j.note("%s has quorum with %s and none to spare: losing %s stops I/O.", v.target(), v.votes(), prose.List(decisive, "or"))
	case j.r.Facts.VotesUnwritable != "": // The core learns of that only when it has a vote to store.
		j.note("%s has quorum with %s. This node could not store its vote for a failover.", v.target(), v.votes())
	case len(stranding) > 0:
		j.note("%s has quorum with %s, but could not count on it without %s.", v.target(), v.votes(), prose.List(stranding, "or"))
	case v.Facts.VotesPresent > 1 && len(v.away()) > 0:
		j.note("%s has quorum with %s, without %s. This node keeps it if one more peer is lost.", v.target(), v.votes(), prose.List(v.away(), "and"))
	case v.Facts.VotesPresent > 1:
		j.note("%s has quorum with %s, and keeps it if any one peer is lost.", v.target(), v.votes())
	default:
		j.note("%s has quorum with %s, because the absent nodes cannot go on without this one.", v.target(), v.votes())
	}
	j.brokenPeerLinks(v, voters, stranding)
	if fatal := j.unplannedFatalLosses(v); len(fatal) > 0 {
		f := v.finding(NoFailOver, Warning, "")
		f.Reason = fmt.Sprintf("%s would lose quorum with %s, although its options allow for the loss of one node.", v.target(), prose.List(fatal, "or"))
		f.Doing, f.Risk = "The daemon admits the votes of connected nodes as soon as it can.", "The loss of that one node would stop I/O."
		f.Advise("If this lasts, compare the nodes.", j.adm("health", "--all-nodes", v.resource))
		if former := v.Facts.FormerPeers; former != 0 {
			f.Reason += " Its meta data count a node that is not configured here."
			f.Advise(fmt.Sprintf("Configure that node again. If it is gone for good, run on every node: urbdadm forget-peer %s", v.resource))
		}
		f.causes = []cause{ofKind(VotesUnwritable), ofKind(NoDisk, PeerNoDisk, OldData, PeerOldData, Resync, ResyncPaused, ResyncStalled).of(v), ofKind(ConfigDiffers, NoPromise)}
		j.add(f)
	}
}

// unplannedFatalLosses names the nodes of a fully connected cluster whose loss would end quorum, although the options
// should allow for it.
func (j *checker) unplannedFatalLosses(v *volume) (names []string) {
	if len(v.away()) > 0 || int(v.Facts.Votes) <= len(v.peers) { // The options may keep a peer out of the count.
		return nil
	}
	isClient := []bool{v.client()}
	for _, p := range v.peers {
		isClient = append(isClient, p.client())
	}
	shouldSurvive := func(lost int) bool {
		var nodes []forecast.Node
		for i, client := range isClient {
			nodes = append(nodes, plannedVote(client, i == lost))
		}
		return forecast.KeepsQuorum(nodes, quorumRule(j.r.Quorum()), quorumRule(j.r.Opts.QuorumMinRedundancy))
	}
	if len(v.peers) > 0 && !v.Facts.OthersSurviveLoss && shouldSurvive(0) {
		names = append(names, thisNode)
	}
	for i, p := range v.peers {
		if p.Facts.Decisive && shouldSurvive(i+1) {
			names = append(names, p.name())
		}
	}
	return names
}

// wouldKeepQuorumAlone reports whether the options let this node go on after it has lost all its peers.
func (v *volume) wouldKeepQuorumAlone(r *control.Resource) bool {
	nodes := []forecast.Node{plannedVote(v.client(), false)}
	for _, p := range v.peers {
		nodes = append(nodes, plannedVote(p.client(), true))
	}
	return forecast.KeepsQuorum(nodes, quorumRule(r.Quorum()), quorumRule(r.Opts.QuorumMinRedundancy))
}

func plannedVote(isClient, isLost bool) forecast.Node {
	switch {
	case isClient && isLost:
		return forecast.AbsentClient
	case isClient:
		return forecast.Client
	case isLost:
		return forecast.Lost
	}
	return forecast.UpToDate
}

// quorumRule translates the value of the option quorum or quorum-minimum-redundancy.
func quorumRule(option int32) forecast.Rule {
	switch option {
	case genl.QuorumMajority:
		return forecast.Majority
	case genl.QuorumAll:
		return forecast.All
	}
	return forecast.Rule(option)
}

func (j *checker) noQuorum(v *volume) {
	f := v.finding(NoQuorum, Critical, "")
	f.Doing = "The daemon lets nobody write here, because other nodes may have gone on without this one."
	f.Risk = "The volume cannot be used on this node. Nothing that was written is lost."
	var others []Command
	for _, name := range v.names(func(p peer) bool { return p.connected() && p.conn.Net.Witness == "" }) {
		others = append(others, j.askOn(name))
	}
	f.Advise("See what the peers lack.", others...)
	f.causes = []cause{replacement, ofKind(VotesUnwritable).of(v), absence.about(v.away()...), ofKind(ReplacedPrimary),
		ofKind(NoGoodData, NoDisk, PeerNoDisk, Resync, ResyncPaused, ResyncStalled, OldData, PeerOldData).of(v)}
	if len(v.nodesWithUnstoredVote()) == 0 {
		f.causes = slices.Delete(f.causes, 1, 2)
	}
	lacks := v.target() + " has no quorum on this node"
	hasMostVotes := 2*v.Facts.VotesPresent > v.Facts.Votes
	checkFolders := "Check that a reboot leaves " + j.voteFolders(v.nodesWithLostVote()) + " intact."
	switch lost := prose.List(v.nodesWithLostVote(), "and"); {
	case lost != "" && len(v.away()) == 0:
		f.Reason = fmt.Sprintf("%s, and its vote has been lost on %s.", lacks, lost)
		f.Risk = "Nobody knows which disk was written last. Writes are lost if they are only on a disk that was replaced or is not attached."
		f.Advise(fmt.Sprintf("If this lasts, attach the disks that the nodes have had. Then run 'urbdadm primary --force %s' on the Primary. "+
			"Without one, 'urbdadm primary %[1]s' names the node to run it on. %s", v.resource, checkFolders))
		f.causes = []cause{replacement, ofKind(NoDisk, PeerNoDisk).of(v)}
	case lost != "":
		f.Reason = fmt.Sprintf("%s, and its vote has been lost on %s. %s", lacks, lost, checkFolders)
	case v.Facts.Votes == 0, len(v.nodesWithUnstoredVote()) > 0:
		f.Reason = lacks + "."
	case hasMostVotes && !v.reachesGoodData():
		f.Reason = lacks + ", because only old data are in reach."
	case hasMostVotes && j.r.Quorum() == genl.QuorumMajority && j.r.Opts.QuorumMinRedundancy != genl.QuorumOff:
		f.Reason = lacks + ": most votes are present, but too few disks are known to be current (quorum-minimum-redundancy)."
	case hasMostVotes && j.r.Quorum() == genl.QuorumMajority:
		f.Reason = lacks + ": most votes are present, but no disk in reach is known to have the last writes."
	default:
		f.Reason = fmt.Sprintf("%s: %s are present.", lacks, v.votes())
	}
	f.effect = f.Reason
	if j.hasSteppedAside(v) {
		f.Level = Warning
		f.effect += " This node cannot be promoted, and the other nodes go on without its vote."
	} else {
		f.lastResort = j.forceAdvice()
	}
	j.add(f)
}

// hasSteppedAside reports whether this node is a Secondary that cannot store its vote, while its peers serve the volume or could.
func (j *checker) hasSteppedAside(v *volume) bool {
	isOnlyOne := slices.Equal(v.nodesWithUnstoredVote(), []string{thisNode})
	othersGoOn := len(v.names(peer.isPrimaryWithQuorum)) > 0 || isOnlyOne && v.Facts.OthersSurviveLoss
	return v.Facts.VoteUnstored && j.r.Info.Role != genl.RolePrimary && othersGoOn
}
