package e2e

import (
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/lab/servicelab"
	"github.com/urbd/urbd/scripts/test/native"
)

// This file has the storm of snapshots and rollbacks, and its checker. undotroubles_test.go has what happens in it.

var destinationKind = flag.String("place", "restic", "where TestUndoStorm keeps its states: restic or folder")

// undoStorm is a site with a repeated backup, whose load knows all that the volume has ever had.
type undoStorm struct {
	site
	t       *testing.T
	dice    *rand.Rand
	load    *ledger
	primary *servicelab.Machine
	diskMB  int

	destination string // These words name the destination on far, with its keys.
	restic      string // This command runs restic on the repository. It is empty for a folder.

	snapshots map[string][]byte   // These have to be listed, and to have these data.
	judged    map[string]imageSum // The key is from keyOf.
	names     int                 // So many names have been given out.
	counts    map[string]int
}

// TestUndoStorm is "make long JOB=undo-storm".
//
// The load knows each content that the volume has had. After each round every new backup is restored, and has to equal one
// of those that is no older than its date. All backups are restored again after a pruning and at the end. No snapshot may
// vanish or change, and each rollback has to leave the volume as its snapshot, and a snapshot that undoes it. After each
// kill the storm removes restic's locks, in place of waiting for 30 minutes.
func TestUndoStorm(t *testing.T) {
	seconds, _ := strconv.Atoi(os.Getenv("URBD_STORM"))
	if seconds == 0 {
		t.Skip("run: make long JOB=undo-storm")
	}
	w := newUndoStorm(t)
	defer w.load.stop()
	w.snapshot()
	troubles := w.troubles()
	names := slices.Sorted(maps.Keys(troubles))
	for round, end := 0, time.Now().Add(time.Duration(seconds)*time.Second); time.Now().Before(end); round++ {
		if round%len(names) == 0 {
			w.dice.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
		}
		name := names[round%len(names)]
		t.Logf("%s: %s", time.Now().Format(time.TimeOnly), name)
		troubles[name]()
		w.evaluate(false)
		w.deleteSomeSnapshots()
		w.counts[name]++
	}
	w.pause()
	w.primary.Sh("urbdadm backup demo --every off")
	w.evaluate(true)
	if w.restic != "" {
		lab.Eventually(t, timeout, "the end of all locks", func() error {
			if locks := w.far.Sh(w.restic + " list locks --no-lock --quiet"); locks != "" {
				return errors.New(locks)
			}
			return nil
		})
		w.far.Sh(w.restic + " check --read-data")
	}
	t.Log(w.counts)
	if w.counts[killedInWrites] > 2 && w.counts[begunToWrite] == 0 {
		t.Error("no rollback was interrupted while it wrote")
	}
}

func newUndoStorm(t *testing.T) *undoStorm {
	const diskMB = 16
	seed := lab.Seed()
	t.Logf("again: URBD_SEED=%d", seed)
	w := &undoStorm{site: newSite(t, lab.Options{DiskMB: diskMB}), t: t, dice: rand.New(rand.NewPCG(seed, 0)), diskMB: diskMB,
		load: &ledger{dice: rand.New(rand.NewPCG(seed, 1))}, snapshots: map[string][]byte{}, judged: map[string]imageSum{}, counts: map[string]int{}}
	onNodes := "far:/srv/backup"
	w.destination = "/srv/backup"
	switch *destinationKind {
	case "folder":
	case "restic":
		repository := t.TempDir() // All machines see it.
		w.check(os.CopyFS(repository, os.DirFS("../../restic/e2e/testdata/empty")))
		w.far.Sh("cd " + repository + "; mkdir data index locks snapshots")
		for _, m := range append(slices.Clone(w.cluster), w.far) {
			m.Put("/etc/password", "open-sesame\n")
			m.Put("/etc/keys", "RESTIC_CACHE_DIR=/srv/cache\n")
		}
		w.destination, w.restic = "restic:"+repository+" --password-file /etc/password --env-file /etc/keys", "restic --no-cache -p /etc/password -r "+repository
		onNodes = w.destination
	default:
		t.Fatalf("-place is %q, and not restic or folder", *destinationKind)
	}
	w.promote(w.alpha)
	fill(w.alpha, "3M")
	w.load.become(w.volume())
	w.alpha.Sh("urbdadm backup demo " + onNodes + " --every 30s --keep-last 3")
	w.load.start()
	return w
}

func (w *undoStorm) check(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// insist repeats a command that may be refused for a while.
func (w *undoStorm) insist(m *servicelab.Machine, script string) (text string) {
	w.t.Helper()
	lab.Eventually(w.t, timeout, m.Name+": "+script, func() error {
		var code int
		if text, code = m.TrySh(script); code != 0 {
			return errors.New(text)
		}
		return nil
	})
	return text
}

func (w *undoStorm) promote(m *servicelab.Machine) {
	w.insist(m, "urbdadm primary demo")
	w.primary = m
	w.load.socket.Store(new(m.Path("/run/urbd/nbd/1.sock")))
}

func (w *undoStorm) dial() *native.Client {
	w.t.Helper()
	client, err := native.Dial(*w.load.socket.Load())
	w.check(err)
	return client
}

func (w *undoStorm) volume() []byte {
	w.t.Helper()
	const longest = 1 << 20
	client := w.dial()
	defer client.Close()
	image := make([]byte, client.Size)
	for at := 0; at < len(image); at += longest {
		w.check(client.Do(native.Read, 0, int64(at), image[at:min(at+longest, len(image))]))
	}
	return image
}

// pause stops the load, and returns the volume, which has to be as the load has left it.
func (w *undoStorm) pause() []byte {
	w.t.Helper()
	w.load.stop()
	if w.load.pending != nil {
		client := w.dial()
		w.check(w.load.write(client))
		client.Close()
	}
	image := w.volume()
	if !bytes.Equal(image, w.load.image) {
		w.t.Fatal("the volume does not have what was written")
	}
	return image
}

type listedState struct {
	Name, Node, Damage string
	Time               time.Time
	Snapshots          []string
}

func (w *undoStorm) states() (states []listedState) {
	w.t.Helper()
	w.check(json.Unmarshal([]byte(w.far.Sh("urbdadm backup --list --json "+w.destination)), &states))
	return states
}

// keyOf tells apart the backups of two senders, which may have one name.
func keyOf(s listedState) string { return fmt.Sprint(s.Name, " of ", s.Time.UnixNano()) }

// evaluate restores each listed backup that it has not seen yet, or all of them. It returns the snapshots that are new.
func (w *undoStorm) evaluate(isAgain bool) (taken map[string]listedState) {
	w.t.Helper()
	taken = map[string]listedState{}
	missing := maps.Clone(w.snapshots)
	for _, s := range w.states() {
		if s.Damage != "" {
			w.t.Fatalf("the state %s is called damaged: %s", s.Name, s.Damage)
		}
		word, isNew := s.Name, false
		for _, name := range s.Snapshots {
			delete(missing, name)
			word, isNew = name, w.snapshots[name] == nil
		}
		earlier, isJudged := w.judged[keyOf(s)]
		if isJudged && !isAgain && !isNew {
			continue
		}
		image := w.restore(s, word)
		if image == nil {
			continue
		}
		sum := sumOf(image)
		if err := w.load.check(sum, s.Time); err != nil {
			w.t.Fatalf("the state %s from %s (%s) is wrong: %v", s.Name, s.Node, word, err)
		}
		if isJudged && len(s.Snapshots) > 0 && sum != earlier {
			w.t.Fatalf("the snapshot %s has changed", word)
		}
		w.judged[keyOf(s)] = sum
		if isNew {
			w.snapshots[word], taken[word] = image, s
		}
		w.counts["restores"]++
	}
	if len(missing) > 0 {
		w.t.Fatalf("the snapshots %q are lost", slices.Sorted(maps.Keys(missing)))
	}
	for _, m := range append(slices.Clone(w.cluster), w.far) {
		w.insist(m, "! grep urbd-restic /proc/mounts")
	}
	return taken
}

// restore returns nil if the retention policy has removed the backup meanwhile.
func (w *undoStorm) restore(s listedState, word string) []byte {
	w.t.Helper()
	w.names++
	path := fmt.Sprintf("/var/tmp/judged-%d.img", w.names)
	if text, code := w.far.TrySh("urbdadm restore " + w.destination + " " + path + " --state " + word); code != 0 {
		isListed := slices.ContainsFunc(w.states(), func(listed listedState) bool { return keyOf(listed) == keyOf(s) })
		if isListed || len(s.Snapshots) > 0 || strings.Contains(text, "damaged") {
			w.t.Fatalf("the state %s cannot be restored: %s", word, text)
		}
		w.counts["states that the rule has removed before their restore"]++
		return nil
	}
	image, err := os.ReadFile(w.far.Path(path))
	w.check(errors.Join(err, os.Remove(w.far.Path(path))))
	return image
}
