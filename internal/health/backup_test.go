package health

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/backup/farcopy"
)

func TestBackupIsChecked(t *testing.T) {
	now := time.Unix(1e9, 0)
	for name, c := range map[string]struct {
		change func(*farcopy.Backup)
		kinds  []Kind
		says   string
	}{
		"fresh":         {func(*farcopy.Backup) {}, nil, "in far:/b is 20 s old. beta has sent it."},
		"wrong clock":   {func(b *farcopy.Backup) { b.Status.Newest = now.Add(time.Minute) }, []Kind{BackupOld}, "No backup"},
		"old":           {func(b *farcopy.Backup) { b.Status.Newest = now.Add(-6 * time.Minute) }, []Kind{BackupOld}, "One is due every 30s"},
		"daily":         {func(b *farcopy.Backup) { b.Seconds, b.Status.Newest = 86400, now.Add(-30*time.Hour) }, nil, "beta has sent it"},
		"first":         {func(b *farcopy.Backup) { b.Status = farcopy.Status{Since: now, IsSending: true} }, []Kind{BackupOld}, "is known in far:/b. This node is sending one."},
		"never":         {func(b *farcopy.Backup) { b.Status.Newest = time.Time{} }, []Kind{BackupOld}, "No backup"},
		"damaged":       {func(b *farcopy.Backup) { b.Status.Damaged = 2 }, nil, "are damaged"},
		"error":         {func(b *farcopy.Backup) { b.Status.Error = "ssh has failed" }, []Kind{BackupFails}, "ssh has failed."},
		"no unit":       {func(b *farcopy.Backup) { b.IsRunning, b.Status = false, farcopy.Status{} }, []Kind{BackupFails, BackupOld}, "does not run"},
		"broken file":   {func(b *farcopy.Backup) { *b = farcopy.Backup{Unreadable: errors.New("bad JSON")} }, []Kind{BackupFails}, "bad JSON"},
		"error and old": {func(b *farcopy.Backup) { b.Status.Error, b.Status.Newest = "full", now.Add(-time.Hour) }, []Kind{BackupFails, BackupOld}, "full."},
	} {
		b := &farcopy.Backup{Folder: "far:/b", Seconds: 30, IsRunning: true,
			Status: farcopy.Status{Since: now.Add(-48 * time.Hour), Newest: now.Add(-20 * time.Second), Sender: "beta"}}
		c.change(b)
		s := newScene(3)
		s.disk.Stats.Guarantee = promiseOfRecord
		report := Evaluate(s.Resource, Context{Node: "alpha", Now: now, Backup: b})
		var kinds []Kind
		said := strings.Join(report.Notes, " ")
		for _, f := range report.Findings {
			kinds, said = append(kinds, f.Kind), said+f.Reason
		}
		if !slices.Equal(kinds, c.kinds) || !strings.Contains(said, c.says) {
			t.Errorf("%s: %v: %s", name, kinds, said)
		}
	}
}

// The backup has a state that this node lacks, and no node that has those writes is left.
func TestStrandedBackupNamesOneCommand(t *testing.T) {
	b := &farcopy.Backup{Folder: "far:/b", Seconds: 30, IsRunning: true, Status: farcopy.Status{Ahead: "T-7", Error: "refused"}}
	s := newScene(3)
	s.disk.Stats.Guarantee = promiseOfRecord
	all := Evaluate(s.Resource, Context{Node: "alpha", Now: time.Unix(1e9, 0), Backup: b}).Findings
	if len(all) != 1 || !strings.HasSuffix(all[0].Next, "Run on alpha: urbdadm backup r0 far:/b --force") {
		t.Errorf("the findings are %+v", all)
	}
}
