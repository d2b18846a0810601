package allnodes

import (
	"maps"
	"slices"
	"strings"

	"github.com/urbd/urbd/internal/health"
)

// This file merges the findings of all nodes for "urbdadm health --all-nodes", so that each cause is shown once. A
// finding about a peer is second-hand, and is dropped if that peer reports the cause itself. Of several nodes' findings
// with one cause, the most useful one is kept.

// A Finding is one root cause, with the text of the first node that reports it.
type Finding struct {
	Resource string   `json:"resource,omitempty"` // It is empty for a finding about a node.
	Nodes    []string `json:"nodes"`
	health.Finding
}

// The kinds of the findings about a node.
const (
	nodeUnknown health.Kind = "node-unknown"
	nodeProblem health.Kind = "node-problem"
)

// Heading names the subject of the finding, and the node whose text it has.
func (f *Finding) Heading() string {
	if f.Resource == "" {
		return f.Nodes[0]
	}
	if f.Kind == health.SettingsDiffer {
		return f.Resource
	}
	return f.Resource + " on " + f.Nodes[0]
}

// ofNodes returns the findings for nodes that did not answer, or have problems that concern no resource.
func ofNodes(answers map[string]answer) []Finding {
	all := []Finding{}
	for _, node := range slices.Sorted(maps.Keys(answers)) {
		f := Finding{Nodes: []string{node}}
		switch a := answers[node]; {
		case a.err != nil:
			f.Finding = health.Finding{Kind: nodeUnknown, Level: health.Warning, Reason: "The state of " + node + " is unknown: " + a.err.Error() + ".", Commands: []health.Command{}}
		case len(a.report.Problems) > 0:
			f.Finding = health.Finding{Kind: nodeProblem, Level: health.Warning, Reason: strings.Join(a.report.Problems, " "), Commands: a.report.Commands}
			if len(a.report.Resources) == 0 {
				f.Level = a.report.Level
			}
		default:
			continue
		}
		all = append(all, f)
	}
	return all
}

// firstHand maps the kind of a finding about a peer to the kinds of the peer's own findings that describe the same
// problem better.
var firstHand = map[health.Kind][]health.Kind{
	health.NotConnected:    {health.NotUp, health.ReplacedPrimary, health.IOWaits, health.NoBitmapSlot, health.SplitBrain, health.Unresponsive},
	health.ReplacedPrimary: {health.ReplacedPrimary},
	health.PeerNoDisk:      {health.NoDisk},
	health.PeerOldData:     {health.OldData, health.Resync, health.ResyncPaused, health.ResyncStalled, health.NotConnected},
	health.IOWaits:         {health.IOWaits, health.VotesUnwritable},
	health.SlowPeer:        {health.SlowDisk, health.IOWaits},
	health.ResyncStalled:   {health.IOWaits, health.BadNetwork, health.BadSector},
	health.VotesUnwritable: {health.VotesUnwritable},
	health.NoFailOver:      {health.NotConnected},
}

// ofResource returns the findings of all nodes about a resource, each once.
func ofResource(resource string, nodes []string, answers map[string]answer) (merged []Finding) {
	var all []Finding
	for _, node := range nodes {
		if r := answers[node].resource(resource); r != nil {
			for _, f := range r.Findings {
				if f.Kind == health.NotUp { // That is critical only for the node itself.
					f.Level = health.Warning
				}
				all = append(all, Finding{resource, []string{node}, f})
			}
		}
	}
	settings, differ := differingSettings(resource, nodes, answers)
	if differ {
		merged = append(merged, settings)
	}
	for _, f := range dropSecondHand(all, answers) {
		if isSettled(&f, answers, differ) {
			continue
		}
		i := slices.IndexFunc(merged, func(other Finding) bool { return haveOneCause(&f, &other) })
		switch {
		case i < 0:
			merged = append(merged, f)
		case saysMore(&f, &merged[i]):
			f.Nodes = append(f.Nodes, merged[i].Nodes...)
			merged[i] = f
		default:
			merged[i].Nodes = append(merged[i].Nodes, f.Nodes...)
		}
	}
	return merged
}

// isSettled reports whether the comparison of all nodes' settings makes a node's finding redundant.
func isSettled(f *Finding, answers map[string]answer, settingsDiffer bool) bool {
	if f.Kind == health.SecretUntried {
		return len(valuesOf(f.Resource, ofConnection(secretName, f.Nodes[0], f.Peer), answers)) == 2
	}
	return settingsDiffer && f.Kind == health.NoPromise
}

// dropSecondHand drops a finding about peers if each of those peers reports the cause itself. The peer's finding
// inherits the level of the dropped one if that is worse.
func dropSecondHand(all []Finding, answers map[string]answer) (kept []Finding) {
	isSecondHand := make([]bool, len(all))
	for i, f := range all {
		var causes []int
		hasNotTold := func(peer string) bool {
			if report := answers[peer].report; report != nil && len(report.Resources) == 0 && f.Kind == health.NotConnected {
				return false // Its daemon does not answer.
			}
			k := slices.IndexFunc(all, func(own Finding) bool {
				isAboutItself := own.Peer == "" || own.Kind != f.Kind && own.Kind != health.IOWaits
				return own.Nodes[0] == peer && isAboutItself && slices.Contains(firstHand[f.Kind], own.Kind)
			})
			if k >= 0 {
				causes = append(causes, k)
			}
			return k < 0
		}
		isSecondHand[i] = f.Peer != "" && !slices.ContainsFunc(f.AllPeers(), hasNotTold)
		for _, k := range causes {
			if isSecondHand[i] && f.Level > all[k].Level {
				all[k].Level, all[k].Risk = f.Level, "On "+f.Nodes[0]+": "+f.Risk
			}
		}
	}
	for i, f := range all {
		if !isSecondHand[i] {
			kept = append(kept, f)
		}
	}
	return kept
}

// ofWholeCluster are the kinds that all nodes report together.
var ofWholeCluster = []health.Kind{health.NoQuorum, health.NoGoodData, health.NoPromise, health.NoFailOver, health.ScrubOverdue, health.RestoreUnfinished, health.BackupOld}

// IsOfWholeCluster reports whether all nodes report a finding together.
func IsOfWholeCluster(f *health.Finding) bool {
	return f.OfScrub || slices.Contains(ofWholeCluster, f.Kind)
}

func haveOneCause(a, b *Finding) bool {
	family := func(f *Finding) health.Kind {
		if f.Kind == health.NoPrimary {
			return health.NotConnected
		}
		return f.Kind
	}
	isOfOneVolume := a.Volume == nil && b.Volume == nil || a.Volume != nil && b.Volume != nil && *a.Volume == *b.Volume
	if family(a) != family(b) || !isOfOneVolume {
		return false
	}
	isMutual := overlap(a.Nodes, b.AllPeers()) && overlap(b.Nodes, a.AllPeers())
	isAboutOnePeer := a.Peer != "" && slices.Equal(a.AllPeers(), b.AllPeers()) && (family(a) == health.NotConnected || firstHand[a.Kind] != nil)
	return isMutual || isAboutOnePeer || a.OfScrub && b.OfScrub || slices.Contains(ofWholeCluster, a.Kind)
}

func overlap(some, others []string) bool {
	return slices.ContainsFunc(some, func(name string) bool { return slices.Contains(others, name) })
}

// saysMore reports whether f is more useful than another finding with the same cause: it is worse, or is equally bad
// and has a command that fixes something.
func saysMore(f, other *Finding) bool {
	acts := func(f *Finding) bool {
		return slices.ContainsFunc(f.Commands, func(c health.Command) bool { return !c.IsReferral() && !slices.Contains(c.Args, "doctor") })
	}
	return f.Level > other.Level || f.Level == other.Level && acts(f) && !acts(other)
}
