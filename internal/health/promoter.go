package health

import (
	"fmt"
	"strings"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/prose"
	"github.com/urbd/urbd/internal/service/servicefile"
)

// This file checks the service that "urbdadm service" has set up: the mounts, addresses and units that run on the
// Primary. It goes by the status file of this node's promoter, the process that starts the service and fails it over.

// Service is what a node has of a resource's service.
type Service struct {
	Mode       servicefile.Mode
	OnDiskless bool
	IsStarting bool                // systemd has not finished starting the promoter.
	Unreadable error               // Why its file cannot be used, or nil.
	Status     *servicefile.Status // It is nil if no promoter is running.
	// Maintenance names the work for which a command stops and starts the service at the moment. It ends within seconds
	// if that command dies.
	Maintenance string
}

// ServiceOf reads this node's files of a resource's service. It returns nil if the resource has no service.
func ServiceOf(resource string) *Service {
	file, status, err := servicefile.Load(resource)
	switch {
	case err != nil:
		return &Service{Unreadable: err, Status: status}
	case file == nil:
		return nil
	}
	return &Service{Mode: file.Mode, OnDiskless: file.OnDiskless, Status: status, Maintenance: servicefile.ReadMove(resource).Maintenance()}
}

// isInMaintenance reports whether the service is down on purpose, for a command that is still running. s may be nil.
func (s *Service) isInMaintenance() bool { return s != nil && s.Maintenance != "" }

// IsHere reports whether the service starts, runs or stops on this node. s may be nil.
func (s *Service) IsHere() bool {
	return s != nil && s.Status != nil && s.Status.Phase != servicefile.Standby
}

func (s *Service) movesByItself() bool {
	return s != nil && s.Mode == servicefile.Run && s.Status != nil && s.Status.Blocker == "" && s.Status.FailedChecks == ""
}

func (j *checker) promoter() {
	s, name := j.Service, j.r.Name
	if s == nil {
		return
	}
	const noFailOver = "This node would not take the service over."
	unit := "urbd-promoter@" + name
	switch {
	case s.Unreadable != nil:
		f := Finding{Kind: NoPromoter, Level: Warning, Reason: sentence(fmt.Sprint("The file of the service cannot be used: ", s.Unreadable)), Doing: doingNothing, Risk: noFailOver}
		f.Advise("Correct the file, or repeat 'urbdadm service' with all its options.")
		j.add(f)
	case s.Status == nil:
		f := Finding{Kind: NoPromoter, Level: Warning, Reason: "The promoter of the service does not run on this node.", Doing: doingNothing, Risk: noFailOver}
		if j.r.Info.Role == genl.RolePrimary && s.Mode != servicefile.Stopped {
			f.Level, f.Risk = Critical, "This node is Primary, so no other node takes the service, and its addresses are not renewed."
		}
		f.Advise("Start it.", Command{j.Node, []string{"systemctl", "restart", unit}})
		if s.IsStarting {
			f.Doing, f.SelfHealing = "systemd starts it.", true
			f.Advise("Ask again in a moment.", j.askOn(j.Node))
		}
		j.add(f)
	case s.isInMaintenance(): // The restore of a rollback blocks a start until it ends.
	case s.Status.Blocker != "":
		f := Finding{Kind: NoPromoter, Level: Warning, Reason: sentence("The promoter would not start the service: " + s.Status.Blocker), Doing: doingNothing, Risk: noFailOver,
			causes: []cause{ofKind(NoPromise, Unresponsive, RestoreUnfinished, SplitBrain)}}
		f.Advise("Remove that cause.")
		j.add(f)
	case s.Status.FailedChecks != "":
		f := Finding{Kind: NoPromoter, Level: Warning, Reason: sentence("This node is not fit for the service: " + s.Status.FailedChecks), Doing: "The promoter checks again every few seconds.",
			Risk: "The service may not start on this node, so the other nodes do not count on it."}
		f.Advise("Remove that cause.")
		j.add(f)
	}
	j.standby(s)
	if s.Mode == servicefile.Paused || s.Mode == servicefile.Stopped {
		f := Finding{Kind: ServiceHeld, Level: Warning, Reason: fmt.Sprintf("An administrator has %s the service.", s.Mode), Doing: doingNothing, Risk: "No node starts it, or takes it over."}
		f.Advise(fmt.Sprintf("When your work is done, run 'urbdadm service %s resume'.", name))
		j.add(f)
	}
	if s.Status != nil && s.Status.Unfenced != "" {
		f := Finding{Kind: ServiceUnfenced, Level: Warning, Reason: sentence("Not all of the service is kept to one node: " + s.Status.Unfenced),
			Doing: "The service runs and moves as before.", Risk: "A program may run on several nodes, also without the volume."}
		f.Advise(fmt.Sprintf("Do that on each node. 'urbdadm service %s' shows the present options.", name))
		j.add(f)
	}
	if s.Status != nil {
		j.serviceStatus(s, Command{j.Node, []string{"journalctl", "-u", unit}})
	}
}

func (j *checker) serviceStatus(s *Service, journal Command) {
	const notServed = "Clients are not served."
	status, peers := s.Status, primaryPeers(j.r)
	if j.r.Info.Role != genl.RolePrimary && j.allVolumes(func(v *volume) bool { return len(v.names(peer.followsPrimary)) > 0 }) {
		peers = append(peers, "a node that this one does not reach") // It counts only if no Primary is connected.
	}
	failure := ""
	if status.Failures > 0 {
		failure = " " + sentence(fmt.Sprintf("Its last failure on this node: %s", status.Failure))
		if status.Log != "" {
			failure += " " + sentence("The unit has said: "+status.Log)
		}
	}
	f := Finding{Kind: ServiceDown, Level: Critical, Risk: notServed, causes: []cause{ofKind(NoQuorum, NoPrimary, NoGoodData, ReplacedPrimary)}}
	isWanted := s.Mode == servicefile.Run
	switch {
	case status.Stuck != "":
		f = Finding{Kind: ServiceStuck, Level: Critical, Reason: sentence("The service does not stop on this node: " + status.Stuck),
			Doing: "The promoter has given up the addresses, demotes by force, and keeps trying.", Risk: "This node cannot run the service until the stop has ended."}
		f.Advise("End what holds the stop up, or reboot this node.", journal)
	case s.isInMaintenance():
		j.note("A command stops the service and starts it again. Its reason is: %s.", s.Maintenance)
		return
	case status.FailsEverywhere:
		f = Finding{Kind: ServiceFailed, Level: Critical, Reason: "The service fails on every node that could run it, so it has stopped moving." + failure, Risk: notServed,
			Doing: "It stays on this node, and is tried again here, with pauses of up to two minutes."}
		if status.Phase == servicefile.Running {
			f.Level, f.Doing, f.Risk = Warning, "It has been started again on this node. It counts as recovered when it has worked for a minute.", "It may fail again."
		}
		f.Advise(fmt.Sprintf("Remove the cause. 'urbdadm service %s resume' then tries it at once, on all nodes in turn.", j.r.Name), journal)
	case status.LacksAddress:
		f.Reason, f.Doing = "The service runs here without its addresses, because no majority has confirmed this Primary lately.", "The promoter takes them again when one does."
		f.Advise("Ask again in a moment.", j.askOn(j.Node))
	case status.Phase == servicefile.Running:
		j.note("The service runs on this node.%s", failure)
		return
	case !isWanted:
		return
	case status.Failures > 0:
		f = Finding{Kind: ServiceFailed, Level: Critical, Reason: "The service does not run." + failure, Risk: notServed,
			Doing: "The nodes try it in turn, with growing pauses."}
		if len(peers) > 0 {
			f.Level, f.Reason, f.IsRecent = Warning, fmt.Sprintf("The service has gone to %s.%s", peers[0], failure), true
			f.Doing, f.Risk = "The promoter forgets the failure when the service has stayed there for five minutes.", "It may fail there too, or when it comes back."
		}
		f.Advise(fmt.Sprintf("Remove the cause. 'urbdadm move %s %s' then tries it here at once.", j.r.Name, j.Node), journal)
	case len(peers) > 0:
		j.note("The service is on %s.", peers[0])
		return
	case status.Phase != servicefile.Standby:
		f.Level, f.SelfHealing, f.Reason, f.Doing = Warning, true, fmt.Sprintf("The service is %s on this node.", status.Phase), "The promoter waits for systemd."
		f.Advise("If this lasts, read the promoter's log.", journal)
	default:
		f.Reason, f.Doing = "No node in reach runs the service.", "A promoter starts it as soon as its node can be promoted."
		f.Advise(fmt.Sprintf("If this lasts, 'urbdadm service %s' shows what keeps each node from that.", j.r.Name))
	}
	if f.Level == Critical && f.Kind == ServiceDown && status.Phase == servicefile.Standby && (!j.r.Facts.MayPromote || status.Blocker != "") {
		f.lastResort = j.forceAdvice()
		if f.lastResort != "" {
			f.Next += " " + f.lastResort
		}
	}
	j.add(f)
}

// MayStop returns what stopping this node would cost the service, and what is worth knowing. s may be nil.
func (s *Service) MayStop(r *control.Resource) (harms []Harm, notes []string) {
	harm := func(reason, until string) ([]Harm, []string) {
		return []Harm{{Resource: r.Name, Reason: fmt.Sprintf("The service of %s %s", r.Name, reason), Until: until}}, nil
	}
	if s == nil || s.Mode == servicefile.Stopped || r.Info.Role != genl.RolePrimary {
		return nil, nil
	}
	switch others := s.standbysOf(r); {
	case s.Mode == servicefile.Paused:
		return harm("is on this node and is paused, so no other node would take it over.", "That lasts until: urbdadm service "+r.Name+" resume")
	case len(others.ready) == 0 && len(others.reasons) > 0:
		return harm("is on this node, and no connected node could take it over. "+strings.Join(others.reasons, " "), "That lasts until one of them is ready: 'urbdadm health "+r.Name+"' there says more.")
	case len(others.ready) == 0:
		return harm("is on this node, and no connected node could take it over.", "That lasts until another node has an UpToDate disk.")
	case len(others.failed) == len(others.ready):
		notes = append(notes, fmt.Sprintf("The service of %s has lately failed on %s, and may do so again.", r.Name, prose.List(others.failed, "and")))
	}
	return nil, append(notes, fmt.Sprintf("The service of %s is on this node. A shutdown hands it on, and 'urbdadm move %[1]s' does so now and checks the result.", r.Name))
}
