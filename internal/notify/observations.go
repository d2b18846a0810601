package notify

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/urbd/urbd/internal/health"
	"github.com/urbd/urbd/internal/health/allnodes"
	"github.com/urbd/urbd/internal/notify/alerts"
	"github.com/urbd/urbd/internal/prose"
	"github.com/urbd/urbd/internal/service/servicefile"
)

// This file converts the findings of "urbdadm health" into observations, the input of package alerts. Each observation
// gets a topic, a key that is the same on all nodes that see the same cause, so that the nodes send one alert and not
// one each.

// These kinds are not those of a finding about a resource.
const (
	nodeProblem  = "node-problem"
	serviceMoved = "service-moved"
)

var (
	// ofOwnNode and ofPeer map the kinds with which a node and its peers report the same problem of that node to one
	// topic.
	ofOwnNode = map[health.Kind]string{health.NotUp: "absent", health.NoDisk: "no-disk", health.OldData: "old-data"}
	ofPeer    = map[health.Kind]string{health.NotConnected: "absent", health.NoPrimary: "absent", health.PeerNoDisk: "no-disk", health.PeerOldData: "old-data"}

	// toldByPeer are the kinds that this node knows only for as long as the peer is connected.
	toldByPeer = []health.Kind{health.VotesUnwritable, health.PeerNoDisk, health.PeerOldData}

	// ofLink are the kinds that both ends of a connection report.
	ofLink = []health.Kind{health.SplitBrain, health.PathDown, health.Resync, health.ResyncPaused, health.ResyncStalled, health.BlocksDiffer,
		health.VerifyCutShort, health.BadNetwork, health.UnstableLink, health.SecretUntried, health.WeakSecret}
)

// pollOf converts a node's health report into a poll.
func pollOf(report *health.NodeReport) alerts.Poll {
	var observations []alerts.Observation
	if len(report.Problems) > 0 {
		level := alerts.Warning
		if len(report.Resources) == 0 { // Otherwise the level may be that of a resource.
			level = alerts.Level(report.Level)
		}
		observations = append(observations, alerts.Observation{Topic: nodeProblem + " " + report.Node, Level: level,
			Details: alerts.Details{Kind: nodeProblem, About: report.Node, Reason: strings.Join(report.Problems, " ")}})
	}
	isUp, explained, isAbsent := map[string]bool{}, map[[2]string]bool{}, map[[2]string]bool{}
	for _, r := range report.Resources {
		isUp[r.Name] = r.Role != ""
		for _, f := range r.Findings {
			observations = append(observations, observationsOf(report.Node, r.Name, &f)...)
			for _, peer := range f.AllPeers() {
				isAbsent[[2]string{r.Name, peer}] = isAbsent[[2]string{r.Name, peer}] || ofPeer[f.Kind] == "absent"
			}
			for _, kind := range f.Consequences {
				explained[[2]string{r.Name, string(kind)}] = true
			}
		}
	}
	return alerts.Poll{Observations: observations, Hides: func(s alerts.Details) bool {
		if up, isListed := isUp[s.Resource]; isListed {
			isUntold := slices.Contains(toldByPeer, health.Kind(s.Kind)) && isAbsent[[2]string{s.Resource, s.About}]
			return !up || isUntold || explained[[2]string{s.Resource, s.Kind}]
		}
		return s.Resource != "" && len(report.Problems) > 0 // Without a problem, the resource has been removed.
	}}
}

// observationsOf returns one observation for each peer of a finding, because peers come back one by one.
func observationsOf(node, resource string, f *health.Finding) (observations []alerts.Observation) {
	peers := f.AllPeers()
	if len(peers) == 0 {
		peers = []string{""}
	}
	for _, peer := range peers {
		subject, about := fmt.Sprint(f.Kind, " ", node, " ", peer), node
		switch {
		case allnodes.IsOfWholeCluster(f) || f.Kind == health.ServiceDown || f.Kind == health.ServiceHeld:
			subject, about = string(f.Kind), ""
		case f.Kind == health.VotesUnwritable: // A node says that of its folder, and its peers say it of each volume.
			about = cmp.Or(peer, node)
			subject = string(f.Kind) + " " + about
		case ofOwnNode[f.Kind] != "":
			subject = ofOwnNode[f.Kind] + " " + node
		case peer == "":
		case ofPeer[f.Kind] != "":
			subject, about = ofPeer[f.Kind]+" "+peer, peer
		case slices.Contains(ofLink, f.Kind):
			about = min(node, peer) + " and " + max(node, peer)
			subject = string(f.Kind) + " " + about
		default:
			about = node + " and " + peer
		}
		target := resource
		if f.Volume != nil && f.Kind != health.VotesUnwritable {
			target = fmt.Sprint(resource, "/", *f.Volume)
		}
		observations = append(observations, alerts.Observation{Topic: target + " " + subject, Level: alerts.Level(f.Level),
			Details: alerts.Details{Resource: resource, Kind: string(f.Kind), About: about, Reason: f.Reason, Risk: f.Risk, Next: f.Next}})
	}
	return observations
}

// lastMove returns the last move in the history of a service, if it has one.
func lastMove(resource string, h servicefile.History) []alerts.Observation {
	for i := len(h) - 1; i > 0; i-- {
		from, to := h[i-1], h[i]
		if from.Node == to.Node {
			continue
		}
		return []alerts.Observation{{Topic: resource + " " + serviceMoved, Level: alerts.Warning, Count: max(to.Moves, 1), At: alerts.Time(to.Began+1) * 1000,
			Details: alerts.Details{Resource: resource, Kind: serviceMoved, About: to.Node,
				Reason: fmt.Sprintf("The service has moved from %s to %s at %s, which is its move number %d. Why it left: %s.",
					from.Node, to.Node, prose.DateWithZone(to.Began), to.Moves, strings.TrimSuffix(cmp.Or(from.Why, "that is not known"), ".")),
				Next: fmt.Sprintf("'urbdadm service %s history' lists all moves.", resource)}}}
	}
	return nil
}
