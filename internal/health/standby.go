package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/service/servicefile"
)

// This file checks whether another node could take the service over, using the notes of the peers' promoters.

// standbys are the connected peers whose disks would let them run the service.
type standbys struct {
	ready   []string // They would take it over, or have sent no note yet.
	failed  []string // Those of ready on which it has failed lately.
	unfit   []string // They have reported why they are not ready.
	reasons []string // A sentence for each peer that is not ready.
}

func (s *Service) standbysOf(r *control.Resource) (all standbys) {
	for _, c := range r.Connections {
		lacksDisk := slices.ContainsFunc(c.PeerDevices, func(p control.PeerDevice) bool { return p.Info.DiskState != genl.UpToDate })
		if c.Info.State != genl.Connected || lacksDisk && !s.OnDiskless {
			continue
		}
		switch name, note := c.Net.Name, servicefile.ParseNote(c.Facts.ServiceNote); {
		case note == nil || note.IsReady:
			all.ready = append(all.ready, name)
			if note != nil && note.HasFailed {
				all.failed = append(all.failed, name)
			}
		case note.WhyNotReady != "":
			all.unfit = append(all.unfit, name)
			all.reasons = append(all.reasons, sentence("On "+name+": "+note.WhyNotReady))
		default:
			all.reasons = append(all.reasons, fmt.Sprintf("No promoter is ready on %s.", name))
		}
	}
	return all
}

// standby reports, on the node that runs the service, that no peer with a good disk is ready to take it over. A peer's
// missing promoter is reported only on that peer, because it is missing briefly at each boot.
func (j *checker) standby(s *Service) {
	all := s.standbysOf(j.r)
	if !s.IsHere() || s.isInMaintenance() || s.Mode != servicefile.Run || len(all.ready) > 0 || len(all.unfit) == 0 {
		return
	}
	f := Finding{Kind: NoStandby, Level: Warning, Peer: all.unfit[0], Reason: "No other node could take the service over. " + strings.Join(all.reasons, " "),
		Doing: doingNothing, Risk: "The service ends if this node fails.", causes: []cause{ofKind(NoPromise)}}
	f.Advise("Remove that cause.", j.askOn(all.unfit[0]))
	j.add(f)
}
