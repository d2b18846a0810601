package farcopy

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/urbd/urbd/internal/stored/storedtest"
)

func TestDamagedFiles(t *testing.T) {
	defer func(dir, runDir string) { Dir, RunDir = dir, runDir }(Dir, RunDir)
	Dir, RunDir = t.TempDir(), t.TempDir()
	s := &Schedule{Folder: "far:/srv", Seconds: 30, Options: map[string]string{"keep-daily": "7"}}
	if err := errors.Join(Write("db", s), WriteStatus("db", Status{Folder: s.Folder, Sender: "beta"})); err != nil {
		t.Fatal(err)
	}
	storedtest.Damage(t, Path("db"), func() (Schedule, error) { b := Read("db"); return b.Schedule, b.Unreadable })
	storedtest.Damage(t, statusPath("db"), func() (Status, error) { return Read("db").Status, errors.Join(CheckStatus("db")...) })

	of04 := `{"folder": "far:/srv", "every-seconds": 30, "options": {"keep-dailx": "7"}}`
	if err := os.WriteFile(Path("db"), []byte(of04), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := Read("db").Unreadable; err == nil || !strings.Contains(err.Error(), "keep-dailx") {
		t.Errorf("an unknown option gives %v", err)
	}
}
