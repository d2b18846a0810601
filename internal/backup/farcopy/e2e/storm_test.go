package e2e

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/health"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/lab/servicelab"
	"github.com/urbd/urbd/scripts/test/native"
)

// This file has the storm of the repeated backup, and its checker. troubles_test.go and misleading_test.go have what goes wrong in it.

// storm is a site that repeats its backup under load.
type storm struct {
	site
	t       *testing.T
	dice    *rand.Rand
	setUp   string // The command that has set the backup up.
	load    *diary
	primary *servicelab.Machine

	// health cannot know of a trouble before its unit has looked again, nor of corruption before that has been read back.
	changed   time.Time
	fromState int64
	counts    map[string]int
}

// TestBackupStorm is a part of "make long JOB=backup-storm". TestEvery has a short storm.
//
// Whenever health calls the backup good, the newest backup has to restore and to be as young as health says. After each
// trouble the backup has to become good again on every node.
func TestBackupStorm(t *testing.T) {
	seconds, _ := strconv.Atoi(os.Getenv("URBD_STORM"))
	if seconds == 0 {
		t.Skip("run: make long JOB=backup-storm")
	}
	const setUp = "urbdadm backup demo far:/srv/backup --every 1s"
	native.NeedCell(t)
	servicelab.UseOwnClocks(t, "../../../..")
	s := newSite(t, lab.Options{DiskMB: 16, Flakey: true})
	fill(s.alpha, "12M") // So a restore has many writes between which it can be interrupted.
	s.alpha.Sh(setUp)
	w := newStorm(t, s, s.alpha, setUp)
	defer w.load.stop()
	troubles := slices.Concat(w.troublesOfFolder(), w.slowTroubles(), w.wrongClocks(), w.foreignStates(), w.interruptedRestores())
	only := regexp.MustCompile(os.Getenv("URBD_STORM_ONLY"))
	if troubles = slices.DeleteFunc(troubles, func(tr trouble) bool { return !only.MatchString(tr.name) }); len(troubles) == 0 {
		t.Fatalf("no trouble has %q in its name", only)
	}
	for round, end := 0, time.Now().Add(time.Duration(seconds)*time.Second); time.Now().Before(end); round++ {
		if round%len(troubles) == 0 {
			w.dice.Shuffle(len(troubles), func(i, j int) { troubles[i], troubles[j] = troubles[j], troubles[i] })
		}
		w.round(troubles[round%len(troubles)])
	}
	t.Log(w.counts)
}

// brieflyStorm meets one of the troubles that take only seconds.
func brieflyStorm(t *testing.T, s site, primary *servicelab.Machine, setUp string) {
	w := newStorm(t, s, primary, setUp)
	defer w.load.stop()
	troubles := w.troublesOfFolder()
	w.round(troubles[w.dice.IntN(len(troubles))])
}

func newStorm(t *testing.T, s site, primary *servicelab.Machine, setUp string) *storm {
	seed := lab.Seed()
	t.Logf("again: URBD_SEED=%d", seed)
	w := &storm{site: s, t: t, dice: rand.New(rand.NewPCG(seed, 0)), setUp: setUp, load: &diary{}, primary: primary, counts: map[string]int{}}
	primary.Sh("yes 'anchor. ' | tr -d '\\n' | head -c 1M | nbdcopy --flush - " + volume)
	w.load.start(primary)
	lab.Eventually(t, timeout, "the load", func() error {
		if w.load.answeredBy(time.Now()) < cells {
			return errors.New("it has not written all its cells")
		}
		return nil
	})
	w.changed = time.Now()
	w.fromState = awaitStatus(t, primary).Number
	for _, m := range w.cluster { // The first trouble may keep a node from looking again.
		lab.Eventually(t, timeout, "the first state to be judged, on "+m.Name, func() error {
			if s := statusOn(m); s.Number < w.fromState {
				return fmt.Errorf("its status is %+v", s)
			}
			return nil
		})
	}
	return w
}

func (w *storm) round(tr trouble) {
	began := time.Now()
	w.t.Logf("%s: %s", began.Format(time.TimeOnly), tr.name)
	revert := tr.cause()
	w.changed = time.Now()
	switch tr.effect {
	case isFound:
		w.evaluateUntil("health warns on all nodes", w.cluster, func(v verdict) bool { return !v.isGood })
	case isOvercome:
		w.evaluateUntil("a new state in spite of it", servicelab.Machines{w.primary}, w.isGoodAgain)
	case isBorne:
		w.evaluateUntil("some time has passed", w.cluster, func(verdict) bool { return time.Since(w.changed) > 20*time.Second })
	}
	revert()
	w.changed = time.Now()
	w.evaluateUntil("the backup is good again", w.cluster, w.isGoodAgain)
	w.counts[tr.name]++
	w.t.Logf("  it has taken %.0f s", time.Since(began).Seconds())
}

func (w *storm) isGoodAgain(v verdict) bool { return v.isGood && v.newest.After(w.changed) }

// A verdict is what health says of the backup on one node.
type verdict struct {
	isGood bool
	newest time.Time
	text   string
}

// evaluateUntil asks health until it has given a wanted verdict on each of some nodes. Each good verdict is put to the test.
func (w *storm) evaluateUntil(what string, nodes servicelab.Machines, isWanted func(verdict) bool) {
	const limit = 6 * time.Minute // A sender that hangs keeps the folder for two.
	deadline := time.Now().Add(lab.Scale(limit))
	for _, m := range nodes {
		for last := "it has not looked yet"; ; time.Sleep(500 * time.Millisecond) {
			if s := statusOn(m); s.PolledAt.After(w.changed) && (s.Number >= w.fromState || s.Number == 0) {
				v := w.evaluate(m)
				last = v.text
				if isWanted(v) {
					break
				}
			}
			if time.Now().After(deadline) {
				w.t.Fatalf("%s: not so on %s, which has the status %+v: %s", what, m.Name, statusOn(m), last)
			}
		}
	}
}

func (w *storm) evaluate(m *servicelab.Machine) (v verdict) {
	v.text, _ = m.TrySh("urbdadm health --json demo")
	var said struct{ Resources []health.Report }
	if err := json.Unmarshal([]byte(v.text), &said); err != nil || len(said.Resources) != 1 || said.Resources[0].Backup == nil {
		w.t.Fatalf("health says nothing of the backup on %s (%v): %s", m.Name, err, v.text)
	}
	report := said.Resources[0]
	v.newest = m.TrueTime(time.Unix(report.Backup.Newest, 0))
	v.isGood = slices.ContainsFunc(report.Checks, func(c health.Check) bool { return c.Name == "backup" && c.Result == health.Passed })
	if !v.isGood {
		w.counts["warnings"]++
		return v
	}
	if err := w.checkRestore(w.load.answeredBy(v.newest)); err != nil {
		w.t.Fatalf("health calls the backup good on %s, but %v\n%s", m.Name, err, v.text)
	}
	w.counts["restores"]++
	return v
}

// checkRestore demands that the newest backup shows the volume as it was after some step, and no earlier one than least.
func (w *storm) checkRestore(least int64) error {
	const path = "/var/tmp/judged.img"
	if text, code := w.far.TrySh("rm -f " + path + "; urbdadm restore /srv/backup " + path); code != 0 {
		return fmt.Errorf("the restore fails: %s", text)
	}
	image, err := os.ReadFile(w.far.Path(path))
	if err != nil {
		return err
	}
	last := lastStepIn(image)
	if last < least {
		return fmt.Errorf("its newest state has step %d, and step %d is older than the state is said to be", last, least)
	}
	for step := last - cells + 1; step <= last; step++ {
		if !bytes.Equal(image[destinationOf(step):][:cellSize], dataOf(step)) {
			return fmt.Errorf("its newest state has step %d, and lacks step %d", last, step)
		}
	}
	return nil
}
