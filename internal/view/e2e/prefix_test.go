package e2e

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/view"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// world is a cluster under the numbered load, in which things go wrong while views are read and backups are made.
type world struct {
	*native.Cluster
	t       *testing.T
	dice    *rand.Rand
	load    numbered
	primary int
	sizeMB  int
	counts  map[string]int

	folder, scratch string
	states          map[int]prefix // The steps that each state of the folder has shown, by its number.
}

// TestEveryImageIsAPrefix meets each trouble once.
func TestEveryImageIsAPrefix(t *testing.T) {
	seed := lab.Seed()
	t.Logf("again: URBD_SEED=%d", seed)
	w := &world{t: t, dice: rand.New(rand.NewPCG(seed, 0)), sizeMB: 16, counts: map[string]int{},
		Cluster: native.New(t, native.Options{Nodes: threeNodes, Volumes: volumes, DiskMB: 16, More: majority})}
	w.Nodes[0].Run("urbdadm", "primary", r0)
	w.load.aimAt(w.Cluster, 0)
	w.prepareBackups()
	w.load.start()
	defer w.load.stop()
	for _, trouble := range w.troubles() {
		w.round(trouble)
	}
	t.Logf("%v; steps of the lanes: %v", w.counts, w.load.progress())
}

const exitBusy = 3

// trouble is something that happens while the node victim has a view open and makes a backup.
type trouble struct {
	name       string
	isHarmless bool
	happen     func(victim int)
}

func (w *world) troubles() []trouble {
	return []trouble{
		{"nothing", true, func(int) {}},
		{"the daemon is killed", false, w.crash},
		{"the Primary is killed", false, func(int) { w.failOver() }},
		{"the role moves", true, func(int) { w.switchOver() }},
		{"the daemon is upgraded", false, func(i int) { w.Nodes[i].Upgrade() }},
		{"the Primary is upgraded", false, func(int) { w.Nodes[w.primary].Upgrade() }},
		{"the volumes are resized", false, func(int) { w.resize() }},
	}
}

func (w *world) crash(i int) {
	w.Nodes[i].Kill()
	w.Nodes[i].Boot()
}

func (w *world) promote(i int) {
	lab.Eventually(w.t, timeout, "a promotion", func() error { _, err := w.Nodes[i].Try("urbdadm", "primary", r0); return err })
	w.primary = i
	w.load.aimAt(w.Cluster, i)
}

// failOver has the old Primary come back as after a reboot.
func (w *world) failOver() {
	old := w.Nodes[w.primary]
	old.Kill()
	old.Shell("rm -rf /run/urbd/res /run/urbd/notes /run/urbd/nbd")
	w.promote((w.primary + 1 + w.dice.IntN(2)) % 3)
	old.Boot()
	old.Run("urbdadm", "up", r0)
}

func (w *world) demote() {
	w.load.stop()
	lab.Eventually(w.t, timeout, "a demotion", func() error { _, err := w.Nodes[w.primary].Try("urbdadm", "secondary", r0); return err })
}

func (w *world) switchOver() {
	w.demote()
	w.promote((w.primary + 1 + w.dice.IntN(2)) % 3)
	w.load.start()
}

// resize shrinks the volumes or grows them again. The load stays below the smaller size.
func (w *world) resize() {
	w.demote()
	w.sizeMB = map[int]int{16: 10, 10: 14, 14: 10}[w.sizeMB]
	for v := range volumes {
		lab.Eventually(w.t, timeout, "a resize", func() error {
			_, err := w.Nodes[w.primary].Try("urbdsetup", "resize", strconv.Itoa(native.Minor(w.primary, v)), fmt.Sprintf("--size=%dM", w.sizeMB))
			return err
		})
	}
	w.InSync()
	w.promote(w.primary)
	w.load.start()
}

func (w *world) round(tr trouble) {
	t, victim := w.t, w.dice.IntN(3)
	t.Logf("%s: %s; the view is on %s", time.Now().Format(time.TimeOnly), tr.name, w.Nodes[victim].Name)
	w.awaitSteps(200)
	before := w.load.progress()
	v, err := tryView(t, w.Nodes[victim], view.Options{})
	check(t, err)
	defer v.Close()
	after := w.load.progress()
	judged := make(chan error, 1)
	stop := make(chan struct{})
	go func() { judged <- evaluateView(v, before, after, stop) }()
	backedUp := make(chan struct{})
	kills := []time.Duration{time.Duration(w.dice.IntN(150)) * time.Millisecond, time.Duration(w.dice.IntN(150)) * time.Millisecond}
	go func() {
		defer close(backedUp)
		w.backUp(w.Nodes[victim], kills, stop)
	}()
	w.awaitSteps(20 + w.dice.Int64N(200))
	tr.happen(victim)
	w.awaitSteps(50)
	close(stop)
	<-backedUp
	switch err := <-judged; {
	case err == nil:
		w.counts["views that lasted"]++
	case errors.Is(err, view.ErrBroken) && !tr.isHarmless:
		w.counts["views that failed"]++
	default:
		t.Fatalf("a view on %s while %s: %v", w.Nodes[victim].Name, tr.name, err)
	}
	w.InSync()

	// Now that all is well, a backup has to succeed.
	before = w.load.progress()
	lab.Eventually(t, timeout, "a backup", func() error {
		out, err := w.Nodes[victim].Exec(timeout, "", "bash", "-c", w.backupCommand())
		if out.Status == exitBusy { // The receiver of a killed sender may still have the folder.
			return errors.New(out.Stderr)
		}
		if err != nil || out.Status != 0 {
			t.Fatalf("a backup from %s after %s: %v: %s", w.Nodes[victim].Name, tr.name, err, out.Stderr)
		}
		return nil
	})
	newest, err := w.evaluateBackups()
	check(t, err)
	check(t, newest.checkMadeBetween(before, w.load.progress()))
}

// awaitSteps waits until each lane has made some more steps.
func (w *world) awaitSteps(n int64) {
	from := w.load.progress()
	lab.Eventually(w.t, timeout, "the load goes on", func() error {
		for lane, now := range w.load.progress() {
			if now < from[lane]+n {
				return fmt.Errorf("lane %d is at step %d", lane, now)
			}
		}
		return nil
	})
}

// evaluateView reads a view again and again, and once more after stop is closed. It has to show the same steps each time:
// those that were answered before it was opened, and none that was begun afterwards.
func evaluateView(v view.View, before, after [lanes]int64, stop <-chan struct{}) error {
	image := [volumes][]byte{view.Buffer(loadedSize), view.Buffer(loadedSize)}
	var first prefix
	for isLast := false; !isLast; {
		select {
		case <-stop:
			isLast = true
		case <-time.After(20 * time.Millisecond): // It leaves the CPU to the daemons.
		}
		for i, volume := range v.Volumes() {
			if _, err := volume.ReadAt(image[i], 0); err != nil {
				return err
			}
		}
		shown, err := prefixOf(image)
		if err == nil {
			err = shown.checkMadeBetween(before, after)
		}
		if err != nil {
			return err
		}
		if first != (prefix{}) && shown != first {
			return fmt.Errorf("it showed the steps %v, and then %v", first, shown)
		}
		first = shown
	}
	return nil
}
