package undo

import (
	"errors"
	"fmt"

	"github.com/urbd/urbd/internal/remote"
)

// This file finds out what a rollback has done to the data if the writer, the node that restores, was lost while it wrote.

// afterLostWriter adds to err what the other nodes know. Each connected node stores the record of the restore before the
// first write, and hears of its end after the last one.
func (r *rollback) afterLostWriter(err error) error {
	var survivor *node
	for _, n := range r.nodes {
		if n == r.writer {
			continue
		}
		answer, failed := r.ask(n, request{Do: stepStatus})
		n.status = answer.Status
		if failed == nil && n.IsFit && n.Restore != nil && (survivor == nil || n.Restore.Version > survivor.Restore.Version) {
			survivor = n
		}
	}
	return fmt.Errorf("%w.\n%s", err, r.outcome(survivor, errors.Is(err, remote.ErrNoSSH)))
}

// outcome describes the data as a node with good disks has them. n is nil if there is no such node. mayGoOn says that only
// the connection to the writer is known to have ended.
func (r *rollback) outcome(n *node, mayGoOn bool) string {
	undo := ""
	if r.undo != "" {
		undo = fmt.Sprintf(" 'urbdadm rollback %s %s' brings the earlier data back.", r.Resource, r.undo)
	}
	switch before := r.writer.Restore; {
	case n == nil || before == nil || mayGoOn && n.seesPrimary(r.writer.Host):
		return fmt.Sprintf("It is not known whether the data were changed.%s 'urbdadm health %s' on %s tells of a rollback that has not ended", undo, r.Resource, r.writer.Host)
	case n.Restore.IsUnfinished():
		return fmt.Sprintf("The data may have been changed in part, so no node uses them.%s Repeat the command to finish the rollback", undo)
	case n.Restore.Version > before.Version && n.Restore.Backup == r.target.Name():
		return fmt.Sprintf("The data were changed.%s %s now has the backup %s", undo, r.Resource, r.target.Name())
	}
	return "The data were not changed"
}
