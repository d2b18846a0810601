package health

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
)

// This file reports an unfinished restore.

func (j *checker) restore() {
	last, name := j.r.Restore().Restore, j.r.Name
	if !last.IsUnfinished() {
		return
	}
	if j.IsInMaintenance && last.WhyUnknown == "" {
		j.note("The backup %s is being restored.", last.Backup)
		return
	}
	f := Finding{Kind: RestoreUnfinished, Level: Critical, Doing: "The daemon refuses backups, views and new clients, and no service is started.",
		Risk: "Programs would take a mix of old and restored blocks for their data."}
	giveUp := fmt.Sprintf("'urbdadm restore --give-up %s' on the Primary takes the data as they are.", name)
	if last.WhyUnknown != "" {
		f.Reason = sentence(last.WhyUnknown)
		f.Advise("A peer with the same data answers that when it connects. Otherwise restore a backup, or decide that none is unfinished: " + giveUp)
		j.add(f)
		return
	}
	f.Reason = fmt.Sprintf("The restore of the backup %s from %s, which was begun on %s, has not ended.", last.Backup, last.Destination, last.Node)
	primary, commands := j.Node, []Command(nil)
	if peers := primaryPeers(j.r); j.r.Info.Role != genl.RolePrimary && len(peers) > 0 {
		primary = peers[0]
	} else if j.r.Info.Role != genl.RolePrimary {
		commands = append(commands, j.adm("primary", name))
	}
	if strings.HasPrefix(last.Destination, "/") && primary != last.Node {
		last.Destination = last.Node + ":" + last.Destination
	}
	advice := fmt.Sprintf("Wait for its command, if that still runs. If it was a rollback, 'urbdadm rollback %s %s' finishes it, "+
		"and 'urbdadm rollback %[1]s before-rollback-NUMBER' brings the earlier data back: take the newest such name in 'urbdadm snapshot %[1]s --list'. "+
		"If no backup can be had, %[3]s Otherwise finish the restore.", name, last.Backup, giveUp)
	f.Advise(advice, slices.Concat(commands, repeatRestore(primary, last, name))...)
	j.add(f)
}

// repeatRestore returns the commands that resume a restore.
func repeatRestore(node string, last control.Restore, target string) (commands []Command) {
	words := []string{"restore", last.Destination, target, "--state", last.Backup}
	if !last.IsPart {
		return []Command{Adm(node, words...)}
	}
	for _, volume := range last.Volumes {
		commands = append(commands, Adm(node, slices.Concat(words, []string{"--volume", strconv.Itoa(volume)})...))
	}
	return commands
}

// AddRestore adds the problem of a restore to a file or a disk that has not ended.
func (n *NodeReport) AddRestore(target string, last control.Restore) {
	text := fmt.Sprintf("The restore of the backup %s to %s has not ended. 'urbdadm restore --give-up %[2]s' forgets it. To finish it, wait for its command, or repeat that if it has ended.", last.Backup, target)
	commands := repeatRestore(n.Node, last, target)
	n.AddProblem(Warning, adviceText(text, commands), commands...)
}
