package verbs

import (
	"errors"
	"fmt"
	"maps"
	"math/bits"
	"slices"
	"strings"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/cli/terminal"
	"github.com/urbd/urbd/internal/folders"
	"github.com/urbd/urbd/internal/prose"
	"github.com/urbd/urbd/internal/scrub/scrubbed"
	"github.com/urbd/urbd/internal/statefile"
)

// This file puts scrubs into words.

func (c *scrubCall) say(format string, args ...any) {
	fmt.Fprintf(c.Out, "%s: %s\n", c.res.Name, fmt.Sprintf(format, args...))
}

func (c *scrubCall) detail(label, format string, args ...any) {
	terminal.Labelled(c.Out, label, fmt.Sprintf(format, args...))
}

func (c *scrubCall) name(node uint8) string {
	if k := c.res.Connection(uint32(node)); k != nil && k.Net.Name != "" {
		return k.Net.Name
	}
	if uint32(node) == c.res.Opts.NodeID {
		return c.node
	}
	return prose.Node("", node)
}

func (c *scrubCall) names(set uint32) string {
	var all []string
	for ; set != 0; set &= set - 1 {
		all = append(all, c.name(uint8(bits.TrailingZeros32(set))))
	}
	return prose.List(all, "and")
}

func (c *scrubCall) describePosition(p control.ScrubPosition) string {
	return fmt.Sprintf("at offset %d of volume %d", p.Offset, p.Volume)
}

func blocksOf(n uint64) string {
	if n == 1 {
		return "1 block"
	}
	return fmt.Sprintf("%d blocks", n)
}

func permille(s *control.Scrub) uint64 {
	return uint64(1000 * float64(min(s.Done, s.Total)) / float64(max(s.Total, 1)))
}

func percentOf(s *control.Scrub) string { return fmt.Sprintf("%.1f %%", float64(permille(s))/10) }

// commandFor returns the command that asks for a scrub with these options.
func (c *scrubCall) commandFor(o control.ScrubOptions) string {
	line := "urbdadm scrub " + c.res.Name
	switch {
	case o.BringBack != nil:
		return c.commandToBringBack(*o.BringBack)
	case o.KeepPart != nil:
		return fmt.Sprintf("%s/%d --keep %s --offset %d --length %d", line, o.KeepPart.Volume, c.name(o.KeepPart.Node), o.KeepPart.Offset, o.KeepPart.Bytes)
	case o.GiveUp != nil:
		return fmt.Sprintf("%s/%d --give-up %d", line, o.GiveUp.Volume, o.GiveUp.Offset)
	case o.Undo != 0:
		line += fmt.Sprintf(" --undo --id %d", o.Undo)
	case o.Repair:
		line += " --repair"
	}
	if o.Keep != nil {
		line += " --keep " + c.name(*o.Keep)
	}
	return line
}

func (c *scrubCall) printBeginning(before, now *control.Scrub) {
	switch {
	case before.IsActive():
		c.say("Following '%s', which is under way on %s since %s.", c.commandFor(now.Options), c.name(now.Node), prose.Date(now.Begun))
	case before != nil && before.ID == now.ID:
		c.say("Going on at %s with the scrub that began at %s.", percentOf(now), prose.Date(now.Begun))
	default:
		c.say("Comparing all copies of %s.", prose.Bytes(now.Total))
	}
}

// printStatus shows all that is known, and returns the exit code of the latest scrub.
func (c *scrubCall) printStatus(all control.Scrubs) int {
	if e := all.OneOff; e != nil && (e.IsActive() || all.Latest == nil || e.Ended >= all.Latest.Ended && !all.Latest.IsActive()) {
		c.printOneOff(e)
	}
	latest := latestOf(all)
	if latest == nil {
		c.say("No scrub is known. 'urbdadm scrub %s' begins one.", c.res.Name)
		return exitNotFinished
	}
	code := c.printScrub(latest)
	if last := all.Complete; last != nil && last.ID != latest.ID {
		c.detail("before", "The last complete scrub ended at %s. It repaired %s automatically and %d on request, and left %d.", prose.Date(last.Ended), blocksOf(last.Rewritten), last.Repaired, last.Left)
	}
	return code
}

// latestOf returns the latest scrub. The record of a complete one also knows the blocks that were given up since.
func latestOf(all control.Scrubs) *control.Scrub {
	if all.Complete != nil && (all.Latest == nil || all.Complete.ID >= all.Latest.ID) {
		return all.Complete
	}
	return all.Latest
}

func exitCodeOf(s *control.Scrub) int {
	switch {
	case s == nil || s.State != control.ScrubFinished:
		return exitNotFinished
	case s.Left > 0:
		return exitDifferent
	}
	return exitEqual
}

func (c command) printScrubsAsJSON(resources []control.Resource) (worst int) {
	all := map[string]control.Scrubs{}
	for _, r := range resources {
		all[r.Name] = r.Scrubs()
		worst = max(worst, exitCodeOf(latestOf(all[r.Name])))
	}
	c.PrintJSON(all)
	return worst
}

// printScrub says what has become of a scrub and what to do, and returns its exit code.
func (c *scrubCall) printScrub(s *control.Scrub) int {
	how := percentOf(s) + " of " + prose.Bytes(s.Total)
	if s.IsRepairing {
		how += " in its second pass, which repairs"
	}
	took := time.Duration(max(s.Ended-s.Begun, 1)) * time.Second
	switch {
	case s.State == control.ScrubRunning:
		c.say("A scrub is running on %s since %s, and is at %s.", c.name(s.Node), prose.Date(s.Begun), how)
	case s.State == control.ScrubWaiting:
		c.say("The scrub is not finished. It waits at %s: %s.", how, s.Why)
	case s.State != control.ScrubFinished:
		c.say("The scrub is not finished. It has stopped at %s: %s.", how, s.Why)
	case s.Left == 0:
		c.say("All copies are equal. The scrub of %s ended at %s, after %v.", prose.Bytes(s.Total), prose.Date(s.Ended), took)
	default:
		c.say("Differences remain in %s. The scrub of %s ended at %s, after %v.", blocksOf(s.Left), prose.Bytes(s.Total), prose.Date(s.Ended), took)
	}
	c.printAutoRepaired(s)
	c.printRepaired(s)
	c.printLeft(s)
	c.printChecksums(s)
	for _, step := range c.nextSteps(s) {
		c.detail("next", "%s", step)
	}
	return exitCodeOf(s)
}

func (c *scrubCall) printLeft(s *control.Scrub) {
	var listed uint64
	for _, b := range s.Blocks {
		var faults []string
		switch {
		case b.Corrupt != 0:
			faults = append(faults, c.faultOfCorruption(b))
		case b.IsLost:
			faults = append(faults, "no disk can read it")
		case b.Unreadable != 0:
			faults = append(faults, c.names(b.Unreadable)+" cannot read it")
		}
		switch {
		case b.ByChecksum:
			faults = append(faults, "the copy of "+c.names(b.Outvoted)+" has no checksum, and differs from one that matches its checksum")
		case b.Outvoted != 0:
			faults = append(faults, "the majority outvotes "+c.names(b.Outvoted))
		case b.Differs:
			faults = append(faults, "the copies differ, and none has a majority")
		}
		listed += (b.Bytes + 4095) / 4096
		c.detail("left", "%s %s: %s", prose.Bytes(b.Bytes), c.describePosition(b.ScrubPosition), strings.Join(faults, "; "))
	}
	if s.Left > listed {
		c.detail("left", "%s more", blocksOf(s.Left-listed))
	}
}

func (c *scrubCall) nextSteps(s *control.Scrub) (steps []string) {
	again, name := c.commandFor(s.Options), c.res.Name
	switch s.State {
	case control.ScrubRunning:
		return nil
	case control.ScrubWaiting:
		return []string{fmt.Sprintf("It goes on by itself when that is over. 'urbdadm health %s' says what to do, and 'urbdadm scrub %[1]s --stop' stops the scrub.", name)}
	case control.ScrubStopped:
		return []string{fmt.Sprintf("'%s' goes on with it.", again)}
	case control.ScrubAsking:
		step := fmt.Sprintf("Silent corruption rarely hits so many blocks, and a resync may have spread damage to a majority. "+
			"Find out which copy is right. To go on as before, run '%s --yes'.", again)
		if !s.IsRepairing {
			step = "No readable block has been overwritten. " + step
		}
		return []string{step}
	}
	if s.Left == 0 {
		return nil
	}
	if !s.HadPrimary {
		steps = append(steps, "Without exactly one Primary a scrub only reports. "+c.stepToOnePrimary())
	}
	has := func(meets func(control.ScrubBlocks) bool) bool { return slices.ContainsFunc(s.Blocks, meets) }
	if has(func(b control.ScrubBlocks) bool { return b.Outvoted != 0 }) {
		steps = append(steps, fmt.Sprintf("'urbdadm scrub %s --repair' saves the outvoted copies, and overwrites them.", name))
	}
	if has(func(b control.ScrubBlocks) bool { return b.Differs && b.Outvoted == 0 }) {
		steps = append(steps, fmt.Sprintf("Where no copy has a majority, find out which one is right, and run 'urbdadm scrub %s --keep NODE'. "+
			"With --offset and --length that takes only a range.", name))
	}
	if has(func(b control.ScrubBlocks) bool { return !b.Differs && !b.IsLost }) {
		steps = append(steps, fmt.Sprintf("Run 'urbdadm scrub %s' again. Replace a disk that cannot read a block even then.", name))
	}
	if i := slices.IndexFunc(s.Blocks, func(b control.ScrubBlocks) bool { return b.IsLost && b.Corrupt != 0 }); i >= 0 {
		steps = append(steps, c.stepToCorruptBytes(s.Blocks[i].ScrubPosition))
	}
	if i := slices.IndexFunc(s.Blocks, func(b control.ScrubBlocks) bool { return b.IsLost }); i >= 0 {
		steps = append(steps, fmt.Sprintf("Restore the file that has a lost block from a backup. If no copy is of use, give the block up: '%s'.",
			c.commandFor(control.ScrubOptions{GiveUp: &s.Blocks[i].ScrubPosition})))
	}
	return steps
}

func (c *scrubCall) stepToOnePrimary() string {
	if c.res.Info.Role == genl.RolePrimary || slices.ContainsFunc(c.res.Connections, func(k control.Connection) bool { return k.Info.Role == genl.RolePrimary }) {
		return fmt.Sprintf("Leave one node Primary, and run 'urbdadm secondary %s' on any other.", c.res.Name)
	}
	return fmt.Sprintf("Run 'urbdadm primary %s' on one node first.", c.res.Name)
}

// printOneOff says what has become of a one-off job, and returns its exit code.
func (c *scrubCall) printOneOff(s *control.Scrub) int {
	o := s.Options
	switch {
	case s.State == control.ScrubRunning:
		c.say("'%s' is running on %s.", c.commandFor(o), c.name(s.Node))
	case s.State != control.ScrubFinished:
		c.say("'%s' is not finished: %s. Then repeat the command.", c.commandFor(o), s.Why)
	case o.BringBack != nil:
		return c.printBroughtBack(s)
	case o.KeepPart != nil:
		return c.printKeptPart(s)
	case o.GiveUp != nil && s.Rewritten > 0:
		c.say("The block %s is given up: what no disk could read of it has zeroes now.", c.describePosition(*o.GiveUp))
	case o.GiveUp != nil:
		c.say("A good disk can read the block %s, so it was not given up.", c.describePosition(*o.GiveUp))
	case s.Left+s.Differing == 0:
		c.say("The repair is undone.")
	default:
		c.say("Not all of the repair could be undone.")
	}
	if s.Repaired > 0 {
		c.detail("undone", "%s. All disks have the saved copy now.", blocksOf(s.Repaired))
	}
	if s.Left > 0 {
		c.detail("left", "%s with other contents by now, after a later write or an earlier undo", blocksOf(s.Left))
	}
	if s.Differing > 0 {
		c.detail("left", "%s with several saved copies. Add --keep NODE to choose one.", blocksOf(s.Differing))
		return max(exitCodeOf(s), exitDifferent)
	}
	return exitCodeOf(s)
}

func (c *scrubCall) printKeptPart(s *control.Scrub) int {
	part := s.Options.KeepPart
	if s.Left == 0 {
		c.say("All copies of %s %s are equal.", prose.Bytes(s.Total), c.describePosition(part.ScrubPosition))
	} else {
		c.say("%s in %s %s could not be taken from %s, which has no good copy. 'urbdadm health %s' says what to do.",
			blocksOf(s.Left), prose.Bytes(s.Total), c.describePosition(part.ScrubPosition), c.name(part.Node), c.res.Name)
	}
	c.printAutoRepaired(s)
	c.printRepaired(s)
	return exitCodeOf(s)
}

func (c *scrubCall) printRepaired(s *control.Scrub) {
	if s.Repaired > 0 || s.Saved.ID == s.ID {
		c.detail("repaired", "%s. The overwritten copies are saved on %s, and 'urbdadm scrub %s --undo' brings them back.",
			blocksOf(s.Repaired), c.names(s.Saved.Nodes), c.res.Name)
	}
}

// listSaved lists the files of saved blocks on this node.
func (c *scrubCall) listSaved() (failed error) {
	files, err := scrubbed.Files(statefile.Scrubs.Path(folders.VarLib, c.res.Name))
	if err != nil {
		return err
	}
	hasRescued, failed := c.listRescued()
	if len(files) == 0 && !hasRescued {
		c.say("This node has no saved blocks.")
	}
	for _, f := range files {
		var count uint64
		var losers uint32
		var lines []string
		err := f.Read(func(b scrubbed.Block) error {
			var set uint32
			for node := range maps.Keys(b.Losers) {
				set |= 1 << node
			}
			count, losers = count+1, losers|set
			if c.IsVerbose {
				lines = append(lines, fmt.Sprintf("%s, from %s", c.describePosition(control.ScrubPosition{Volume: b.Volume, Offset: b.Offset}), c.names(set)))
			}
			return nil
		})
		failed = errors.Join(failed, err)
		by := "The scrub with the ID %d has"
		if f.HasCorruptCopies() {
			by = "The repairs of corrupt blocks with the ID %d have"
		}
		c.say(by+" saved %s of %s at %s in %s.", f.Scrub, blocksOf(count), c.names(losers), prose.Date(f.Begun.Unix()), f.Path)
		for _, line := range lines {
			c.detail("block", "%s", line)
		}
	}
	if last := c.res.Scrubs().LastSaved(); last.Nodes&^(1<<c.res.Opts.NodeID) != 0 {
		c.say("The last repair has the ID %d, and its blocks are saved on %s.", last.ID, c.names(last.Nodes))
	}
	return failed
}

// progressBar shows a scrub on the last line of a terminal.
type progressBar struct {
	line *terminal.Line
	from *control.Scrub // The rate is measured from this record on.
	at   time.Time
}

func (p *progressBar) show(resource string, s *control.Scrub) {
	const width = 20
	if p.from == nil || s.State != control.ScrubRunning || s.Done < p.from.Done {
		p.from, p.at = s, time.Now()
	}
	full := int(permille(s) * width / 1000)
	text := fmt.Sprintf("%s: [%s%s] %7s", resource, strings.Repeat("#", full), strings.Repeat(".", width-full), percentOf(s))
	if took := time.Since(p.at).Seconds(); s.State == control.ScrubWaiting {
		text += "  waiting: " + s.Why
	} else if s.Done > p.from.Done && took > 1 {
		rate := float64(s.Done-p.from.Done) / took
		text += fmt.Sprintf("  %s/s  %v left", prose.Bytes(uint64(rate)), time.Duration(min(float64(s.Total-min(s.Done, s.Total))/rate, 1e8))*time.Second)
	}
	if s.IsRepairing {
		text += fmt.Sprintf("  %d repaired", s.Repaired)
	} else if s.Differing > 0 {
		text += fmt.Sprintf("  %d differ", s.Differing)
	}
	p.line.Set(text)
}
