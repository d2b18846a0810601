package health

import (
	"fmt"
	"slices"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/prose"
)

// This file has the types volume and peer, on which all checks of "urbdadm health" build, and the checks of one
// volume's disks and I/O. Each check adds a finding, which is a problem with its risk and its remedy. A copy is good if
// it is UpToDate and gets all writes. A node is in reach if it is this one or a connected peer, and a client is a node
// that is meant to have no disk.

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

// followsPrimary reports whether the peer is connected to a Primary, which this node may not reach.
func (p peer) followsPrimary() bool {
	return p.connected() && p.Stats.UUIDFlags&genl.UUIDFlagStable == 0
}

// hangs reports whether a request has waited for the peer for so long that its disk may be dead.
func (p peer) hangs() bool { return milliseconds(p.Facts.SilentMs) >= RequestWarnAfter }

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

// good reports whether the disk on this node has all writes. A Primary that was replaced still calls its disk UpToDate.
func (v *volume) good() bool { return v.Info.DiskState == genl.UpToDate && !v.Facts.Replaced }

func (v *volume) goodCopies() int { return len(v.goodPeers()) + count(v.good()) }

func (v *volume) reachesGoodData() bool { return v.goodCopies() > 0 }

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

func (j *checker) volume(v *volume) {
	j.lostWrites(v)
	j.waitingIO(v)
	j.slowDisk(v)
	j.quorum(v)
	j.ownDisk(v)
	j.noGoodData(v)
	for _, p := range v.peers {
		if p.connected() {
			j.peerVolume(v, p)
		}
		j.cutVerify(v, p)
	}
	j.foundByVerify(v)
	j.differencesOfScrub(v)
	j.badSectors(v)
	j.size(v)
	if v.copies() == 1 {
		j.note("%s is configured with a single disk, so it has no second copy.", v.target())
	}
	if n := v.Stats.RefusedWrites; n != 0 {
		j.note("%s has refused %d writes while this node was Secondary.", v.target(), n)
	}
}

// peerDisk names the disk of a peer, with its path if that is known.
func (j *checker) peerDisk(v *volume, p peer) string {
	if j.PeerDisk != nil {
		if path := j.PeerDisk(v.resource, p.name(), v.Volume); path != "" {
			return p.name() + "'s disk " + path
		}
	}
	return p.name() + "'s disk"
}

func (j *checker) waitingIO(v *volume) {
	request, disk := milliseconds(v.Facts.RequestWaitsMs), milliseconds(v.Facts.DiskWaitsMs)
	if i := &j.r.Info; i.Susp || i.SuspQuorum || i.SuspNoD || i.SuspFen {
		request = 0 // The suspension is the finding.
	}
	waits := max(request, disk)
	if waits < RequestWarnAfter {
		return
	}
	f := v.finding(IOWaits, Warning, "")
	if waits >= RequestCriticalAfter {
		f.Level = Critical
	}
	f.Risk = "Applications hang until the request is answered. Nothing that was written is lost."
	// A request may have waited for one thing after the other, so its cause can be younger than itself.
	suspicious := min(waits/2, RequestWarnAfter)
	silent := slices.IndexFunc(v.peers, func(p peer) bool { return milliseconds(p.Facts.SilentMs) >= suspicious })
	switch {
	case disk >= suspicious:
		f.Reason = fmt.Sprintf("I/O of %s has waited %s for this node's disk %s.", v.target(), span(disk), v.Info.BackingDevPath)
		f.Doing = "The daemon waits for the disk without a limit, because disk-timeout is not set."
		if v.Disk != nil && v.Disk.DiskTimeout != 0 {
			f.Doing = fmt.Sprintf("The daemon gives the disk up after %s (disk-timeout).", span(milliseconds(100*uint64(v.Disk.DiskTimeout))))
		}
		j.adviseOnHungDisk(v, &f)
	case silent >= 0:
		p := v.peers[silent]
		f.Peer = p.name()
		f.Reason = fmt.Sprintf("A request to %s has waited %s for %s.", v.target(), span(request), j.suspect(v, p))
		f.causes = []cause{ofKind(BadNetwork).about(p.name())}
		f.Doing = "The daemon waits for the peer without a limit, because ko-count is 0."
		if limit := 100 * uint64(p.conn.Net.Timeout) * uint64(p.conn.Net.KOCount); limit != 0 {
			f.Doing = fmt.Sprintf("The daemon drops %s when it has not answered for %s (timeout times ko-count).", p.name(), span(milliseconds(limit)))
		}
		if v.goodCopies() > count(p.good()) && !p.Facts.Decisive {
			f.Doing += fmt.Sprintf(" 'urbdadm disconnect --force %s:%s' here does that at once.", v.resource, p.name())
		}
		f.Advise("", j.askOn(p.name()))
	default:
		f.Reason = fmt.Sprintf("A request to %s has waited %s, although no disk and no peer is silent. One of them may be overloaded, or a change of state may be under way.", v.target(), span(request))
		f.Doing = "The daemon keeps the request until it can be carried out."
		f.Advise("See which requests are pending.", j.adm("status", "--verbose", "--statistics", v.resource))
		f.causes = []cause{replacement, ofKind(BadNetwork), ofKind(SlowDisk, SlowPeer).of(v), ofKind(NoQuorum, NoGoodData).of(v)}
	}
	j.add(f)
}

// suspect names what a silent peer may be waiting for. TCP's counters show whether the network is at fault. If the peer
// has no I/O request pending, this node is waiting for it to store a vote or a generation.
func (j *checker) suspect(v *volume, p peer) string {
	const votes = "folder of votes, /var/lib/urbd"
	what := j.peerDisk(v, p)
	switch {
	case j.isWitness(p.name()):
		what = "the folder of the witness"
	case p.client() && HasPromise(v.Device):
		what = p.name() + "'s " + votes
	case p.client():
		what = p.name()
	case p.Stats.Pending == 0 && p.hangs() && HasPromise(v.Device):
		what += " or its " + votes
	}
	if f := &p.conn.Facts; f.TCPIsKnown && f.DataRepeats == 0 && f.ControlRepeats == 0 {
		return what
	}
	return what + ", or for the network to it"
}

// adviseOnHungDisk says whether to detach a disk that does not answer. Detaching changes nothing on the disk.
func (j *checker) adviseOnHungDisk(v *volume, f *Finding) {
	detach := j.adm("detach", "--force", v.target())
	held := v.names(func(p peer) bool { return !p.client() && j.isHeldByDisk(p.conn) })
	switch {
	case len(v.goodPeers()) > 0:
		f.Advise("Look for errors of the disk with dmesg, and go on without it.", detach)
	case len(held) > 0 && j.r.Info.Role != genl.RolePrimary: // The disk of a Primary may have writes that no other has.
		f.Doing += fmt.Sprintf(" It cannot connect to %s before the disk has answered.", prose.List(held, "or"))
		f.Advise("Look for errors of the disk with dmesg, and let go of it, so that this node can connect.", detach)
	default:
		f.Advise("Do not detach the disk: no other good copy is in reach. Look for its errors.", j.dmesg())
	}
}

func (j *checker) lostWrites(v *volume) {
	if !v.Facts.WritesLost {
		return
	}
	f := v.finding(WritesLost, Critical, "")
	f.Reason = "All disks of " + v.target() + " went away with writes that were not yet flushed, and may have lost their caches since."
	f.Doing = "The daemon fails every flush, so that no program takes those writes for safe."
	f.Risk = "The last writes before that may be missing, as after a power cut of this node. Nothing that was flushed is lost."
	f.Advise("Stop the programs and unmount the volume. Check the file system before you use it again.", j.adm("secondary", v.resource))
	j.add(f)
}

func (j *checker) ownDisk(v *volume) {
	f := v.finding(NoDisk, Warning, "")
	switch state := v.Info.DiskState; {
	case v.good() || v.client():
		return
	case state == genl.Diskless && v.Stats.LowerBlocked:
		f.Reason = "The disk of " + v.target() + " hung and was given up."
		f.Advise("Attach another disk, or the same one when its old I/O has ended.", j.adm("attach", v.target()))
	case state == genl.Diskless || state == genl.Failed:
		f.Reason = v.target() + " has no disk on this node: it has failed, was detached, or could not be attached."
		f.Advise(fmt.Sprintf("Look for errors of the disk with dmesg. A new disk needs 'urbdadm create-md %s' first; 'urbdadm apply' does all steps of a replacement.", v.target()), j.adm("attach", v.target()))
	case state < genl.Inconsistent:
		f.Reason = fmt.Sprintf("The disk of %s is %v.", v.target(), state)
		f.Doing, f.SelfHealing = "The daemon attaches or detaches the disk.", true
		f.Advise(nextNothing)
	case len(v.goodPeers()) == 0 || slices.ContainsFunc(v.peers, func(p peer) bool { return isTarget(p.Info.ReplState) }):
		return // The lack of good data, or the resync, is the finding.
	default:
		f.Kind = OldData
		f.Reason = fmt.Sprintf("The data of %s on this node are %v, and no resync runs.", v.target(), state)
		f.Doing = "The daemon starts a resync when a good peer can be its source. A peer that follows a Primary out of our reach cannot make this disk UpToDate."
		f.Advise("If the disk has had I/O errors, replace it.", j.dmesg())
		f.causes, f.effect = []cause{replacement, absence, ofKind(ReplacedPrimary)}, fmt.Sprintf("The data of %s on this node stay %v until then.", v.target(), state)
	}
	if state := v.Info.DiskState; f.Kind == NoDisk && !f.SelfHealing && len(v.goodPeers()) > 0 && state == genl.Diskless {
		f.Doing = "The daemon reads and writes the volume through " + prose.List(v.goodPeers(), "and") + "."
	}
	j.add(f)
}

func (j *checker) noGoodData(v *volume) {
	if v.reachesGoodData() {
		return
	}
	f := v.finding(NoGoodData, Critical, "")
	f.Reason = fmt.Sprintf("No node in reach is known to have current data of %s. The disk here is %v.", v.target(), v.Info.DiskState)
	if v.blank() {
		f.Reason = fmt.Sprintf("No node in reach is known to have current data of %s. The disk here is blank.", v.target())
	}
	f.effect = f.Reason
	f.causes = []cause{replacement, ofKind(Resync, ResyncPaused, ResyncStalled).of(v), ofKind(NoDisk).of(v), absence.about(v.awayDisks()...), ofKind(PeerNoDisk).of(v)}
	lastResort := fmt.Sprintf("Only if the disk with the last writes is lost for good, run 'urbdadm primary --force %s' on the node with the best data: newer writes are then given up.", v.resource) +
		j.backupBeforeForce()
	switch withData := v.names(peer.hasData); {
	case v.blank() && len(withData) > 0:
		f.Advise(fmt.Sprintf("%s has data.", withData[0]), j.askOn(withData[0]))
	case len(v.awayDisks()) > 0:
		f.Advise(fmt.Sprintf("Bring %s back.", prose.List(v.awayDisks(), "or")))
		f.lastResort = j.forceAdvice()
	case len(v.away()) > 0 && len(withData) > 0: // A Primary without a disk keeps the disks from knowing that they are current.
		f.Advise(fmt.Sprintf("Bring %s back.", prose.List(v.away(), "or")))
		f.causes = append(f.causes, absence)
	case HasPromise(v.Device) && (!v.blank() || len(withData) > 0):
		f.Doing = "The daemon promotes no node, because no configured disk is known to have the last writes."
		f.Advise("If the disk with the last writes still exists, configure it again and attach it. " + lastResort)
	default:
		f.Advise("If the disks are new, run 'urbdadm primary --force " + v.resource + "' on the node whose data shall stay. The other disks are then overwritten.")
	}
	j.add(f)
}

// peerVolume checks the volume on a connected peer.
func (j *checker) peerVolume(v *volume, p peer) {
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
		f.Advise("If this lasts, check that the configuration of "+p.name()+" has the volume.", Adm(p.name(), "adjust", v.resource))
		if j.isWitness(p.name()) {
			f.Advise("If this lasts, the witness has refused the volume. " + askWitness)
		}
	case p.client():
		return
	case disk < genl.Inconsistent:
		f.Kind = PeerNoDisk
		f.Reason = fmt.Sprintf("%s has no working disk for %s: it is %v there.", p.name(), v.target(), disk)
		f.Doing = "The daemon notes which blocks the peer misses."
		f.Advise(fmt.Sprintf("Check or replace %s. A new disk needs 'urbdadm create-md %s' first; 'urbdadm apply' does all steps of a replacement.", j.peerDisk(v, p), v.target()), Adm(p.name(), "attach", v.target()))
	case disk != genl.UpToDate && !v.good() && len(v.goodPeers()) == 0:
		return // The lack of good data is the finding.
	case disk != genl.UpToDate:
		f.Reason = fmt.Sprintf("The data of %s on %s are %v.", v.target(), p.name(), disk)
		f.Doing = "This node does not resync the peer. Another node may do so."
		f.Advise("", j.askOn(p.name()))
	case p.Stats.Owed() != 0 && v.good():
		f = j.markedAsDifferent(v, p)
	default:
		return
	}
	j.add(f)
}

// NoticeableRoom is 4 MiB, in sectors. Disks of the same nominal size differ by less.
const NoticeableRoom = 4 << 11

// size says why a volume is smaller than its disk here.
func (j *checker) size(v *volume) {
	size, room := v.Stats.Size, v.Facts.Room
	if size == 0 || room < size+NoticeableRoom {
		return
	}
	text := fmt.Sprintf("%s has %s, although the disk %s here has room for %s.", v.target(), prose.Sectors(size), v.Info.BackingDevPath, prose.Sectors(room))
	if v.Disk != nil && v.Disk.DiskSize != 0 {
		j.note("%s The option 'size' limits it.", text)
		return
	}
	// After a resize all peers offer the size that was agreed on, so one of several small offers does not prove a small disk.
	if unknown := v.names(func(p peer) bool { return !p.client() && p.Facts.Room == 0 }); len(unknown) > 0 {
		text += fmt.Sprintf(" The volume grows only while %s connected.", are(unknown))
	}
	small := slices.DeleteFunc(slices.Clone(v.peers), func(p peer) bool { return p.client() || p.Facts.Room == 0 || p.Facts.Room >= size+NoticeableRoom })
	switch len(small) {
	case 0:
	case 1:
		text += fmt.Sprintf(" %s last offered %s: grow it.", j.peerDisk(v, small[0]), prose.Sectors(small[0].Facts.Room))
	default:
		text += " At least one other disk has not grown, and 'urbdadm health --all-nodes " + v.resource + "' names it."
	}
	j.note("%s To use the room: urbdadm resize %s", text, v.target())
}
