package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/prose"
	"github.com/urbd/urbd/replication/state"
)

// This file checks each connection of a resource for "urbdadm health". For a peer that is not connected it tells a
// split brain, a former Primary and a lack of bitmap slots from an ordinary loss. It then adds a finding, which is a
// problem with its risk and its remedy. reasons.go has the remedies.

func (j *checker) connections() {
	var absent []*control.Connection
	for i := range j.r.Connections {
		c := &j.r.Connections[i]
		j.nextConnection(c)
		j.link(c)
		switch {
		case c.Info.State == genl.Connected:
			j.paths(c)
		case InSplitBrain(j.r, c):
			j.splitBrain(c)
		case WroteBesidePrimary(j.r, c):
			j.twoWriters(c)
		case slices.ContainsFunc(c.PeerDevices, func(p control.PeerDevice) bool { return p.Facts.NoSlot }):
			j.noSlot(c)
		case j.isOldPrimary(c):
			j.oldPrimary(c)
		default:
			absent = append(absent, c)
		}
	}
	// Peers that need the same remedy share a finding. Those whose connection is StandAlone on this node come first.
	slices.SortStableFunc(absent, func(a, b *control.Connection) int { return count(isStandAlone(b)) - count(isStandAlone(a)) })
	for len(absent) > 0 {
		first := absent[0]
		differs := func(c *control.Connection) bool {
			return isStandAlone(c) != isStandAlone(first) || j.remedy(c).do != j.remedy(first).do
		}
		j.notConnected(slices.DeleteFunc(slices.Clone(absent), differs))
		absent = slices.DeleteFunc(absent, func(c *control.Connection) bool { return !differs(c) })
	}
}

func isStandAlone(c *control.Connection) bool { return c.Info.State == genl.StandAlone }

func reasonOf(c *control.Connection) string { return cmp.Or(c.Facts.Reason, c.Stats.Why) }

// nextConnection checks for problems that would make the next connection to a peer fail.
func (j *checker) nextConnection(c *control.Connection) {
	name := c.Net.Name
	if text := c.Stats.TLSWarning; text != "" {
		f := Finding{Kind: Certificate, Level: Warning, Peer: name, Reason: sentence("TLS to " + name + ": " + text), Doing: doingNothing,
			Risk: "Without valid certificates the next connection to " + name + " fails."}
		f.Advise("Renew the certificate, then check it.", j.adm("doctor", j.r.Name))
		if !c.Net.TLS { // Without certificates, only new keys can fail.
			f.Risk = "The keys in use protect more data than they should."
			f.Advise("New keys need new sockets, so check that the nodes reach each other's ports.", j.adm("doctor", j.r.Name))
		}
		j.add(f)
	}
	if c.Facts.SecretIsUntried {
		f := Finding{Kind: SecretUntried, Level: Warning, Peer: name, Doing: "The daemon checks the secret only when it connects.",
			Reason: "shared-secret or cram-hmac-alg has been changed since " + name + " was connected, and it is not known whether " + name + " has the same.",
			Risk:   "If the two differ, the nodes refuse each other after the next broken link or reboot. This finding ends with the next connection."}
		f.Advise("Make the same change on all nodes, and have them compared.", j.adm("health", "--all-nodes", j.r.Name))
		j.add(f)
	}
}

// paths checks that a connection with load-balance-paths uses all its paths.
func (j *checker) paths(c *control.Connection) {
	var idle []string
	for _, p := range c.Paths {
		if !p.Established {
			idle = append(idle, p.PeerAddr.AddrPort.String())
		}
	}
	switch {
	case len(idle) == 0:
	case !c.Net.LoadBalancePaths:
		j.note("Of the paths to %s, that to %s stands by. It is tried only when the connection breaks.", c.Net.Name, prose.List(idle, "and that to"))
	default:
		f := Finding{Kind: PathDown, Level: Warning, Peer: c.Net.Name, Doing: "The daemon uses the other paths.",
			Reason: fmt.Sprintf("The connection to %s is to use all its paths, and does not reach %s.", c.Net.Name, prose.List(idle, "or")),
			Risk:   "The connection is slower, and has fewer paths to fall back on, than you have configured."}
		f.Advise("Check that network. load-balance-paths also needs the same option on the peer, and no 'tls yes'.", j.adm("doctor", j.r.Name))
		j.add(f)
	}
}

// InSplitBrain reports whether a split brain with the peer was found, and this node has not given
// up its data since.
func InSplitBrain(r *control.Resource, c *control.Connection) bool {
	found := c.Facts.SplitBrainSince != 0 || c.Facts.Cause == state.CauseSplitBrain
	hasData := slices.ContainsFunc(r.Devices, func(d control.Device) bool { return d.Info.DiskState != genl.Inconsistent })
	return c.Info.State != genl.Connected && found && hasData
}

// WroteBesidePrimary reports whether this node has writes that the peer lacks, and has found that peer to be Primary
// too, with neither quorum nor fencing to keep it from writing. Most split brains first show this way: the nodes refuse
// each other because of their roles, before they compare their data.
func WroteBesidePrimary(r *control.Resource, c *control.Connection) bool {
	wrote := slices.ContainsFunc(c.PeerDevices, func(p control.PeerDevice) bool { return p.Conf.Bitmap && p.Stats.Owed() > 0 })
	return c.Info.State != genl.Connected && c.Facts.Cause == state.CauseTwoPrimaries && wrote && unguarded(r, c)
}

// unguarded reports whether neither quorum nor fencing keeps two nodes from writing while disconnected.
func unguarded(r *control.Resource, c *control.Connection) bool {
	const dontCare = 0
	return r.Quorum() == genl.QuorumOff && c.Net.FencingPolicy == dontCare
}

func (j *checker) twoWriters(c *control.Connection) {
	name, ours := c.Net.Name, uint64(0)
	for i := range c.PeerDevices {
		ours += c.PeerDevices[i].Stats.Owed()
	}
	text := fmt.Sprintf("%s and %s were both Primary when they met again.", j.Node, name)
	if c.Facts.DisconnectedSince != 0 {
		text += " They have been apart since " + prose.Date(c.Facts.DisconnectedSince) + "."
	}
	text += fmt.Sprintf(" Here %s have changed. If %s has written too, that is a split brain.", prose.Sectors(ours), name)
	f := Finding{Kind: SplitBrain, Level: Critical, Peer: name, Reason: text, Doing: "The daemon refuses the connection, so that neither side is overwritten.",
		Risk: "The changes of one side must be given up, and every further write there adds to that loss."}
	f.Advise("This command shows what a node has written, and names the repair.", j.adm("split-brain", j.r.Name), Adm(name, "split-brain", j.r.Name))
	j.add(f)
}

// remedy returns what to do about a connection that is down.
func (j *checker) remedy(c *control.Connection) remedy {
	r, isKnown := remedyFor(c)
	isPrimary := j.r.Info.Role == genl.RolePrimary
	hasWritten := slices.ContainsFunc(c.PeerDevices, func(p control.PeerDevice) bool { return p.Stats.Owed() > 0 })
	tracksWrites := j.allVolumes((*volume).good) && !slices.ContainsFunc(c.PeerDevices, func(p control.PeerDevice) bool { return !p.Conf.Bitmap })
	bothWerePrimary := c.Facts.Cause == state.CauseTwoPrimaries
	switch isAboutRoles := bothWerePrimary || c.Facts.Cause == state.CausePrimaryIsTarget; {
	case c.Net.Witness != "":
	case isAboutRoles && !isPrimary:
		return remedy{do: "This node is not Primary any more, so the nodes can connect.", commands: adjustBoth}
	case bothWerePrimary && tracksWrites && !hasWritten:
		return remedy{do: "This node has written nothing since it parted from PEER, so it can give way. Stop its applications first.", commands: giveWay}
	case bothWerePrimary:
		return remedy{do: "Both nodes were Primary. See whether PEER can give way, and connect again.", commands: slices.Concat(askPeer, adjustBoth[:1])}
	case isStandAlone(c) && (!isKnown || c.Facts.Cause == state.CauseNobodyListens):
		return remedy{commands: connectAgain}
	}
	return r
}

// notConnected adds one finding for disconnected peers that need the same remedy.
func (j *checker) notConnected(absent []*control.Connection) {
	first := absent[0]
	f := Finding{Kind: NotConnected, Level: Warning, Peer: first.Net.Name, Doing: "The daemon keeps trying to connect.", Risk: j.riskWithout(first)}
	var names, reasons []string
	for _, c := range absent {
		names, reasons = append(names, c.Net.Name), append(reasons, whyAbsent(c))
	}
	if len(names) > 1 {
		f.Peers = names
	}
	f.Reason = strings.Join(reasons, " ")
	text, commands := j.remedy(first).fill(j.r.Name, j.Node, names)
	f.causes = []cause{replacement, ofKind(BadNetwork).about(names...)}
	if isStandAlone(first) {
		f.Doing = "The connection is StandAlone: the daemon does not try to connect."
	} else if e, found := j.rejectedCaller(first.Facts.DisconnectedSince); found {
		f.Reason += " " + turnedAway(e)
		text = fmt.Sprintf("If %s is an address of %s, make the addresses in the configuration the same on both nodes. %s", e.From, prose.List(names, "or"), text)
	}
	if j.isHeldByDisk(first) {
		f.causes = append(f.causes, ofKind(IOWaits).here())
	}
	f.Advise(text, commands...)
	if i := slices.IndexFunc(absent, func(c *control.Connection) bool { return c.Facts.LastRole == genl.RolePrimary }); i >= 0 && !isStandAlone(first) {
		j.addLostPrimary(&f, names[i])
	}
	if !isStandAlone(first) && first.Net.Witness == "" && j.goesOnAsPrimary() {
		f.Next = strings.TrimSuffix(f.Next, ".") + ". " + j.howToReplace(names)
	}
	j.add(f)
}

// goesOnAsPrimary reports whether this node serves the resource, so that apply would build on its data.
func (j *checker) goesOnAsPrimary() bool {
	return j.r.Info.Role == genl.RolePrimary && j.allVolumes(func(v *volume) bool { return v.Info.HasQuorum })
}

func (j *checker) howToReplace(absent []string) string {
	arguments := "as HOST:DISK or HOST:none"
	if slices.ContainsFunc(j.r.Connections, func(c control.Connection) bool { return c.Net.Witness != "" }) {
		arguments = "as HOST:DISK, with --witness and --token-file"
	}
	return fmt.Sprintf("If %s is lost for good, give 'urbdadm apply %s' all nodes that the resource shall have, %s.", prose.List(absent, "or"), j.r.Name, arguments)
}

// isHeldByDisk reports whether a connection cannot be retried because a local disk has not completed the requests from
// the previous connection.
func (j *checker) isHeldByDisk(c *control.Connection) bool {
	hangs := func(v *volume) bool { return milliseconds(v.Facts.DiskWaitsMs) >= RequestWarnAfter }
	return c.Info.State > genl.StandAlone && c.Info.State < genl.Connecting && slices.ContainsFunc(j.volumes, hangs)
}

func whyAbsent(c *control.Connection) string {
	text := c.Net.Name + " is not connected"
	if c.Facts.DisconnectedSince != 0 {
		text = c.Net.Name + " has not been connected since " + prose.Date(c.Facts.DisconnectedSince)
	}
	switch reason := reasonOf(c); {
	case reason == "":
	case c.Facts.Cause == state.CauseDisconnect:
		text += ": the command 'disconnect' ended the connection"
	default:
		text += ": " + reason
	}
	return sentence(text)
}

// riskWithout says what the absence of a peer puts at risk.
func (j *checker) riskWithout(c *control.Connection) string {
	var worst *volume
	missed := uint64(0)
	for _, v := range j.volumes {
		if pd := c.PeerDevice(v.Volume); pd != nil && !(peer{c, pd}).client() {
			missed += pd.Stats.Owed()
			if worst == nil || v.goodCopies() < worst.goodCopies() {
				worst = v
			}
		}
	}
	if worst == nil && c.Net.Witness != "" {
		return "No copy is missing, and no write waits for the witness. But without its vote the pair could not survive the loss of a node now: the other one would stop too."
	}
	if worst == nil {
		return c.Net.Name + " has no disk, so no copy is missing. It cannot use this node's data, nor break a tie for it."
	}
	risk := worst.risk()
	switch { // The bitmap says where two disks differ, and not which of them is behind.
	case missed == 0:
	case worst.good():
		risk += fmt.Sprintf(" %s lacks %s so far.", c.Net.Name, prose.Sectors(missed))
	case worst.Info.DiskState == genl.Inconsistent:
		risk += fmt.Sprintf(" This node lacks %s.", prose.Sectors(missed))
	}
	if unguarded(j.r, c) {
		risk += " Without quorum or fencing, writing on both sides leads to a split brain."
	}
	return risk
}

func (j *checker) splitBrain(c *control.Connection) {
	name := c.Net.Name
	text := fmt.Sprintf("Split brain: %s and %s have each gone on without the other.", j.Node, name)
	switch {
	case c.Facts.DisconnectedSince != 0:
		text += " They have been apart since " + prose.Date(c.Facts.DisconnectedSince) + "."
	case c.Facts.SplitBrainSince != 0:
		text += " That was found at " + prose.Date(c.Facts.SplitBrainSince) + "."
	}
	var ours, theirs uint64
	for i := range c.PeerDevices {
		ours, theirs = ours+c.PeerDevices[i].Stats.Owed(), theirs+c.PeerDevices[i].Facts.PeerChanged
	}
	text += fmt.Sprintf(" Here %s have changed, and this node is %v.", prose.Sectors(ours), j.r.Info.Role)
	if role := c.Facts.LastRole; role != genl.RoleUnknown {
		text += fmt.Sprintf(" When they last spoke, %s had changed %s and was %v.", name, prose.Sectors(theirs), role)
	}
	j.add(Finding{Kind: SplitBrain, Level: Critical, Peer: name, Reason: text, Doing: "The daemon refuses the connection, so that neither side is overwritten.",
		Commands: []Command{}, // Only an administrator can choose whose changes are given up.
		Risk:     "The changes of one side must be given up. Until then, each side has only one copy of its changes.",
		Next:     fmt.Sprintf("To give up the changes of %[1]s, run on %[1]s: 'urbdadm split-brain %[3]s --keep %[2]s'. To give up those of %[2]s, run on %[2]s: 'urbdadm split-brain %[3]s --keep %[1]s'.", j.Node, name, j.r.Name)})
}

func (j *checker) noSlot(c *control.Connection) {
	needed := uint32(0)
	for i := range j.r.Devices {
		slots := j.r.Devices[i].Facts.Slots
		for _, p := range volumeOf(j.r, &j.r.Devices[i]).peers {
			slots += uint32(count(p.Facts.NoSlot))
		}
		needed = max(needed, slots)
	}
	j.add(Finding{Kind: NoBitmapSlot, Level: Warning, Peer: c.Net.Name, Doing: doingNothing, Risk: j.riskWithout(c), Commands: []Command{},
		Reason: fmt.Sprintf("%s cannot be connected: the meta data need a bitmap slot for each peer with a disk, and none is free.", c.Net.Name),
		Next: fmt.Sprintf("On %[3]s, free the slot of a node that is gone for good with 'urbdadm forget-peer %[1]s:NODE', or add one: urbdadm down %[1]s; urbdadm add-slots %[1]s --max-peers=%[2]d; urbdadm up %[1]s",
			j.r.Name, needed, j.Node)})
}
