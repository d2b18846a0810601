package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
)

// SplitBrainReason is a part of the reason of every connection that a split brain has ended.
const SplitBrainReason = "Split-Brain"

// TwoPrimariesReason is a part of the reason of a connection that was refused because the peer was
// Primary while this node was in use, too.
const TwoPrimariesReason = "Multiple primaries"

// nextSteps says what an administrator can do about a connection that is down, by words of the
// reason. The first entry that fits counts.
var nextSteps = []struct{ has, do string }{
	{SplitBrainReason, "Choose whose changes are given up, and run on that node: urbdadm split-brain RESOURCE --keep NODE, where NODE is the other one. By hand, that is disconnect, secondary and connect --discard-my-data there, and connect on the other node"},
	{"Unrelated data", "The two disks never were one volume. Check on both nodes which disk is in use: urbdadm sh-ll-dev RESOURCE"},
	{"Can only connect to data with current UUID", "The data in use here are newer than those of PEER. Attach the disk that has them, or give them up: urbdadm secondary RESOURCE; urbdadm connect RESOURCE:PEER"},
	{TwoPrimariesReason, "Demote one of the two nodes with 'urbdadm secondary RESOURCE', then run on both: urbdadm connect RESOURCE"},
	{"I shall become SyncTarget, but I am primary", "PEER has newer data. Demote this node, then connect: urbdadm secondary RESOURCE; urbdadm connect RESOURCE:PEER"},
	{"incompatible discard-my-data", "Only one of the two nodes may give up its data. Connect the other one without --discard-my-data"},
	{"incompatible DRBD dialects", "The two nodes have no protocol version in common. Upgrade the older one"},
	{"incompatible ", "Make the net section the same on both nodes, then run on both: urbdadm adjust RESOURCE"},
	{"Different ", "Make the net section the same on both nodes, then run on both: urbdadm adjust RESOURCE"},
	{"TLS handshake", "Both nodes need 'tls yes', and in tlshd.conf a certificate with their host name that the other trusts. Check that on both: urbdadm doctor"},
	{"uthentication", "Make shared-secret and cram-hmac-alg the same on both nodes, then run on both: urbdadm adjust RESOURCE"},
	{ownDiskTooSmall, "Grow the disk on this node, or replace it by a larger one. Then run on both nodes: urbdadm adjust RESOURCE"},
	{tooSmallReason, "Give PEER a disk as large as the volume, then run: urbdadm connect RESOURCE:PEER"},
	{"is smaller", "Give PEER a disk as large as the volume, then run: urbdadm connect RESOURCE:PEER"},
	{"connection refused", "Nobody listens there: the resource is down or StandAlone on PEER, or the port differs. Run on PEER: urbdadm health RESOURCE"},
	{"no route to host", "Check that PEER is running, and check the network and the addresses: urbdadm doctor RESOURCE"},
	{"network is unreachable", "Check the network and the addresses in the configuration: urbdadm doctor RESOURCE"},
	{"i/o timeout", "PEER does not answer: it is off, or a firewall is in between. Try its port: urbdadm doctor RESOURCE"},
	{"address already in use", "Another program has the port. Find it: ss -ltnp"},
	{"cannot assign requested address", "This host does not have the address that the configuration gives it. Compare: ip address; urbdadm sh-ip RESOURCE"},
}

// NextStepFor says what to do about the reason why a connection is down, or "" if that is not known.
func NextStepFor(reason, resource string, c *control.Connection) string {
	for _, s := range nextSteps {
		if strings.Contains(reason, s.has) {
			return strings.NewReplacer("RESOURCE", resource, "PEER", cmp.Or(c.Net.Name, "the peer")).Replace(s.do)
		}
	}
	return ""
}

func (j *judge) connection(c *control.Connection) {
	name := c.Net.Name
	if text := c.Stats.TLSWarning; text != "" {
		j.add(Finding{Kind: Certificate, Level: Warning, Peer: name, Reason: sentence("TLS to " + name + ": " + text), Doing: doingNothing,
			Risk: "Without valid certificates the next connection to " + name + " fails.", Next: "Renew the certificate, then check it: urbdadm doctor " + j.r.Name})
	}
	switch {
	case c.Info.State == genl.Connected:
	case inSplitBrain(j.r, c):
		j.splitBrain(c)
	case WroteBesidePrimary(j.r, c):
		j.twoWriters(c)
	case slices.ContainsFunc(c.PeerDevices, func(p control.PeerDevice) bool { return p.Facts.NoSlot }):
		j.noSlot(c)
	default:
		j.notConnected(c)
	}
}

// inSplitBrain reports whether a split brain with the peer was found, and this node has not given
// up its data since.
func inSplitBrain(r *control.Resource, c *control.Connection) bool {
	found := c.Facts.SplitBrainSince != 0 || strings.Contains(c.Stats.Why, SplitBrainReason)
	hasData := slices.ContainsFunc(r.Devices, func(d control.Device) bool { return d.Info.DiskState != genl.Inconsistent })
	return c.Info.State != genl.Connected && found && hasData
}

// WroteBesidePrimary reports whether this node has writes that the peer lacks, and has met that peer
// as a Primary with nothing to keep it from writing. That is how most split brains show first: the
// nodes refuse each other for their roles, before they compare their data.
func WroteBesidePrimary(r *control.Resource, c *control.Connection) bool {
	wrote := slices.ContainsFunc(c.PeerDevices, func(p control.PeerDevice) bool { return p.Conf.Bitmap && p.Stats.Owed() > 0 })
	return c.Info.State != genl.Connected && strings.Contains(c.Facts.Reason, TwoPrimariesReason) && wrote && unguarded(r, c)
}

// unguarded reports whether neither quorum nor fencing keeps two nodes from writing apart.
func unguarded(r *control.Resource, c *control.Connection) bool {
	const dontCare = 0
	return r.Opts.Quorum == genl.QuorumOff && c.Net.FencingPolicy == dontCare
}

func (j *judge) twoWriters(c *control.Connection) {
	name, ours := c.Net.Name, uint64(0)
	for i := range c.PeerDevices {
		ours += c.PeerDevices[i].Stats.Owed()
	}
	text := fmt.Sprintf("%s and %s were both Primary when they met again.", j.Node, name)
	if c.Facts.ApartSince != 0 {
		text += " They have been apart since " + date(c.Facts.ApartSince) + "."
	}
	text += fmt.Sprintf(" Here %s have changed. If %s has written too, that is a split brain.", Amount(ours), name)
	j.add(Finding{Kind: SplitBrain, Level: Critical, Peer: name, Reason: text, Doing: "The daemon refuses the connection, so that neither side is overwritten.",
		Risk: "The changes of one side must be given up, and every further write there adds to that loss.",
		Next: fmt.Sprintf("Run 'urbdadm split-brain %s' on both nodes. It shows what each has written, and the command that repairs it.", j.r.Name)})
}

func (j *judge) notConnected(c *control.Connection) {
	name, reason := c.Net.Name, cmp.Or(c.Facts.Reason, c.Stats.Why)
	f := Finding{Kind: NotConnected, Level: Warning, Peer: name, Reason: name + " is not connected",
		Doing: "The daemon keeps trying to connect.", Risk: j.riskWithout(c), Next: NextStepFor(reason, j.r.Name, c)}
	if c.Facts.ApartSince != 0 {
		f.Reason = name + " has not been connected since " + date(c.Facts.ApartSince)
	}
	switch reason {
	case "":
	case "disconnect":
		f.Reason += ": the command 'disconnect' ended the connection"
	default:
		f.Reason += ": " + reason
	}
	f.Reason = sentence(f.Reason)
	if c.Info.State == genl.StandAlone {
		f.Doing = "The connection is StandAlone: the daemon does not try to connect."
		f.Next = cmp.Or(f.Next, fmt.Sprintf("Connect: urbdadm connect %s:%s", j.r.Name, name))
	}
	f.Next = cmp.Or(f.Next, fmt.Sprintf("Check that %[1]s is running, and run on %[1]s: urbdadm health %s", name, j.r.Name))
	j.add(f)
}

// riskWithout says what the absence of a peer puts at risk.
func (j *judge) riskWithout(c *control.Connection) string {
	var worst *volume
	missed := uint64(0)
	for i := range j.r.Devices {
		v := volumeOf(j.r, &j.r.Devices[i])
		if pd := c.PeerDevice(v.Volume); pd != nil && !(peer{c, pd}).client() {
			missed += pd.Stats.Owed()
			if worst == nil || len(v.goodPeers())+count(v.good()) < len(worst.goodPeers())+count(worst.good()) {
				worst = v
			}
		}
	}
	if worst == nil {
		return c.Net.Name + " has no disk, so no copy is missing. It cannot use this node's data, nor break a tie for it."
	}
	risk := worst.risk()
	if missed != 0 {
		risk += fmt.Sprintf(" %s lacks %s so far.", c.Net.Name, Amount(missed))
	}
	if unguarded(j.r, c) {
		risk += " Without quorum or fencing, writing on both sides leads to a split brain."
	}
	return risk
}

func (j *judge) splitBrain(c *control.Connection) {
	name := c.Net.Name
	text := fmt.Sprintf("Split brain: %s and %s have each gone on without the other.", j.Node, name)
	switch {
	case c.Facts.ApartSince != 0:
		text += " They have been apart since " + date(c.Facts.ApartSince) + "."
	case c.Facts.SplitBrainSince != 0:
		text += " That was found at " + date(c.Facts.SplitBrainSince) + "."
	}
	var ours, theirs uint64
	for i := range c.PeerDevices {
		ours, theirs = ours+c.PeerDevices[i].Stats.Owed(), theirs+c.PeerDevices[i].Facts.PeerChanged
	}
	text += fmt.Sprintf(" Here %s have changed, and this node is %v.", Amount(ours), j.r.Info.Role)
	if role := c.Facts.LastRole; role != genl.RoleUnknown {
		text += fmt.Sprintf(" When they last spoke, %s had changed %s and was %v.", name, Amount(theirs), role)
	}
	j.add(Finding{Kind: SplitBrain, Level: Critical, Peer: name, Reason: text, Doing: "The daemon refuses the connection, so that neither side is overwritten.",
		Risk: "The changes of one side must be given up. Until then, each side has only one copy of its changes.",
		Next: fmt.Sprintf("To give up the changes of %[1]s, run here: 'urbdadm split-brain %[3]s --keep %[2]s'. To give up those of %[2]s, run there: 'urbdadm split-brain %[3]s --keep %[1]s'.", j.Node, name, j.r.Name)})
}

func (j *judge) noSlot(c *control.Connection) {
	needed := uint32(0)
	for i := range j.r.Devices {
		slots := j.r.Devices[i].Facts.Slots
		for _, p := range volumeOf(j.r, &j.r.Devices[i]).peers {
			slots += uint32(count(p.Facts.NoSlot))
		}
		needed = max(needed, slots)
	}
	j.add(Finding{Kind: NoBitmapSlot, Level: Warning, Peer: c.Net.Name, Doing: doingNothing, Risk: j.riskWithout(c),
		Reason: fmt.Sprintf("%s cannot be connected: the meta data need a bitmap slot for each peer with a disk, and none is free.", c.Net.Name),
		Next: fmt.Sprintf("Free the slot of a node that is gone for good with 'urbdadm forget-peer %[1]s:NODE', or add one: urbdadm down %[1]s; urbdadm add-slots %[1]s --max-peers=%d; urbdadm up %[1]s",
			j.r.Name, needed)})
}
