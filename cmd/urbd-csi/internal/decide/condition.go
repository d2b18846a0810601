package decide

import (
	"slices"
	"strings"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/internal/health"
	"github.com/urbd/urbd/internal/prose"
)

// This file computes the health of a volume, as "urbd-csi health", the metrics and the claim's events show it. The
// members are the volume's nodes, and findings are the problems that "urbdadm health" reports on them.

// Condition says how a volume is for its pods. It has urbd's own findings, and adds what only Kubernetes knows: which nodes
// the volume should have, where its pods are, and what the driver is going to do.
func Condition(v *volume.Volume, w World, pods []Pod) (health.Level, string) {
	return condition(v, w, pods, func(f volume.Finding) string { return f.Reason })
}

// ConditionKey returns a text that stays the same for as long as the condition does. urbd's reasons would not do,
// because they contain times and figures that change.
func ConditionKey(v *volume.Volume, w World, pods []Pod) string {
	level, text := condition(v, w, pods, func(f volume.Finding) string { return string(f.Kind) })
	return level.String() + text
}

func condition(v *volume.Volume, w World, pods []Pod, show func(volume.Finding) string) (health.Level, string) {
	switch dispute := w.Dispute(v); {
	case v.Phase == volume.Deleting:
		return health.Warning, "It is being deleted, which ends when all its nodes are cleaned, or their Nodes are deleted."
	case dispute != "":
		return health.Critical, dispute
	case v.Phase == volume.Creating:
		return health.Warning, "It is being created. The events of its claim say what it waits for."
	case !w.HasSource(v):
		if why := w.whyUnserved(v); why != "" {
			return health.Critical, why
		}
	}
	level, texts := health.OK, slices.Concat(w.troublesOfMembers(v), w.troublesOfPods(v, pods))
	if len(texts) > 0 {
		level = health.Warning
	}
	isCutOff := func(p Pod) bool {
		m := v.Member(p.Node)
		return p.Node != "" && (m == nil || w.IsAway(v, *m))
	}
	if i := slices.IndexFunc(pods, isCutOff); i >= 0 && w.User(v) == "" {
		level, texts = health.Critical, append(texts, "Its pod is on "+pods[i].Node+", which has lost it. Delete that pod, unless the driver does.")
	}
	if node, worst, findings := w.WorstFindings(v, pods); worst != health.OK {
		level, texts = max(level, worst), append(texts, node+" says:")
		for _, f := range findings {
			texts = append(texts, show(f))
		}
	}
	if level == health.OK {
		return health.OK, "All its copies are current."
	}
	return level, strings.Join(texts, " ")
}

// WorstFindings returns the member with the worst findings, their level, and those findings. A critical finding counts
// only as a warning unless a pod depends on that node.
func (w World) WorstFindings(v *volume.Volume, pods []Pod) (node string, worst health.Level, findings []volume.Finding) {
	user := w.User(v)
	for _, m := range v.Members {
		if !w.Answers(m.Node) {
			continue
		}
		hasPod := hasPodOn(pods, m.Node)
		isNeeded := m.Node == user || user == "" && (hasPod || w.Copy(m.Node, v.ID).IsQuorate())
		level, own := health.OK, []volume.Finding{}
		for _, f := range w[m.Node].Findings.Of(v.ID) {
			if f.Kind == volume.NotMounted && !hasPod {
				continue
			}
			if !isNeeded || f.Kind == health.NoPrimary { // A volume without a pod has no Primary.
				f.Level = health.Warning
			}
			level, own = max(level, f.Level), append(own, f)
		}
		if level > worst || level == worst && m.Node == user {
			node, worst, findings = m.Node, level, own
		}
	}
	return node, worst, findings
}

// whyUnserved explains a volume of which no member that answers has a good disk and quorum. It returns "" if the members
// reach a good disk whose agent is silent.
func (w World) whyUnserved(v *volume.Volume) string {
	reachesData := func(m volume.Member) bool {
		c := w.Copy(m.Node, v.ID)
		return c.IsQuorate() && slices.ContainsFunc(v.Members, func(o volume.Member) bool { return c.Peers[o.Host].IsGood })
	}
	lost := namesOf(v.Members, func(m volume.Member) bool { return w.isLost(v, m) })
	silent := namesOf(v.Members, func(m volume.Member) bool { return !w.Serves(m.Node) && !w.isLost(v, m) })
	failed := namesOf(v.Members, func(m volume.Member) bool { return w.hasFailed(v, m) })
	declining := namesOf(v.Members, func(m volume.Member) bool { return w[m.Node] != nil && w[m.Node].Declines })
	survivors, rescue := w.survivors(v), "'urbd-csi rescue "+v.ID+"' in the controller's pod goes on from the disk of "
	const unserved = "No node that answers has both quorum and a good copy, so its I/O may wait or fail. "
	switch {
	case slices.ContainsFunc(v.Members, reachesData):
		return ""
	case len(declining) > 0:
		return unserved + "The agent on " + declining[0] + " says: " + w[declining[0]].Silence + "."
	case len(silent) > 0 && len(survivors) > 0:
		return unserved + "Bring back " + prose.List(silent, "and") + ". If that cannot be, delete each such Node. Then " + rescue + prose.List(survivors, "or") + "."
	case len(silent) > 0:
		return unserved + "Bring back " + prose.List(silent, "and") + "."
	case len(w.Holders(v.ID)) == 0:
		return "No node has it. If it was deleted before etcd was restored, delete its claim again."
	case len(failed) > 0 && len(survivors) == 0:
		return "It has no good copy, because the disk has failed on " + prose.List(failed, "and") + ". Each is attached again as soon as it works. Free some space if the pool is full."
	case len(survivors) == 0 && len(lost) > 0:
		return "It has no good copy, because it is gone from " + prose.List(lost, "and") + ". Bring the files back, or restore a backup into a new claim."
	case len(lost)+len(failed) > 0:
		return unserved + "It has lost " + prose.List(append(lost, failed...), "and") + ". If that is for good, " + rescue + prose.List(survivors, "or") + "."
	}
	return unserved + "Let its nodes reach each other."
}

func (w World) troublesOfMembers(v *volume.Volume) (troubles []string) {
	for _, m := range v.Members {
		switch n, c := w[m.Node], w.Copy(m.Node, v.ID); {
		case v.Changing && (c == nil && w.Answers(m.Node) || c != nil && (!c.IsConfigured || m.Disk && c.IsTieBreaker)):
			troubles = append(troubles, m.Node+" is being set up.")
		case n != nil && n.Declines:
			troubles = append(troubles, "The agent on "+m.Node+" says: "+n.Silence+".")
		case n == nil:
			troubles = append(troubles, "The Node "+m.Node+" is deleted. Once that machine is off, another node with room takes its place.")
		case w.IsAway(v, m):
			troubles = append(troubles, m.Node+" is away. Bring it back; otherwise it is replaced, unless it is cordoned or no node has room.")
		case !w.Answers(m.Node):
			troubles = append(troubles, "The agent on "+m.Node+" does not answer. Look at its pod.")
		case w.hasFailed(v, m):
			troubles = append(troubles, "The disk on "+m.Node+" has failed. It is attached again if it works, and else replaced when another node has room.")
		case m.Disk && (c == nil || !c.IsGood):
			troubles = append(troubles, "The copy on "+m.Node+" is not current yet.")
		case n.LacksGuard && !n.IsCordoned && !n.IsDown:
			troubles = append(troubles, "No pod urbd-csi-guard runs on "+m.Node+", so a drain would not wait. The events of that pod, or else the controller's log, say why.")
		case n.IsEvacuated:
			troubles = append(troubles, "It has not left "+m.Node+" yet. That needs another node with room, and no pod there.")
		}
	}
	lacksWitness := func(m volume.Member) bool {
		c := w.Copy(m.Node, v.ID)
		return c.IsQuorate() && !reachesWitness(c)
	}
	if v.HasWitness() && slices.ContainsFunc(v.Members, lacksWitness) {
		troubles = append(troubles, "The witness at "+v.Witness.Address+" is away, and the loss of a node would stop its I/O. Bring it back, or name another one in the chart's csi.witness.")
	}
	if len(v.Members) < membersOf(v) {
		troubles = append(troubles, "It has only two nodes, and the loss of either would stop its I/O. Add a node, or bring the third one back.")
	} else if disksOf(v) < v.Copies {
		troubles = append(troubles, "It has too few copies, and gets another when a node has room.")
	}
	if len(troubles) == 0 && !w.IsWhole(v) {
		troubles = append(troubles, "Not all of its nodes reach each other yet.")
	}
	return troubles
}

func (w World) troublesOfPods(v *volume.Volume, pods []Pod) []string {
	switch pod, user := firstPod(pods), w.User(v); {
	case pod.IsStuck && user != "":
		return []string{"A pod waits for a node, and can start only on " + user + ", where the volume is in use. The pod's events say why it does not."}
	case pod.IsStuck && !w.hasHome(v, pod, false):
		return []string{"No member can run its pod. Another node joins if one fits the pod's tolerations and selectors."}
	case pod.IsStuck: // The scheduler also goes by requests and by other pods.
		return []string{"Its pod waits for a node, and can start only on a member. The pod's events say why it does not. Make room on one of them."}
	case pod.Node != "" && user != pod.Node: // The kubelet may never ask for the volume, and then no agent knows of a failure.
		return []string{"Its pod on " + pod.Node + " has not got it. If that lasts, look at the pod's events, and at that node's kubelet."}
	case pod.Node != "" && pod.MayMove && !w.canLeave(pod):
		return []string{"No node but " + pod.Node + " can run its pod, so that cannot fail over. Look at the other nodes' taints, and at the pod's selectors."}
	}
	return nil
}
