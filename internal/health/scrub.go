package health

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/prose"
)

// This file reports what the scrubs of a resource have found and when a scrub is overdue, and advises on repairs. A
// scrub compares all disks block by block, and repairs what needs no decision. The blocks that it has "left" still
// differ or cannot be read. A copy is outvoted if a majority of the disks has another content.

// MaxScrubAge is how long a resource may go without a complete scrub. The timer runs once a month, and catches up on a
// missed run within two weeks.
const MaxScrubAge = 45 * 24 * time.Hour

// LastScrub is the last scrub that has compared every block on all disks. Its counts are blocks of 4 KiB.
type LastScrub struct {
	Ended     int64  `json:"ended"` // In seconds since 1970.
	Differing uint64 `json:"differing"`
	Rewritten uint64 `json:"mended"`   // A copy could not be read, and was written again.
	Repaired  uint64 `json:"repaired"` // A copy that differed was saved and overwritten.
	Left      uint64 `json:"left"`
}

// canScrub reports whether no peer with a disk of the volume is known to lack scrubs.
func (j *checker) canScrub(v *volume) bool {
	return !slices.ContainsFunc(v.peers, func(p peer) bool { return p.conn.Facts.LacksScrubs && !p.client() })
}

func (j *checker) scrubs() {
	if s := j.scrubbed.Complete; s != nil {
		j.report.LastScrub = &LastScrub{s.Ended, s.Differing, s.Rewritten, s.Repaired, s.Left}
		j.note("The last complete scrub ended at %s. %s", prose.Date(uint64(s.Ended)), resultOf(s))
	} else if j.wantsScrubs() {
		j.note("No scrub of %s has been complete yet.", j.r.Name)
	}
	if s := j.scrubbed.Latest; s != nil && s.State != control.ScrubFinished {
		j.note("%s", progressOf(s))
	}
	j.overdueScrub()
}

// wantsScrubs reports whether the resource has copies to compare, and its nodes can do that.
func (j *checker) wantsScrubs() bool {
	return j.scrubbed.Since != 0 && j.allVolumes(j.canScrub) && slices.ContainsFunc(j.volumes, func(v *volume) bool { return v.copies() > 1 })
}

func resultOf(s *control.Scrub) string {
	if s.Differing+s.Rewritten+s.Repaired+s.Left == 0 {
		return "All copies were equal and could be read."
	}
	text := fmt.Sprintf("Blocks that differed: %d. Of these it has repaired: %d. Unreadable blocks that it has rewritten: %d. Blocks that it has left: %d.",
		s.Differing, s.Repaired, s.Rewritten, s.Left)
	if n := s.Checksums.Rewritten; n > 0 {
		text += fmt.Sprintf(" Of the rewritten blocks, %d had failed their checksums.", n)
	}
	return text
}

func progressOf(s *control.Scrub) string {
	text := fmt.Sprintf("The scrub that began at %s has done %s of %s", prose.Date(uint64(s.Begun)), prose.Size(s.Done), prose.Size(s.Total))
	switch s.State {
	case control.ScrubRunning:
		return text + ", and runs."
	case control.ScrubAsking:
		return text + ", and has stopped before the repair."
	case control.ScrubWaiting:
		text += ", and waits"
	default:
		text += ", and has stopped"
	}
	return sentence(strings.TrimSuffix(text+": "+s.Why, ": "))
}

func (j *checker) overdueScrub() {
	since, reason := j.scrubbed.Since, "No scrub of %s has been complete since the record began at %s."
	if s := j.scrubbed.Complete; s != nil {
		since, reason = s.Ended, "The last complete scrub of %s ended at %s."
	}
	// A date far in the future comes from a wrong clock or a damaged record, and must not keep this finding away for years.
	if !j.wantsScrubs() || j.Now.IsZero() || j.Now.Sub(time.Unix(since, 0)).Abs() < MaxScrubAge {
		return
	}
	f := Finding{Kind: ScrubOverdue, Level: Warning, Reason: fmt.Sprintf("A scrub is overdue. "+reason, j.r.Name, prose.Date(uint64(since))),
		Doing: "The daemon begins no scrub by itself.", Risk: "A disk may have gone bad unnoticed, and may be the one that is left when another fails.",
		causes: []cause{ofKind(NoDisk, OldData, PeerNoDisk, PeerOldData, Resync, ResyncPaused, ResyncStalled)}}
	for _, v := range j.volumes {
		f.causes = append(f.causes, absence.about(v.awayDisks()...))
	}
	f.Advise("See with 'systemctl status urbd-scrub.timer urbd-scrub' why the timer has not done it. 'systemctl enable --now urbd-scrub.timer' switches it on.",
		j.adm("scrub", j.r.Name))
	if s := j.scrubbed.Latest; s != nil && s.State == control.ScrubRunning {
		f.Doing, f.SelfHealing = progressOf(s), true
		f.Advise(nextNothing)
	}
	j.add(f)
}

// decisiveScrub returns the scrub whose list of unrepaired blocks is current, or nil. An incomplete scrub cannot clear
// what a complete one has found.
func (j *checker) decisiveScrub() *control.Scrub {
	if s := j.scrubbed.Latest; s != nil && (s.State == control.ScrubStopped || s.State == control.ScrubAsking) && s.Left > 0 {
		return s
	}
	return j.scrubbed.Complete
}

// leftByScrub returns those unrepaired blocks of a volume from the last scrub for which fits is true.
func (j *checker) leftByScrub(v *volume, fits func(control.ScrubBlocks) bool) (blocks []control.ScrubBlocks) {
	if s := j.decisiveScrub(); s != nil {
		for _, b := range s.Blocks {
			if b.Volume == v.Volume && fits(b) {
				blocks = append(blocks, b)
			}
		}
	}
	return blocks
}

// differencesOfScrub is the finding for the blocks in which the last scrub has left the copies different.
func (j *checker) differencesOfScrub(v *volume) {
	blocks := j.leftByScrub(v, func(b control.ScrubBlocks) bool { return b.Differs })
	if len(blocks) == 0 {
		return
	}
	s := j.decisiveScrub()
	f := v.finding(BlocksDiffer, Warning, "")
	f.OfScrub = true
	f.Reason = fmt.Sprintf("The scrub that ended at %s has found copies of %s that differ, first at offset %d. Blocks that it has left: %d.",
		prose.Date(uint64(s.Ended)), v.target(), blocks[0].Offset, s.Left)
	var outvoted uint32
	for _, b := range blocks {
		outvoted |= b.Outvoted
	}
	if outvoted != 0 {
		f.Reason += fmt.Sprintf(" %s outvoted.", are(j.namesOf(outvoted)))
	}
	if slices.ContainsFunc(blocks, func(b control.ScrubBlocks) bool { return b.ByChecksum }) {
		f.Reason += " A copy that fits its checksum counts as a majority against copies that have none."
	}
	f.Doing, f.Risk = doingAboutDifferences+" This finding stays until the next scrub or a repair.", riskOfDifferences
	if s.State == control.ScrubAsking {
		f.Advise("So many blocks differ that the majority may be wrong, because a resync can spread damage. Find out which copy is right. " +
			"To decide, run at a terminal: urbdadm scrub --repair " + j.r.Name)
	} else {
		// --keep would also overrule the majority of the blocks that are not listed, so it is advised only after a repair.
		hasRepaired := s.Options.Repair && s.HadPrimary && s.State == control.ScrubFinished
		j.adviseOnDifferences(v, &f, outvoted != 0 || v.copies() > 2 && !hasRepaired, control.ByteRange{Offset: blocks[0].Offset, Bytes: blocks[0].Bytes})
	}
	j.add(f)
}

const (
	riskOfDifferences     = "Applications may read wrong data, or other data after a failover."
	doingAboutDifferences = "The daemon overwrites a readable copy by itself only if a checksum shows it to be wrong."
)

// namesOf returns the names of a set of node-ids.
func (j *checker) namesOf(nodes uint32) (names []string) {
	for id := range uint32(32) {
		switch c := j.r.Connection(id); {
		case nodes&(1<<id) == 0:
		case c != nil:
			names = append(names, c.Net.Name)
		case id == j.r.Opts.NodeID:
			names = append(names, j.Node)
		default:
			names = append(names, prose.Node("", id))
		}
	}
	return names
}

// adviseOnDifferences names the scrub that makes the copies equal. Only a majority decides without an administrator.
// first is the first range that differs. It is empty if the daemon does not tell it.
func (j *checker) adviseOnDifferences(v *volume, f *Finding, mayHaveMajority bool, first control.ByteRange) {
	if s := j.scrubbed.Latest; s != nil && s.State == control.ScrubRunning && (s.Options.Repair || s.Options.Keep != nil) {
		f.Doing, f.SelfHealing = progressOf(s)+" It repairs the blocks.", true
		f.Advise(nextNothing)
		return
	}
	wait := ""
	switch {
	case v.goodCopies() < v.copies():
		wait = "Wait until all disks are connected and UpToDate. "
	case slices.ContainsFunc(v.peers, func(p peer) bool { return p.Info.ReplState.Verifying() }):
		wait = "Wait for the end of the verify. "
	}
	repair := j.adm("scrub", "--repair", j.r.Name)
	const majorityWins = "Let the majority of the disks win. The blocks that it overwrites are saved."
	switch {
	case !mayHaveMajority:
		why := "No copy has a majority."
		if v.copies() == 2 {
			why = "Two disks cannot outvote each other."
		}
		var forOne string
		if first.Bytes > 0 {
			forOne = fmt.Sprintf("'urbdadm checksums %s --copy-out %d --length %d --to FOLDER' gives you each copy of the first range, and "+
				"'urbdadm scrub %[1]s --keep NODE --offset %[2]d --length %[3]d' chooses one for that range alone. ", v.target(), first.Offset, first.Bytes)
		}
		f.Advise(fmt.Sprintf("%s%s Find out which node has the right data. %s%sTo overwrite the others with its blocks wherever they differ, run on %s: urbdadm scrub --keep NODE %s",
			wait, why, j.repairPreconditions(), forOne, j.Node, j.r.Name))
	case wait != "":
		f.Advise(wait + j.repairPreconditions() + adviceText(majorityWins, []Command{repair}))
	default:
		j.adviseScrubThatWrites(f, majorityWins, repair)
	}
}

// adviseScrubThatWrites names a scrub that needs one Primary. It promotes a node for it, unless a promoter does that.
func (j *checker) adviseScrubThatWrites(f *Finding, introduction string, scrub Command) {
	introduction = j.repairPreconditions() + introduction
	switch {
	case j.primaries() == 1:
		f.Advise(introduction, scrub)
	case j.primaries() == 0 && !j.Service.movesByItself():
		f.Advise(introduction, j.adm("primary", j.r.Name), scrub, j.adm("secondary", j.r.Name))
	default:
		f.Advise(adviceText(introduction, []Command{scrub}))
	}
}

// primaries counts the Primaries in reach.
func (j *checker) primaries() int {
	return len(primaryPeers(j.r)) + count(j.r.Info.Role == genl.RolePrimary)
}

// repairPreconditions returns what has to be done before a repair can write, with a trailing space, or "" if it can
// write now.
func (j *checker) repairPreconditions() string {
	switch j.primaries() {
	case 0:
		return "A repair needs one Primary. Leave the promotion to your cluster manager, if you have one. "
	case 1:
		return ""
	}
	return "Only one node may be Primary during a repair. "
}
