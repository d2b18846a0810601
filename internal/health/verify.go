package health

import (
	"fmt"
	"slices"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/prose"
)

// This file reports the blocks in which an online verify, or the daemon by itself, has found two disks to differ. urbd
// stores such blocks apart from the resync bitmap, and keeps both versions until an administrator chooses one.

// foundByVerify reports the blocks that a comparison has found to differ, which the daemon tracks separately from the
// resync bitmap. The finding stays while the peer is disconnected. A scrub's finding replaces it, because a scrub has
// compared all disks.
func (j *checker) foundByVerify(v *volume) {
	peers := slices.DeleteFunc(slices.Clone(v.peers), func(p peer) bool { return p.Stats.Found == 0 })
	if len(peers) == 0 {
		return
	}
	first := peers[0]
	f := v.finding(BlocksDiffer, Warning, first.name())
	f.Reason = fmt.Sprintf("A comparison has found that %s of %s differ on %s", prose.Sectors(first.Stats.Found), v.target(), first.name())
	exposed := first
	for _, p := range peers[1:] {
		f.Reason += fmt.Sprintf(", and %s on %s", prose.Sectors(p.Stats.Found), p.name())
		f.Peers = append(f.AllPeers(), p.name())
		if p.Stats.FoundIsExposed {
			exposed = p
		}
	}
	f.Reason += "."
	part := control.ByteRange{Offset: first.Stats.FirstFound << 9, Bytes: first.Stats.FirstFoundSize << 9}
	if part.Bytes > 0 {
		f.Reason += fmt.Sprintf(" The first are at offset %d.", part.Offset)
	}
	f.Doing = doingAboutDifferences + " " + whatKeepsBothVersions(exposed)
	if s := j.scrubbed.Complete; s != nil && s.Repaired > 0 { // A reboot may have widened the finding to blocks that no repair writes.
		f.Doing += fmt.Sprintf(" If a scrub has repaired the blocks since, 'urbdadm verify --wait %s' ends this finding.", v.resource)
	}
	f.Risk, f.causes = riskOfDifferences, []cause{ofKind(BlocksDiffer).here().of(v)}
	if j.canScrub(v) {
		j.adviseOnDifferences(v, &f, v.copies() > 2, part)
	} else {
		f.Advise(j.stepsToChoose(v, first))
	}
	j.add(f)
}

func whatKeepsBothVersions(p peer) string {
	if p.Stats.FoundIsExposed {
		return "Both versions outlast a broken link and an orderly reboot. The resync after a crash may overwrite some with either side's."
	}
	return "Both versions outlast a broken link, a reboot or a crash, until a block is written or a whole disk is copied."
}

// markedAsDifferent is the finding for bits in the bitmap between two good disks. A verify sets such bits if one of the
// nodes runs kernel DRBD. They also last from the verifies of early releases.
func (j *checker) markedAsDifferent(v *volume, p peer) Finding {
	f := v.finding(BlocksDiffer, Warning, p.name())
	f.Reason = fmt.Sprintf("%s of %s are marked as different on %s, as a verify with kernel DRBD or an older urbd leaves them. Both disks count as UpToDate.",
		prose.Sectors(p.Stats.Owed()), v.target(), p.name())
	f.Doing = "The daemon cannot know which side is right. The next resync copies these blocks in its own direction, also after a broken link or a reboot."
	f.Risk = "Applications may read other data after a failover, and the right version may be overwritten."
	f.Advise(j.stepsToChoose(v, p))
	return f
}

// stepsToChoose names the command that makes two disks equal where no scrub can. Only an administrator can decide to run it.
func (j *checker) stepsToChoose(v *volume, p peer) string {
	next := fmt.Sprintf("To overwrite these blocks on %s with those of this node, run on %s: urbdadm invalidate-remote %s --reset-bitmap=no", p.name(), j.Node, v.targetOn(p))
	overwriteOurs := fmt.Sprintf("run on %s: urbdadm invalidate %s --reset-bitmap=no", j.Node, v.targetOn(p))
	if p.primary() {
		next = fmt.Sprintf("To overwrite these blocks on this node with those of %s, which is Primary, %s", p.name(), overwriteOurs)
	}
	switch differing := v.names(func(p peer) bool { return p.Stats.Found != 0 || p.good() && p.Stats.Owed() != 0 }); {
	case len(differing) > 1:
		next = fmt.Sprintf("This node differs from %s, so its own disk is likely the wrong one. Verify those with each other. If they are equal, make this node Secondary, and %s",
			prose.List(differing, "and"), overwriteOurs)
	case v.copies() > 2:
		next = "Verify both with a third disk first, and overwrite only the disk that differs from the two others. " + next
	}
	switch {
	case p.Info.ReplState.Verifying():
		return "Wait for the end of the verify. " + next
	case !p.good() || !v.good():
		return fmt.Sprintf("Wait until %s is connected and both disks are UpToDate. %s", p.name(), next)
	}
	return next
}

func (j *checker) cutVerify(v *volume, p peer) {
	if p.Facts.InterruptedVerifyBegun == 0 || p.Info.ReplState.Verifying() || p.client() || v.client() {
		return
	}
	f := v.finding(VerifyCutShort, Warning, p.name())
	f.Reason = fmt.Sprintf("The verify of %s with %s that began at %s was cut short.", v.target(), p.name(), prose.Date(p.Facts.InterruptedVerifyBegun))
	f.Doing, f.Risk = "The daemon does not take a verify up again.", "A part of the volume was not compared."
	f.causes = []cause{absence.about(p.name()), ofKind(NoDisk, OldData, NoGoodData).of(v), ofKind(PeerNoDisk, PeerOldData, Resync, ResyncPaused, ResyncStalled).about(p.name()).of(v)}
	f.Advise("", j.adm("verify", "--start=0", v.targetOn(p)))
	j.add(f)
}

// NotesOnDifferences says, for each peer whose disk differs from this node's, what stopping this node does to those blocks.
func NotesOnDifferences(r *control.Resource) (notes []string) {
	for i := range r.Devices {
		v := volumeOf(r, &r.Devices[i])
		for _, p := range v.peers {
			if p.Stats.Found != 0 {
				notes = append(notes, fmt.Sprintf("A comparison has found that %s of %s differ on %s. %s While this node is stopped, its version is out of reach. See: urbdadm health %s",
					prose.Sectors(p.Stats.Found), v.target(), p.name(), whatKeepsBothVersions(p), r.Name))
			}
			if p.Stats.Owed() != 0 && p.Info.ReplState == genl.Established && p.good() && v.good() {
				notes = append(notes, fmt.Sprintf("%s of %s are marked as different on %s. The resync after a stop may overwrite either version, so choose one first. See: urbdadm health %s",
					prose.Sectors(p.Stats.Owed()), v.target(), p.name(), r.Name))
			}
		}
	}
	return notes
}
