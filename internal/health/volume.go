package health

import (
	"fmt"
	"slices"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
)

// volume is a volume on this node, together with the same volume on all peers.
type volume struct {
	*control.Device
	resource string
	peers    []peer
}

// peer is a volume on a peer.
type peer struct {
	conn *control.Connection
	*control.PeerDevice
}

func volumeOf(r *control.Resource, d *control.Device) *volume {
	v := &volume{Device: d, resource: r.Name}
	for i := range r.Connections {
		if pd := r.Connections[i].PeerDevice(d.Volume); pd != nil {
			v.peers = append(v.peers, peer{&r.Connections[i], pd})
		}
	}
	return v
}

func (p peer) name() string { return p.conn.Net.Name }

func (p peer) connected() bool { return p.conn.Info.State == genl.Connected }

func (p peer) primary() bool { return p.connected() && p.conn.Info.Role == genl.RolePrimary }

// good reports whether the peer is connected, is UpToDate and gets all writes.
func (p peer) good() bool {
	repl := p.Info.ReplState
	return p.connected() && p.Info.DiskState == genl.UpToDate && repl >= genl.Established && repl != genl.Ahead && !isSource(repl)
}

// hangs reports whether the peer has owed an answer for so long that its disk may be dead.
func (p peer) hangs() bool { return milliseconds(p.Facts.SilentMs) >= RequestPatience }

// client reports whether the peer is meant to have no disk.
func (p peer) client() bool {
	hasDisk := p.Info.DiskState != genl.Diskless && p.Info.DiskState != genl.DUnknown
	return !hasDisk && (p.Info.PeerIntentionalDiskless || !p.Conf.Bitmap)
}

// target is the volume as an argument of urbdadm.
func (v *volume) target() string { return fmt.Sprintf("%s/%d", v.resource, v.Volume) }

// targetOn is the volume on a peer as an argument of urbdadm.
func (v *volume) targetOn(p peer) string {
	return fmt.Sprintf("%s:%s/%d", v.resource, p.name(), v.Volume)
}

func (v *volume) good() bool { return v.Info.DiskState == genl.UpToDate }

func (v *volume) client() bool {
	return v.Info.IntentionalDiskless && v.Info.DiskState == genl.Diskless
}

// names lists the peers that fit.
func (v *volume) names(fits func(peer) bool) (all []string) {
	for _, p := range v.peers {
		if fits(p) {
			all = append(all, p.name())
		}
	}
	return all
}

func (v *volume) goodPeers() []string { return v.names(peer.good) }

// awayDisks lists the peers that have a disk and are not connected.
func (v *volume) awayDisks() []string {
	return v.names(func(p peer) bool { return !p.connected() && !p.client() })
}

// copies is how many disks the volume should have.
func (v *volume) copies() int {
	return count(!v.client()) + len(v.names(func(p peer) bool { return !p.client() }))
}

// risk says how many good copies are left.
func (v *volume) risk() string {
	switch peers := v.goodPeers(); {
	case len(peers)+count(v.good()) > 1:
		return fmt.Sprintf("%d of %d copies are good.", len(peers)+count(v.good()), v.copies())
	case v.good() && !v.Info.HasQuorum && len(v.awayDisks()) > 0:
		return "The copy on this node may fall behind, because the nodes that are out of reach may go on without it."
	case v.good():
		return "This node has the only good copy in reach. If its disk fails, data may be lost."
	case len(peers) == 1:
		return peers[0] + " has the only good copy in reach. If its disk fails, data may be lost."
	}
	return "No good copy is in reach, so this node cannot serve the volume."
}

// finding begins a finding about the volume.
func (v *volume) finding(kind Kind, level Level, peer string) Finding {
	number := v.Volume
	return Finding{Kind: kind, Level: level, Volume: &number, Peer: peer, Doing: doingNothing, Risk: v.risk()}
}

func (j *judge) volume(v *volume) {
	j.lostWrites(v)
	j.waitingIO(v)
	j.quorum(v)
	j.ownDisk(v)
	j.noGoodData(v)
	for _, p := range v.peers {
		if p.connected() {
			j.peerVolume(v, p)
		}
		if p.Stats.Found != 0 {
			j.add(v.foundByVerify(p))
		}
	}
	j.size(v)
	if v.copies() == 1 {
		j.note("%s is configured with a single disk, so it has no second copy.", v.target())
	}
	if n := v.Stats.RefusedWrites; n != 0 {
		j.note("%s has refused %d writes while this node was Secondary.", v.target(), n)
	}
}

// peerDisk names the disk of a peer, with its path if that is known.
func (j *judge) peerDisk(v *volume, p peer) string {
	if j.PeerDisk != nil {
		if path := j.PeerDisk(v.resource, p.name(), v.Volume); path != "" {
			return p.name() + "'s disk " + path
		}
	}
	return p.name() + "'s disk"
}

func (j *judge) waitingIO(v *volume) {
	request, disk := milliseconds(v.Facts.RequestWaitsMs), milliseconds(v.Facts.DiskWaitsMs)
	if i := &j.r.Info; i.Susp || i.SuspQuorum || i.SuspNoD || i.SuspFen {
		request = 0 // The suspension is the finding.
	}
	waits := max(request, disk)
	if waits < RequestPatience {
		return
	}
	f := v.finding(IOWaits, Warning, "")
	if waits >= RequestLimit {
		f.Level = Critical
	}
	f.Risk = "Applications hang until the request is answered. Nothing that was written is lost."
	// A request may have waited for one thing after the other, so its cause can be younger than itself.
	suspicious := min(waits/2, RequestPatience)
	silent := slices.IndexFunc(v.peers, func(p peer) bool { return milliseconds(p.Facts.SilentMs) >= suspicious })
	switch {
	case disk >= suspicious:
		f.Reason = fmt.Sprintf("I/O of %s has waited %s for this node's disk %s.", v.target(), span(disk), v.Info.BackingDevPath)
		f.Doing = "The daemon waits for the disk without a limit, because disk-timeout is not set."
		if v.Disk != nil && v.Disk.DiskTimeout != 0 {
			f.Doing = fmt.Sprintf("The daemon gives the disk up after %s (disk-timeout).", span(milliseconds(100*uint64(v.Disk.DiskTimeout))))
		}
		f.Next = "Do not detach the disk: no other good copy is in reach. Look for its errors: dmesg"
		if len(v.goodPeers()) > 0 {
			f.Next = "Look for errors of the disk with dmesg. To go on without it: urbdadm detach --force " + v.target()
		}
	case silent >= 0:
		p := v.peers[silent]
		f.Peer = p.name()
		f.Reason = fmt.Sprintf("A request to %s has waited %s for %s, or for the network to it.", v.target(), span(request), j.peerDisk(v, p))
		f.Doing = "The daemon waits for the peer without a limit, because ko-count is 0."
		if limit := 100 * uint64(p.conn.Net.Timeout) * uint64(p.conn.Net.KOCount); limit != 0 {
			f.Doing = fmt.Sprintf("The daemon drops %s when it has not answered for %s (timeout times ko-count).", p.name(), span(milliseconds(limit)))
		}
		f.Next = fmt.Sprintf("Run 'urbdadm health %s' on %s.", v.resource, p.name())
		if others := len(v.goodPeers()) - count(p.good()) + count(v.good()); others > 0 && !p.Facts.Decisive {
			f.Next += fmt.Sprintf(" To go on without it now: urbdadm disconnect --force %s:%s", v.resource, p.name())
		}
	default:
		f.Reason = fmt.Sprintf("A request to %s has waited %s, although no disk and no peer is silent. One of them may be overloaded, or a change of state may be under way.", v.target(), span(request))
		f.Doing = "The daemon keeps the request until it can be carried out."
		f.Next = "See which requests are pending: urbdadm status --verbose --statistics " + v.resource
	}
	j.add(f)
}

const repairVoteFolder = "Make /var/lib/urbd writable there. The log has the error: journalctl -u urbd"

// nodesWithUnstoredVote names the voters that fail to store their vote.
func (v *volume) nodesWithUnstoredVote() []string {
	names := v.names(func(p peer) bool { return p.Facts.VoteUnstored })
	if v.Facts.VoteUnstored {
		return append([]string{"this node"}, names...)
	}
	return names
}

// nodesWithLostVote names the voters in reach that have lost their vote, and have not been admitted again.
func (v *volume) nodesWithLostVote() []string {
	names := v.names(func(p peer) bool { return p.Facts.VoteLost })
	if v.Facts.VoteLost {
		return append([]string{"this node"}, names...)
	}
	return names
}

func (j *judge) quorum(v *volume) {
	votes := fmt.Sprintf("%d of %d votes", v.Facts.VotesPresent, v.Facts.Votes)
	unstored := list(v.nodesWithUnstoredVote(), "and")
	lost := list(v.nodesWithLostVote(), "and")
	if v.Info.HasQuorum {
		if lost != "" {
			j.note("The vote for %s has been lost on %s, and does not count for quorum until the other voters have admitted a new one.", v.target(), lost)
		}
		if unstored != "" {
			j.note("The vote for %s cannot be stored on %s, and does not count for quorum. %s", v.target(), unstored, repairVoteFolder)
		}
		switch decisive := v.names(func(p peer) bool { return p.Facts.Decisive }); {
		case v.Facts.Votes == 0:
		case len(decisive) > 0:
			j.note("%s has quorum with %s and none to spare: losing %s stops I/O.", v.target(), votes, list(decisive, "or"))
		case v.Facts.VotesPresent > 1:
			j.note("%s has quorum with %s, and keeps it if any one peer is lost.", v.target(), votes)
		default:
			j.note("%s has quorum with %s, because the other nodes have left in order.", v.target(), votes)
		}
		return
	}
	f := v.finding(NoQuorum, Critical, "")
	f.Reason = v.target() + " has no quorum on this node."
	if v.Facts.Votes != 0 {
		f.Reason = fmt.Sprintf("%s has no quorum on this node: %s are present.", v.target(), votes)
	}
	f.Doing = "The daemon lets nobody write here, because other nodes may have gone on without this one."
	f.Risk = "The volume cannot be used on this node. Nothing that was written is lost."
	f.Next = "Too few of the connected nodes have current data. Wait for the resync, and check each peer: urbdadm health " + v.resource
	if away := v.names(func(p peer) bool { return !p.connected() }); len(away) > 0 {
		f.Next = fmt.Sprintf("Bring %s back.", list(away, "or"))
	}
	if lost != "" {
		f.Reason = fmt.Sprintf("%s has no quorum on this node, and its vote has been lost on %s.", v.target(), lost)
		f.Next = "Connect all nodes, and attach their disks: a lost vote is then replaced. Check that /var/lib/urbd survives a reboot on " + lost + "."
		if len(v.names(func(p peer) bool { return !p.connected() })) == 0 {
			f.Risk = "Nobody knows which disk was written last. Writes are lost if they are only on a disk that was replaced or is not attached."
			f.Next = fmt.Sprintf("If this lasts, attach the disks that the nodes have had. Then run 'urbdadm primary --force %s' on the Primary. "+
				"Without one, 'urbdadm primary %[1]s' names the node to run it on. Check that /var/lib/urbd survives a reboot on %s.", v.resource, lost)
		}
	}
	if unstored != "" {
		f.Reason = fmt.Sprintf("%s has no quorum on this node, and its vote cannot be stored on %s.", v.target(), unstored)
		f.Doing = "The daemon lets nobody write here, and tries every second to store the votes."
		f.Next = repairVoteFolder
	}
	if v.Facts.Replaced {
		f.Reason = v.target() + " has no quorum on this node, because another node has been promoted in its place."
		f.Next = stepsOfReplacedPrimary(v.resource)
	}
	j.add(f)
}

func (j *judge) lostWrites(v *volume) {
	if !v.Facts.WritesLost {
		return
	}
	f := v.finding(WritesLost, Critical, "")
	f.Reason = "All disks of " + v.target() + " went away with writes that were not yet flushed, and may have lost their caches since."
	f.Doing = "The daemon fails every flush, so that no program takes those writes for safe."
	f.Risk = "The last writes before that may be missing, as after a power cut of this node. Nothing that was flushed is lost."
	f.Next = fmt.Sprintf("Stop the programs, unmount the volume, and run 'urbdadm secondary %s'. Check the file system before you use it again.", v.resource)
	j.add(f)
}

func (j *judge) ownDisk(v *volume) {
	f := v.finding(NoDisk, Warning, "")
	switch state := v.Info.DiskState; {
	case v.good() || v.client():
		return
	case state == genl.Diskless && v.Stats.LowerBlocked:
		f.Reason = "The disk of " + v.target() + " hung and was given up."
		f.Next = "Attach another disk, or the same one when its old I/O has ended: urbdadm attach " + v.target()
	case state == genl.Diskless || state == genl.Failed:
		f.Reason = v.target() + " has no disk on this node: it has failed, was detached, or could not be attached."
		f.Next = fmt.Sprintf("Look for errors of the disk with dmesg. A new disk needs 'urbdadm create-md %[1]s' first. Then: urbdadm attach %[1]s", v.target())
	case state < genl.Inconsistent:
		f.Reason = fmt.Sprintf("The disk of %s is %v.", v.target(), state)
		f.Doing, f.Next, f.Mending = "The daemon attaches or detaches the disk.", nextNothing, true
	case len(v.goodPeers()) == 0 || slices.ContainsFunc(v.peers, func(p peer) bool { return isTarget(p.Info.ReplState) }):
		return // The lack of good data, or the resync, is the finding.
	default:
		f.Kind = OldData
		f.Reason = fmt.Sprintf("The data of %s on this node are %v, and no resync runs.", v.target(), state)
		f.Doing = "The daemon starts a resync when a good peer can be its source. A peer that follows a Primary out of our reach cannot make this disk UpToDate."
		f.Next = "Connect the Primary. If the disk has had I/O errors, which dmesg shows, replace it."
	}
	if state := v.Info.DiskState; f.Kind == NoDisk && !f.Mending && len(v.goodPeers()) > 0 && state == genl.Diskless {
		f.Doing = "The daemon reads and writes the volume through " + list(v.goodPeers(), "and") + "."
	}
	j.add(f)
}

func (j *judge) noGoodData(v *volume) {
	if v.good() || len(v.goodPeers()) > 0 {
		return
	}
	f := v.finding(NoGoodData, Critical, "")
	f.Reason = fmt.Sprintf("No node in reach is known to have current data of %s. The disk here is %v.", v.target(), v.Info.DiskState)
	force := "'urbdadm primary --force " + v.resource + "'"
	switch away := v.awayDisks(); {
	case slices.ContainsFunc(v.peers, func(p peer) bool { return isTarget(p.Info.ReplState) }):
		f.Doing, f.Next = "The daemon copies the best data that are in reach.", "Wait for the end of the resync."
	case v.blank() && len(v.names(peer.hasData)) > 0:
		f.Next = fmt.Sprintf("The disk here is blank, and %s has data. Run there: urbdadm health %s", list(v.names(peer.hasData), "and"), v.resource)
	case v.blank() && len(away) > 0:
		f.Doing = "The disk here is blank. It gets its data when a peer with good data is connected."
		f.Next = fmt.Sprintf("Bring %s back.", list(away, "or"))
	case len(away) > 0:
		f.Doing = "The data here are mended when a peer with good data is connected."
		f.Next = fmt.Sprintf("Bring %s back. Only if those data are lost for good, run %s on the node with the best data: newer writes are then given up.", list(away, "or"), force)
	case v.Info.DiskState == genl.Diskless && !v.client():
		f.Next = "Attach the disk that has the data: urbdadm attach " + v.target()
	case HasPromise(v.Device) && (!v.blank() || len(v.names(peer.hasData)) > 0):
		f.Doing = "The daemon promotes no node, because no configured disk is known to have the last writes."
		f.Next = fmt.Sprintf("If the disk with the last writes still exists, configure it again and attach it. Only if it is lost for good, "+
			"run %s on the node with the best data: newer writes are then given up.", force)
	default:
		f.Next = "If the disks are new, run " + force + " on the node whose data shall stay. The other disks are then overwritten."
	}
	j.add(f)
}

// peerVolume judges the volume on a peer that is connected.
func (j *judge) peerVolume(v *volume, p peer) {
	repl, disk := p.Info.ReplState, p.Info.DiskState
	if repl > genl.Established {
		j.resync(v, p)
	}
	f := v.finding(PeerOldData, Warning, p.name())
	switch {
	case repl > genl.Established && !repl.Verifying():
		return
	case repl < genl.Established:
		f.Kind = NotConnected
		f.Reason = fmt.Sprintf("%s is connected, but does not replicate %s.", p.name(), v.target())
		f.Doing = "The daemon waits for the peer to announce the volume."
		f.Next = fmt.Sprintf("If this lasts, check that the configuration of %[1]s has the volume, and run on %[1]s: urbdadm adjust %s", p.name(), v.resource)
	case p.client():
		return
	case disk < genl.Inconsistent:
		f.Kind = PeerNoDisk
		f.Reason = fmt.Sprintf("%s has no working disk for %s: it is %v there.", p.name(), v.target(), disk)
		f.Doing = "The daemon notes which blocks the peer misses."
		f.Next = fmt.Sprintf("Check or replace %s. A new disk needs 'urbdadm create-md %[3]s' first. Then run on %[2]s: urbdadm attach %[3]s", j.peerDisk(v, p), p.name(), v.target())
	case disk != genl.UpToDate && !v.good() && len(v.goodPeers()) == 0:
		return // The lack of good data is the finding.
	case disk != genl.UpToDate:
		f.Reason = fmt.Sprintf("The data of %s on %s are %v.", v.target(), p.name(), disk)
		f.Doing = "This node does not resync the peer. Another node may do so."
		f.Next = fmt.Sprintf("Run on %s: urbdadm health %s", p.name(), v.resource)
	case p.Stats.Owed() != 0 && v.good():
		f = v.markedAsDifferent(p)
	default:
		return
	}
	j.add(f)
}

// size says why a volume is smaller than its disk here.
func (j *judge) size(v *volume) {
	const noticeable = 4 << 11 // 4 MiB: disks of the same nominal size differ by less.
	size, room := v.Stats.Size, v.Facts.Room
	if size == 0 || room < size+noticeable {
		return
	}
	text := fmt.Sprintf("%s has %s, although the disk %s here has room for %s.", v.target(), Amount(size), v.Info.BackingDevPath, Amount(room))
	if v.Disk != nil && v.Disk.DiskSize != 0 {
		j.note("%s The option 'size' limits it.", text)
		return
	}
	for _, p := range v.peers {
		switch {
		case p.client():
		case p.Facts.Room == 0:
			text += fmt.Sprintf(" The size of %s is not known, and the volume grows only while it is connected.", j.peerDisk(v, p))
		case p.Facts.Room < size+noticeable:
			text += fmt.Sprintf(" %s last offered %s: grow it.", j.peerDisk(v, p), Amount(p.Facts.Room))
		}
	}
	j.note("%s To use the room: urbdadm resize %s", text, v.target())
}
