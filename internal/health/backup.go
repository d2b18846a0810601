package health

import (
	"fmt"
	"time"

	"github.com/urbd/urbd/internal/backup/farcopy"
)

// This file judges the backup that "urbdadm backup --every" repeats.

// Backup is what this node knows of the repeated backup.
type Backup struct {
	Folder string `json:"folder"`
	Newest int64  `json:"newest,omitempty"` // The instant of the newest state in seconds since 1970, or 0 if none is known.
	Sender string `json:"sender,omitempty"`
	Error  string `json:"error,omitempty"`
}

func (j *judge) backup() {
	b := j.Backup
	if b == nil {
		return
	}
	j.report.Backup = &Backup{Folder: b.Folder, Sender: b.Status.Sender, Error: b.Status.Error}
	unit := farcopy.Unit(j.r.Name)
	f := Finding{Kind: BackupFails, Level: Warning, Doing: doingNothing, Risk: "The backup grows older, unless another node sends it."}
	switch {
	case b.Unreadable != nil:
		f.Reason = sentence(fmt.Sprint("The schedule of the backup cannot be used: ", b.Unreadable))
		f.Advise("Repeat 'urbdadm backup' with --every and all its other options.")
		j.add(f)
	case !b.IsAtWork:
		f.Reason = "The unit that repeats the backup does not run on this node."
		f.Advise("Start it.", Command{j.Node, []string{"systemctl", "restart", unit}})
		j.add(f)
	case b.Status.Error != "":
		f.Reason, f.Doing = sentence(fmt.Sprintf("The backup to %s has failed on this node: %s", b.Folder, b.Status.Error)), "The unit tries again."
		f.Advise("Remove that cause. The unit's log has the earlier errors.", Command{j.Node, []string{"journalctl", "-u", unit}})
		j.add(f)
	}
	j.ageOfBackup(b)
}

func (j *judge) ageOfBackup(b *farcopy.Backup) {
	const tolerance = 5 * time.Second // The status may have been written after Now.
	s := b.Status
	if b.Unreadable != nil {
		return
	}
	if s.Damaged > 0 {
		j.note("Some states of the backup are damaged. 'urbdadm backup %s --list' names them.", j.r.Name)
	}
	hasState := !s.Newest.IsZero() && s.Newest.Sub(j.Now) < tolerance
	text := fmt.Sprintf("No state of this resource that can be restored is known in %s.", b.Folder)
	if hasState {
		j.report.Backup.Newest = s.Newest.Unix()
		text = fmt.Sprintf("The newest state of the backup in %s is %s old. %s has sent it.", b.Folder, span(j.Now.Sub(s.Newest)), s.Sender)
	}
	if s.IsSending && b.IsAtWork {
		text += " This node is sending one."
	}
	if hasState && j.Now.Sub(s.Newest) < b.Patience() {
		j.note("%s", text)
		return
	}
	f := Finding{Kind: BackupOld, Level: Warning, Reason: fmt.Sprintf("%s One is due every %s.", text, b.PeriodText()),
		Doing: "A node with good disks and quorum sends the next state as soon as it can.", Risk: "What has been written since is lost if all disks are.",
		causes: []cause{ofKind(NoQuorum, NoGoodData)}}
	f.Advise("A first backup takes its time, and so does one while applications write more than the link carries. Otherwise a node has an error.",
		j.adm("health", "--all-nodes", j.r.Name))
	j.add(f)
}
