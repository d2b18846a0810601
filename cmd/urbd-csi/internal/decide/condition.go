package decide

import (
	"slices"
	"strings"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/internal/health"
	"github.com/urbd/urbd/internal/prose"
)

// Condition says how a volume is, in sentences that stay the same for as long as it does.
func Condition(v *volume.Volume, w World) (health.Level, string) {
	var silent []string
	for _, m := range v.Members {
		if !w.Serves(m.Node) {
			silent = append(silent, m.Node)
		}
	}
	isQuorate := func(m volume.Member) bool { return w.Copy(m.Node, v.ID).IsQuorate() }
	switch dispute := w.Dispute(v); {
	case v.Phase == volume.Deleting:
		return health.Warning, "It is being deleted, which ends when all its nodes are cleaned, or their Nodes are deleted."
	case dispute != "":
		return health.Critical, dispute
	case v.Phase == volume.Creating:
		return health.Warning, "It is being created. The events of its claim say what it waits for."
	case len(silent) == 0 && len(w.Holders(v.ID)) == 0:
		return health.Critical, "No node has it. If it was deleted before etcd was restored, delete its claim again."
	case !slices.ContainsFunc(v.Members, isQuorate) && len(silent) > 0:
		return health.Critical, "No node that answers has quorum, so its I/O may wait. Bring back " + prose.List(silent, "and") + "."
	case !slices.ContainsFunc(v.Members, isQuorate):
		return health.Critical, "Its nodes have no quorum, so its I/O waits. Let them reach each other."
	}
	var troubles []string
	for _, m := range v.Members {
		switch c := w.Copy(m.Node, v.ID); {
		case v.Changing && (c == nil && w.Answers(m.Node) || c != nil && m.Disk && c.IsTieBreaker):
			troubles = append(troubles, m.Node+" is being set up.")
		case w.IsAway(v, m):
			troubles = append(troubles, m.Node+" is away. Bring it back; otherwise it is replaced, unless it is cordoned or no node has room.")
		case !w.Answers(m.Node):
			troubles = append(troubles, "The agent on "+m.Node+" does not answer. Look at its pod.")
		case w.hasFailed(v, m):
			troubles = append(troubles, "The disk on "+m.Node+" has failed. It is replaced when another node has room.")
		case m.Disk && (c == nil || !c.IsGood):
			troubles = append(troubles, "The copy on "+m.Node+" is not current yet.")
		}
	}
	lacksWitness := func(m volume.Member) bool { return isQuorate(m) && !reachesWitness(w.Copy(m.Node, v.ID)) }
	if v.HasWitness() && slices.ContainsFunc(v.Members, lacksWitness) {
		troubles = append(troubles, "The witness at "+v.Witness.Address+" is away, and the loss of a node would stop its I/O. Bring it back, or name another one in the chart's csi.witness.")
	}
	if len(v.Members) < membersOf(v) {
		troubles = append(troubles, "It has only two nodes, and the loss of either would stop its I/O. Add a node, or bring the third one back.")
	}
	if len(troubles) == 0 && !w.IsWhole(v) {
		troubles = append(troubles, "Not all of its nodes reach each other yet.")
	}
	if len(troubles) > 0 {
		return health.Warning, strings.Join(troubles, " ")
	}
	return health.OK, "All its copies are current."
}
