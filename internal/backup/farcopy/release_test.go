package farcopy

import (
	"testing"
	"time"
)

// The programs of 0.4 have written the files in testdata/0.4, after
// "urbdadm backup demo far:/srv/backup --every 30s --keep-last 5 --keep-daily 7 --scratch-limit 500M".
func TestStoredBy04(t *testing.T) {
	defer func(dir, runDir string) { Dir, RunDir = dir, runDir }(Dir, RunDir)
	Dir, RunDir = "testdata/0.4/etc", "testdata/0.4/run"
	want := &Schedule{Folder: "far:/srv/backup", Seconds: 30, Options: map[string]string{"keep-last": "5", "keep-daily": "7", "scratch-limit": "500M"}}
	b := Read("demo")
	if b == nil || b.Unreadable != nil || !b.Equal(want) {
		t.Fatalf("the schedule is read as %+v", b)
	}
	if s := b.Status; s.Sender != "beta" || s.Newest.Format(time.TimeOnly) != "13:38:23" || !s.Since.Before(s.Newest) || s.Since.IsZero() || s.At == 0 {
		t.Errorf("the status is read as %+v", s)
	}
}

// To 0.5, restic was a host like any other.
func TestHostThatIsCalledRestic(t *testing.T) {
	defer func(dir string) { Dir = dir }(Dir)
	Dir = t.TempDir()
	for isRestic, want := range map[bool]string{false: "[restic]:/srv/backup", true: "restic:/srv/backup"} {
		if err := Write("demo", &Schedule{Folder: "restic:/srv/backup", Seconds: 30, IsRestic: isRestic}); err != nil {
			t.Fatal(err)
		}
		if b := Read("demo"); b.Folder != want {
			t.Errorf("the schedule is read as %+v", b)
		}
	}
}
