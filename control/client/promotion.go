package client

import (
	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
)

// Promotion is what cluster managers are told: whether the node may promote, and how well.
type Promotion struct {
	May   bool
	Score int
}

// Weights of promotion_score.
const (
	scoreAllDisks = 10000 // It is added if every local disk is UpToDate, Consistent or Inconsistent.
	scoreUpToDate = 100   // It is added for each volume that is UpToDate on this node.
	scoreMost     = 99    // The limit of that count of volumes, and of the count of UpToDate replicas.
)

// PromotionOf computes may_promote and promotion_score. A node may promote if no node is Primary, and every volume has
// an UpToDate replica that is stable. The score does not depend on which node is Primary.
func PromotionOf(r *control.Resource) Promotion {
	if len(r.Devices) == 0 || r.Info.FailIO {
		return Promotion{}
	}
	allDisks, stable, upToDate, fewest := true, true, 0, -1
	for i := range r.Devices {
		d := &r.Devices[i]
		replicas, isStable := replicasOf(r, d)
		if !d.Info.HasQuorum || replicas == 0 {
			return Promotion{}
		}
		switch d.Info.DiskState {
		case genl.UpToDate:
			upToDate++
		case genl.Consistent, genl.Inconsistent:
		default:
			allDisks = false
		}
		stable = stable && isStable
		if fewest < 0 || replicas < fewest {
			fewest = replicas
		}
	}
	p := Promotion{May: stable && !hasPrimary(r), Score: scoreUpToDate*min(upToDate, scoreMost) + min(fewest, scoreMost)}
	if allDisks {
		p.Score += scoreAllDisks
	}
	return p
}

// drbdStable is the bit that DRBD has for genl.UUIDFlagStable.
const drbdStable = 1 << 5

// replicasOf counts the UpToDate replicas of a volume and says whether one of
// them, ours or a peer's, is stable.
func replicasOf(r *control.Resource, d *control.Device) (n int, stable bool) {
	if d.Info.DiskState == genl.UpToDate {
		n, stable = 1, true
	}
	for i := range r.Connections {
		pd := r.Connections[i].PeerDevice(d.Volume)
		if pd != nil && pd.Info.DiskState == genl.UpToDate {
			n++
			stable = stable || pd.Stats.UUIDFlags&(genl.UUIDFlagStable|drbdStable) != 0
		}
	}
	return n, stable
}

func hasPrimary(r *control.Resource) bool {
	if r.Info.Role == genl.RolePrimary {
		return true
	}
	for i := range r.Connections {
		if r.Connections[i].Info.Role == genl.RolePrimary {
			return true
		}
	}
	return false
}
