package health

import (
	"fmt"
	"strings"
	"time"

	"github.com/urbd/urbd/internal/backup/farcopy"
	"github.com/urbd/urbd/internal/prose"
)

// This file checks the scheduled backup of "urbdadm backup --every", and the snapshots. It reads the status that the
// node's backup unit has published, and does not contact the destination. A backup is "ahead" if it has writes that
// this node lacks.

// Backup is what this node knows of the repeated backup.
type Backup struct {
	Folder string `json:"folder"`
	Newest int64  `json:"newest,omitempty"` // The time of the newest backup in seconds since 1970, or 0 if none is known.
	Sender string `json:"sender,omitempty"`
	Error  string `json:"error,omitempty"`
}

func (j *checker) backup() {
	j.repositories()
	b := j.Backup
	if b == nil {
		j.snapshots()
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
	case !b.IsRunning:
		f.Reason = "The unit that repeats the backup does not run on this node."
		f.Advise("Start it.", Command{j.Node, []string{"systemctl", "restart", unit}})
		j.add(f)
	case isBackupAhead(b) && len(j.volumes) > 0:
		j.backupAhead(b, f)
	case b.Status.Error != "":
		f.Reason, f.Doing = sentence(fmt.Sprintf("The backup to %s has failed on this node: %s", b.Folder, b.Status.Error)), "The unit tries again."
		f.Advise("Remove that cause. The unit's log has the earlier errors.", Command{j.Node, []string{"journalctl", "-u", unit}})
		j.add(f)
	}
	j.ageOfBackup(b)
}

// snapshots reports damaged snapshots of a resource without a repeated backup. With one, its unit reports the damage.
func (j *checker) snapshots() {
	if len(j.DamagedSnapshots) == 0 {
		return
	}
	f := Finding{Kind: BackupFails, Level: Warning, Doing: doingNothing, Risk: "A rollback to them may fail.",
		Reason: fmt.Sprintf("These snapshots were damaged when this node last checked them: %s.", strings.Join(j.DamagedSnapshots, ", "))}
	f.Advise("Repair the destination, or delete them. This command checks them again, and says what is damaged.", j.adm("backup", j.r.Name, "--list"))
	j.add(f)
}

// isBackupAhead reports whether this node has good disks and quorum, but the destination refuses its backups because it
// has a backup with newer data.
func isBackupAhead(b *farcopy.Backup) bool {
	return b.IsRunning && b.Status.Ahead != "" && b.Status.Error != "" && !b.Status.IsUnfit
}

func (j *checker) backupAhead(b *farcopy.Backup, f Finding) {
	f.Reason = fmt.Sprintf("The destination %s accepts no backup from this node, because its backup %s has writes that this node lacks.", b.Folder, b.Status.Ahead)
	f.Risk = "What is written here is in no backup."
	force := j.adm("backup", j.r.Name, b.Folder, "--force")
	if away := j.volumes[0].awayDisks(); len(away) > 0 {
		f.Advise(fmt.Sprintf("If %s is lost for good, remove it with 'urbdadm apply'. The backup then goes on by itself, and keeps the newer one for good. To go on before that, run '%s'.",
			prose.List(away, "or"), strings.Join(force.Args, " ")))
	} else {
		f.Advise("Let the backup go on from the data of this node. The newer backup is pinned, and stays.", force)
	}
	j.add(f)
}

// backupBeforeForce returns the sentence that must follow any advice to force a promotion if the backup is newer than
// this disk, with a leading space. Otherwise it returns "".
func (j *checker) backupBeforeForce() string {
	if j.Backup == nil || j.Backup.Status.Ahead == "" {
		return ""
	}
	return fmt.Sprintf(" The backup has NEWER DATA than the disk of this node. To go on from those, run 'urbdadm restore %s %s --state %s' after the promotion.",
		j.Backup.Folder, j.r.Name, j.Backup.Status.Ahead)
}

func (j *checker) ageOfBackup(b *farcopy.Backup) {
	const tolerance = 5 * time.Second // The status may have been written after Now.
	s := b.Status
	if b.Unreadable != nil {
		return
	}
	if s.Damaged > 0 {
		j.note("Some backups are damaged. 'urbdadm backup %s --list' names them.", j.r.Name)
	}
	hasState := !s.Newest.IsZero() && s.Newest.Sub(j.Now) < tolerance
	text := fmt.Sprintf("No backup of this resource that can be restored is known in %s.", b.Folder)
	if hasState {
		j.report.Backup.Newest = s.Newest.Unix()
		text = fmt.Sprintf("The newest backup in %s is %s old. %s has sent it.", b.Folder, span(j.Now.Sub(s.Newest)), s.Sender)
	}
	if s.IsSending && b.IsRunning {
		text += " This node is sending one."
	}
	if hasState && j.Now.Sub(s.Newest) < b.MaxAge() {
		j.note("%s", text)
		return
	}
	f := Finding{Kind: BackupOld, Level: Warning, Reason: fmt.Sprintf("%s One is due every %s.", text, b.PeriodText()),
		Doing: "A node with good disks and quorum sends the next backup as soon as it can.", Risk: "What has been written since is lost if all disks are.",
		causes: []cause{ofKind(NoQuorum, NoGoodData)}}
	if isBackupAhead(b) {
		f.causes = append(f.causes, ofKind(BackupFails))
	}
	f.Advise("A first backup takes its time, and so does one while applications write more than the link carries. Otherwise a node has an error.",
		j.adm("health", "--all-nodes", j.r.Name))
	j.add(f)
}
