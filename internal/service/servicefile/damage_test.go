package servicefile

import (
	"errors"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/stored/storedtest"
)

func TestDamagedFiles(t *testing.T) {
	defer func(dir, runDir string) { Dir, RunDir = dir, runDir }(Dir, RunDir)
	Dir, RunDir = t.TempDir(), t.TempDir()
	if err := errors.Join(Write("db", &Service{Mode: Run, Mounts: []Mount{{Dir: "/srv/db"}}}),
		WriteStatus("db", &Status{Mode: Run, Phase: Running}), WriteMove("db", &Move{Until: Now() + time.Hour})); err != nil {
		t.Fatal(err)
	}
	storedtest.Damage(t, Path("db"), func() (*Service, error) { return Read("db") })
	storedtest.Damage(t, RunPath("db", "status.json"), func() (*Status, error) { return ReadStatus("db"), errors.Join(CheckRunFiles("db")...) })
	storedtest.Damage(t, RunPath("db", "move.json"), func() (*Move, error) { return ReadMove("db"), errors.Join(CheckRunFiles("db")...) })
}
