package health

import (
	"fmt"
	"slices"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/prose"
	"github.com/urbd/urbd/replication/state"
)

// This file reports a lost Primary, and a former Primary that returns after another node has been promoted. The latter
// is called replaced, and has to be demoted by force before its peers accept it again. A node is in reach if it is this
// one or a connected peer.

// isReplaced reports whether this node is still Primary although another one has been promoted.
func isReplaced(r *control.Resource) bool {
	return slices.ContainsFunc(r.Devices, func(d control.Device) bool { return d.Facts.Replaced })
}

func primaryPeers(r *control.Resource) (names []string) {
	for i := range r.Connections {
		if c := &r.Connections[i]; c.Info.State == genl.Connected && c.Info.Role == genl.RolePrimary {
			names = append(names, c.Net.Name)
		}
	}
	return names
}

// allVolumes reports whether the resource has volumes, and all of them fit.
func (j *checker) allVolumes(fit func(*volume) bool) bool {
	return len(j.volumes) > 0 && !slices.ContainsFunc(j.volumes, func(v *volume) bool { return !fit(v) })
}

// hasExclusiveQuorum reports whether this node has a quorum that the nodes out of reach cannot have too.
func (j *checker) hasExclusiveQuorum() bool {
	return j.allVolumes(func(v *volume) bool { return v.Info.HasQuorum && v.isGuardedByQuorum(j.r, false) })
}

// rightfulPrimary names the Primary in reach if quorum proves that no node out of reach can be one too.
func (j *checker) rightfulPrimary() string {
	switch {
	case !j.hasExclusiveQuorum():
	case j.r.Info.Role == genl.RolePrimary && !isReplaced(j.r):
		return j.Node
	default:
		if names := j.volumes[0].names(peer.isPrimaryWithQuorum); len(names) > 0 {
			return names[0]
		}
	}
	return ""
}

const riskOfGivingWay = "The requests that wait there fail. No answered write is lost."

// replacedHere is the finding of a Primary that knows that another node has been promoted.
func (j *checker) replacedHere() {
	if !isReplaced(j.r) {
		return
	}
	f := Finding{Kind: ReplacedPrimary, Level: Critical, Reason: "This node is still Primary, but another node has been promoted in its place.",
		Doing: "The daemon lets nobody write here, and the peers refuse this node until it gives way.", Risk: "Applications on this node hang or fail. No answered write is lost."}
	commands := []Command{j.adm("secondary", "--force", j.r.Name)}
	for i := range j.r.Connections {
		if c := &j.r.Connections[i]; isStandAlone(c) {
			commands = append(commands, Adm(c.Net.Name, "adjust", j.r.Name))
		}
	}
	if len(commands) > 1 { // Only a connection that was given up needs a command. The others come back by themselves.
		commands = slices.Insert(commands, 1, j.adm("adjust", j.r.Name))
	}
	f.Advise("This node has to give way. That fails the requests that wait, so stop the applications here afterwards, and unmount the volumes.", commands...)
	j.add(f)
}

// isOldPrimary reports whether a peer was refused as a Primary, and has no right to that role.
func (j *checker) isOldPrimary(c *control.Connection) bool {
	// A third node learns only that the connection was given up, and not why.
	_, hasOtherReason := remedyFor(c)
	wasPrimary := c.Facts.MetAsPrimary || isStandAlone(c) && c.Facts.LastRole == genl.RolePrimary
	leftAsPrimary := wasPrimary && !c.Net.TwoPrimaries && !hasOtherReason && c.Facts.Cause != state.CauseDisconnect
	wasRefused := c.Facts.Cause == state.CauseTwoPrimaries || leftAsPrimary
	return wasRefused && j.rightfulPrimary() != ""
}

func (j *checker) oldPrimary(c *control.Connection) {
	name := c.Net.Name
	f := Finding{Kind: ReplacedPrimary, Level: Warning, Peer: name, Doing: "The daemon refuses a second Primary.", Risk: j.riskWithout(c),
		Reason: fmt.Sprintf("%s was still Primary when it was last heard, although %s has been promoted in its place.", name, j.rightfulPrimary())}
	commands := []Command{Adm(name, "secondary", "--force", j.r.Name)}
	if isStandAlone(c) {
		commands = append(commands, Adm(name, "adjust", j.r.Name), j.adm("adjust", j.r.Name))
	}
	f.Advise(fmt.Sprintf("%s has to give way. %s", name, riskOfGivingWay), commands...)
	j.add(f)
	j.symptom(NotConnected, Warning)
}

// addLostPrimary extends the finding of a disconnected peer that was Primary: it says who serves now, and whether to
// take over.
func (j *checker) addLostPrimary(f *Finding, name string) {
	if j.r.Info.Role == genl.RolePrimary || len(primaryPeers(j.r)) > 0 || len(j.volumes) == 0 {
		return
	}
	first := j.volumes[0]
	f.Reason += fmt.Sprintf(" %s was Primary.", name)
	if followers := first.names(peer.followsPrimary); len(followers) > 0 {
		f.Reason += fmt.Sprintf(" A Primary still reaches %s, so do not take over.", prose.List(followers, "and"))
		return
	}
	if j.adviseForcedTakeOver(f, name) {
		return
	}
	isGuarded := j.allVolumes(func(v *volume) bool { return v.isGuardedByQuorum(j.r, false) })
	switch {
	case !j.r.Facts.MayPromote, isGuarded && !j.hasExclusiveQuorum():
		f.Reason += " No node in reach is Primary now, and this one cannot take over."
		return
	case !isGuarded:
		f.Reason += " No node in reach is Primary now."
		f.Next = fmt.Sprintf("Taking over is not safe while %[1]s may still write. Only when you know that it is off or Secondary, run 'urbdadm primary %s' on %s. To find out: %s",
			name, j.r.Name, j.successor(), f.Next)
	default:
		f.Level = Critical
		f.Reason += " Nobody serves " + j.r.Name + " now."
		safety := "Taking over is safe: " + name + " has no quorum, and every answered write is in reach."
		if !j.allVolumes(func(v *volume) bool { return HasPromise(v.Device) }) {
			safety = "Quorum keeps " + name + " from writing, so taking over makes no split brain. Without the promise, its last writes may be missing."
			f.Next = fmt.Sprintf("%s To take over, run 'urbdadm primary %s' on %s. To get %s back: %s", safety, j.r.Name, j.successor(), name, f.Next)
			break
		}
		if j.Service.movesByItself() {
			f.Advise("A promoter takes the service over. Ask again in a moment.", j.askOn(j.Node), j.askOn(name))
			break
		}
		f.Advise(safety+" Leave that to your cluster manager, if you have one.", Adm(j.successor(), "primary", j.r.Name), j.askOn(name))
	}
	f.Kind = NoPrimary
	j.symptom(NotConnected, Warning)
}

// successor names the node to promote: this one, unless it has no good disk and a peer has.
func (j *checker) successor() string {
	if v := j.volumes[0]; !v.good() && len(v.goodPeers()) > 0 {
		return v.goodPeers()[0]
	}
	return j.Node
}
