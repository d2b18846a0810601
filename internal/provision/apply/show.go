package apply

import (
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/internal/pattern"
	"github.com/urbd/urbd/internal/proc/shell"
	"github.com/urbd/urbd/internal/prose"
	"github.com/urbd/urbd/internal/provision/reshape"
	"github.com/urbd/urbd/internal/textfile"
	"github.com/urbd/urbd/replication/forecast"
)

// This file prints the plan of "urbdadm apply": a numbered line for each stage, which changes one node, with its
// warnings. If the command distributes the lead's configuration file, usually this machine's, it also prints the lines
// that change on each node, without secrets.

const (
	addsQuorumText     = "The resource gets 'quorum majority', as init sets it for three nodes."
	twoUnderQuorumText = "Warning: two nodes are left under 'quorum majority', so the crash of either one stops the other. A third node needs no disk."
)

// show prints the plan for a person.
func (c *change) show() {
	if c.onlyWitness() {
		c.showOnlyWitness()
		return
	}
	fmt.Fprintf(c.out, "Plan for the resource %s:\n\n", c.Resource)
	number := 0
	for _, s := range c.stages {
		if s.Change == reshape.Settle && !changesNodes(s) {
			continue
		}
		number++
		fmt.Fprintf(c.out, "  %d. %s\n", number, c.stageText(s))
		for _, text := range c.details(s) {
			fmt.Fprintf(c.out, "     %s\n", text)
		}
	}
	if number == 0 {
		fmt.Fprintln(c.out, "  The nodes and disks stay as they are.")
	}
	fmt.Fprintln(c.out)
	if c.byFile() {
		c.showFiles()
	}
	if c.hasBackup() {
		fmt.Fprintln(c.out, "Nodes that lack the repeated backup get it before a node is removed, and need to reach its folder if they have a disk.")
	}
	if c.hasService() {
		fmt.Fprintln(c.out, "The service stays where it is. New nodes get it before a node is removed, and need its units if they have a disk.")
		for _, note := range c.serviceNotes {
			fmt.Fprintf(c.out, "  %s\n", note)
		}
	}
	c.showKeyResets()
	c.showWitness()
	if c.addsQuorum {
		fmt.Fprintln(c.out, addsQuorumText)
	}
	if c.redundancyNote != "" {
		fmt.Fprintln(c.out, c.redundancyNote)
	}
	if c.addsRequireEncryption {
		fmt.Fprintln(c.out, "The resource gets 'require-encryption yes', because all nodes encrypt. Write 'require-encryption no' to do without it.")
	}
	if wanted := c.stages[len(c.stages)-1].Layout; len(wanted) == 2 && c.Lead.Definition.Quorum == forecast.Majority && (number > 0 || c.spec.Witness != nil) && !c.endsWithWitness() {
		fmt.Fprintln(c.out, twoUnderQuorumText)
	}
	inUse := " The volume stays in use."
	if c.blocker != nil {
		inUse = ""
	}
	fmt.Fprintln(c.out, "All nodes are adjusted, and each step waits until the disks are UpToDate."+inUse)
}

func (c *change) stageText(s reshape.Stage) string {
	if s.Change == reshape.Settle {
		return fmt.Sprintf("Remove %s, which the other nodes have lost. They have quorum and current data.", strings.Join(s.Dropped, " and "))
	}
	t := c.targets[s.Node]
	now, wanted := c.diskText(t.now), c.diskText(t.wanted)
	switch s.Change {
	case reshape.Join:
		verb, disk := "Add "+s.Node, "no disk"
		if t.now != nil {
			verb = "Set " + s.Node + " up anew"
		}
		if s.AsClient {
			disk = "no disk yet"
		} else if wanted != "" {
			disk = "the disk " + wanted
		}
		if t.wanted.Address.IsZero() {
			return fmt.Sprintf("%s, with node-id %d and %s.", verb, t.wanted.ID, disk)
		}
		return fmt.Sprintf("%s, with node-id %d, the address %s and %s.", verb, t.wanted.ID, t.wanted.AddressValue(), disk)
	case reshape.GainDisk:
		return fmt.Sprintf("Give %s the disk %s.", s.Node, wanted)
	case reshape.RenewDisk, reshape.ReplaceDisk:
		if now == wanted {
			return fmt.Sprintf("Make %s on %s a new copy.", wanted, s.Node)
		}
		return fmt.Sprintf("Replace the disk %s of %s by %s.", now, s.Node, wanted)
	case reshape.LoseDisk:
		return fmt.Sprintf("Take the disk %s away from %s, which stays as a node without a disk.", now, s.Node)
	case reshape.Leave:
		return fmt.Sprintf("Remove %s.", s.Node)
	}
	return fmt.Sprintf("Grow the volume from %s to %s.", prose.Size(c.sizeOf(c.volumes[0])), prose.Size(c.room()))
}

func (c *change) details(s reshape.Stage) (lines []string) {
	add := func(format string, args ...any) { lines = append(lines, fmt.Sprintf(format, args...)) }
	lines = c.describeUnreachable(s)
	switch s.Change {
	case reshape.Settle:
		return lines
	case reshape.Grow:
		return append(c.growthDetails(), c.newSpaceDetails(s.Node)...)
	}
	p, t := c.Find(s.Node), c.targets[s.Node]
	if s.Change >= reshape.ReplaceDisk && c.isGood(p) {
		add("First a scrub reads all copies, and repairs the other disks from the old one.")
	}
	if s.Rescues && s.Change == reshape.Join && !s.AsClient && t.newDisks != nil && c.cluster.Witness != reshape.PresentWitness {
		add("So few good disks are left that I/O may lose its quorum until %s has connected.", s.Node)
	}
	for _, d := range t.newDisks {
		if s.AsClient {
			break
		}
		lines = append(lines, d.destroyed...)
		add("%s (%s) gets meta data with %d bitmap slots, and is overwritten with a copy of the volume.", d.Disk, prose.Size(d.Data.Size), d.Slots)
		add("%s", c.spec.DescribeChecksums(d.Disk, d.Checksums, d.Shape()))
	}
	switch s.Change {
	case reshape.Join:
		add("Write %s.", p.File)
		if p.Systemd {
			add("Enable and start the units urbd and urbd@%s, and the timer of the monthly scrub.", c.Resource)
		} else {
			add("Bring the resource up. Without the units of urbd for systemd, nothing does that at the next boot.")
		}
		for _, text := range p.Warnings {
			add("Warning: %s", text)
		}
	case reshape.ReplaceDisk:
		add("The volume has one good copy fewer until that has ended.")
	case reshape.Leave:
		add("Take the resource down there, and remove it from %s.", p.File)
	}
	if old := c.diskText(t.now); s.Change >= reshape.ReplaceDisk && old != "" && old != c.diskText(t.wanted) {
		add("The old data stay on %s, and are no longer replicated.", old)
	}
	return lines
}

func (c *change) doneText(s reshape.Stage) string {
	switch s.Change {
	case reshape.Settle:
		if len(s.Dropped) == 0 {
			return ""
		}
		return "The resource goes on without " + strings.Join(s.Dropped, " and ") + "."
	case reshape.Join:
		return s.Node + " has joined."
	case reshape.LoseDisk:
		return s.Node + " has no disk any more."
	case reshape.Leave:
		return s.Node + " is removed."
	case reshape.Grow:
		return "The volume has grown. Now grow the file system on it, for example with resize2fs or xfs_growfs."
	}
	return "The new disk of " + s.Node + " is UpToDate."
}

// showFiles prints the lines that each node loses and gets with the lead's file.
func (c *change) showFiles() {
	shown := ""
	for _, p := range c.Reached() {
		if c.targets[p.NodeName].wanted == nil || p == c.Lead || c.joins(p) {
			continue
		}
		switch lines := differingLines(string(p.Text), c.finalText(p)); {
		case string(p.Text) == c.finalText(p):
			fmt.Fprintf(c.out, "%s has the file of %s already.\n", p.NodeName, c.Lead.NodeName)
		case lines == "":
			fmt.Fprintf(c.out, "%s gets the file of %s, which has the same lines in another order or layout.\n", p.NodeName, c.Lead.NodeName)
		case lines == shown:
			fmt.Fprintf(c.out, "%s gets the file of %s too.\n", p.NodeName, c.Lead.NodeName)
		default:
			fmt.Fprintf(c.out, "%s gets the file of %s, which changes these lines of %s:\n%s", p.NodeName, c.Lead.NodeName, p.File, lines)
			shown = lines
		}
	}
}

var secretValue = pattern.Lazy(`shared-secret\s+("(\\.|[^"])*"|[^\s;]+)`)

// quotedValue has the word before a quoted value as its first group, and the value as its second.
var quotedValue = pattern.Lazy(`([\w-]+\s*)("(?:\\.|[^"])*"?)`)

// withoutPasswords hides the secret and the arguments of handlers in a line of a resource's file.
func withoutPasswords(line string) string {
	if strings.HasPrefix(line, `"`) { // The name of the option is on an earlier line.
		return `"..."`
	}
	line = quotedValue().ReplaceAllStringFunc(line, func(setting string) string {
		found := quotedValue().FindStringSubmatch(setting)
		if config.Find(config.SectionHandlers, strings.TrimSpace(found[1])) == nil {
			return setting
		}
		return found[1] + `"` + shell.Public(strings.TrimSuffix(found[2][1:], `"`)) + `"`
	})
	return secretValue().ReplaceAllString(line, `shared-secret "..."`)
}

// differingLines lists the lines that only one of two files has, without passwords and without control characters.
func differingLines(before, after string) string {
	split := func(text string) (lines []string) {
		for line := range strings.FieldsFuncSeq(string(textfile.Decode([]byte(text))), func(r rune) bool { return r == '\n' || r == '\r' }) {
			lines = append(lines, strings.TrimSpace(line))
		}
		return lines
	}
	printable := func(r rune) rune {
		if !unicode.IsPrint(r) {
			return ' '
		}
		return r
	}
	var b strings.Builder
	list := func(mark string, lines, others []string) {
		for _, line := range lines {
			if i := slices.Index(others, line); i >= 0 {
				others = slices.Delete(others, i, i+1)
			} else if line != "" {
				fmt.Fprintf(&b, "  %s %s\n", mark, strings.Map(printable, withoutPasswords(line)))
			}
		}
	}
	list("-", split(before), split(after))
	list("+", split(after), split(before))
	return b.String()
}

func (c *change) showWitness() {
	switch w := c.witnessChange; {
	case w == nil:
	case w.next == nil && w.old == nil:
		fmt.Fprintln(c.out, "The resource has no witness.")
	case w.next == nil:
		fmt.Fprintf(c.out, "The witness at %s is removed.\n", w.old.Address)
	case w.old == nil:
		fmt.Fprintf(c.out, "The witness at %s becomes the third vote. It gets no data.\n", w.next.Address)
	case w.outdated != nil:
		fmt.Fprintf(c.out, "The servers get new keys for the witness at %s, so that no former server has one.\n", w.next.Address)
	case w.dropsOldVote():
		fmt.Fprintf(c.out, "The witness at %s takes the place of the one at %s, whose vote counts no more.\n", w.next.Address, w.old.Address)
	default:
		fmt.Fprintf(c.out, "The witness keeps its vote, and is at %s.\n", w.next.Address)
	}
}

// showOnlyWitness is show for a command that leaves the nodes as they are.
func (c *change) showOnlyWitness() {
	fmt.Fprintf(c.out, "Plan for the resource %s:\n\n", c.Resource)
	c.showWitness()
	if c.addsQuorum {
		fmt.Fprintln(c.out, addsQuorumText)
	}
	switch w := c.witnessChange; {
	case w.isForced:
		fmt.Fprintln(c.out, "Warning: the nodes are apart. A node that cannot be reached keeps the old witness. If both of those run, they may be writing.")
	case w.next == nil && w.old != nil && len(c.All) == 2:
		fmt.Fprintln(c.out, twoUnderQuorumText)
	default:
		fmt.Fprintln(c.out, "The nodes and disks stay as they are, and the volume stays in use.")
	}
}
