package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/prose"
	"github.com/urbd/urbd/replication/forecast"
)

// This file finds single-node failures that quorum would not survive, although the daemon's replication core believes
// it would. The core counts every vote that this node can reach. But a vote helps only if the node that needs it can
// reach the voter, if the voter can store it, and if the voter is not lost together with the failed node. The peers
// report these facts to each other.

// A voter is one node of a volume, with the facts that matter for its vote.
type voter struct {
	name   string
	id     uint32
	isHere bool // It is this node, or is connected to it.
	// It is meant to have no disk.
	isClient bool
	// Its disk is UpToDate.
	isGood  bool
	primary bool

	lacks        uint32 // A bit for the node-id of each node that it says it does not reach.
	cannotStore  bool
	isWitness    bool
	hostsWitness bool
}

// A voterSet has all nodes of a volume. This node is the first.
type voterSet struct {
	r      *control.Resource
	voters []voter
}

func votersOf(r *control.Resource, v *volume) voterSet {
	voters := []voter{{name: thisNode, id: r.Opts.NodeID, isHere: true, isClient: v.client(), isGood: v.good(), primary: r.Info.Role == genl.RolePrimary,
		cannotStore: v.needsStore(v.client()) && r.Facts.VotesUnwritable != ""}}
	for _, p := range v.peers {
		f := &p.conn.Facts
		next := voter{name: p.name(), id: p.conn.PeerNodeID, isHere: p.connected(), isClient: p.client(), isGood: p.good(), primary: p.primary(),
			cannotStore: v.needsStore(p.client()) && f.CannotStoreVote, isWitness: p.conn.Net.Witness != "", hostsWitness: f.HostsWitness}
		if f.ReportsVote {
			next.lacks = ^f.Reaches
		}
		voters[0].hostsWitness = voters[0].hostsWitness || f.IsLocalWitness
		voters = append(voters, next)
	}
	return voterSet{r, voters}
}

// areApart reports whether two connected peers do not reach each other. One end may notice that before the other does. This
// node's own connections are known first-hand.
func (e voterSet) areApart(a, b int) bool {
	x, y := &e.voters[a], &e.voters[b]
	return a != b && a != 0 && b != 0 && x.isHere && y.isHere && (x.lacks&(1<<y.id) != 0 || y.lacks&(1<<x.id) != 0)
}

// hasQuorum reports whether the voter with the index leader would have quorum without the one with the index lost. With
// isIdeal it assumes that every connected voter is usable, as the core does.
func (e voterSet) hasQuorum(leader, lost int, isIdeal bool) bool {
	var nodes []forecast.Node
	for i, v := range e.voters {
		isUseless := v.cannotStore || e.areApart(leader, i) || v.isWitness && e.voters[lost].hostsWitness
		isLost := i == lost || !v.isHere || isUseless && !isIdeal
		if isLost && i == leader {
			return false
		}
		nodes = append(nodes, plannedVote(v.isClient, isLost))
	}
	return forecast.KeepsQuorum(nodes, quorumRule(e.r.Quorum()), quorumRule(e.r.Opts.QuorumMinRedundancy))
}

// survives reports whether the volume could be used without a voter: each other Primary keeps its quorum, or else a node with
// a good disk could take over.
func (e voterSet) survives(lost int, isIdeal bool) bool {
	hasPrimary, hasSuccessor := false, false
	for i, v := range e.voters {
		switch {
		case i == lost:
		case v.primary && !e.hasQuorum(i, lost, isIdeal):
			return false
		case v.primary:
			hasPrimary = true
		case v.isGood:
			hasSuccessor = hasSuccessor || e.hasQuorum(i, lost, isIdeal)
		}
	}
	return hasPrimary || hasSuccessor
}

// isFatal reports whether the loss of a voter would stop the volume only because other votes are unusable.
func (e voterSet) isFatal(lost int) bool {
	return e.r.Quorum() != genl.QuorumOff && e.voters[lost].isHere && !e.survives(lost, false) && e.survives(lost, true)
}

// fatalLosses names the nodes for which isFatal holds.
func (e voterSet) fatalLosses() (names []string) {
	for i, v := range e.voters {
		if e.isFatal(i) {
			names = append(names, v.name)
		}
	}
	return names
}

// brokenLinks describes the links between peers that are down, and names the servers at their ends.
func (e voterSet) brokenLinks() (links, servers []string) {
	for a, x := range e.voters {
		for b, y := range e.voters[:a] {
			if !e.areApart(a, b) {
				continue
			}
			links = append(links, y.name+" and "+x.name+" do not reach each other")
			for _, end := range []voter{y, x} {
				if !end.isWitness && !slices.Contains(servers, end.name) {
					servers = append(servers, end.name)
				}
			}
		}
	}
	return links, servers
}

// obstacles describes everything that makes a vote unusable.
func (e voterSet) obstacles() []string {
	all, _ := e.brokenLinks()
	for _, v := range e.voters {
		if v.cannotStore {
			all = append(all, v.name+" could not store its vote")
		}
		if v.hostsWitness {
			all = append(all, "the witness runs on "+v.name)
		}
	}
	return all
}

// harmOfUnusableVotes returns the harm of losing this node while the other nodes could not use their votes.
func (v *volume) harmOfUnusableVotes(r *control.Resource) []Harm {
	e := votersOf(r, v)
	if !e.isFatal(0) {
		return nil
	}
	h := Harm{Resource: r.Name, Reason: fmt.Sprintf("The other nodes would have no quorum for %s, because %s.", v.target(), prose.List(e.obstacles(), "and")),
		Until: "That lasts until it is repaired. See: urbdadm health " + r.Name}
	if primaries := v.names(peer.primary); len(primaries) > 0 {
		h.Reason += " I/O on " + prose.List(primaries, "and") + " would stop."
	}
	return []Harm{h}
}

// brokenPeerLinks reports broken links between the peers. The other obstacles have findings of their own.
func (j *checker) brokenPeerLinks(v *volume, e voterSet, fatal []string) {
	links, servers := e.brokenLinks()
	if len(servers) == 0 || len(fatal) == 0 {
		return
	}
	f := v.finding(NoFailOver, Warning, servers[0])
	f.Peers = servers
	f.Reason = fmt.Sprintf("%s would lose quorum with %s, because %s.", v.target(), prose.List(fatal, "or"), strings.Join(links, ", and "))
	f.Doing, f.Risk = "The daemon can only tell of a link between other nodes.", "The loss of that one node would stop I/O."
	f.Advise("See why that link is down.", j.askOn(servers[0]))
	f.causes = []cause{absence, replacement}
	j.add(f)
}
