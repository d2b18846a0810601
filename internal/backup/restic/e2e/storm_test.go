package e2e

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
)

// This file has the storm on a repository. Each round stores a backup, makes one trouble, and stores another backup. A new machine
// then restores every backup that urbd calls good.

type storm struct {
	*site
	dice     *rand.Rand
	contents map[string][sha256.Size]byte // The digest of the volume for the name of each backup that was ever listed.
	rounds   int
	restores int
}

// A listed backup is an entry of "urbdadm backup --list --json".
type listed struct {
	Name      string
	Whole     time.Time `json:"seen-whole"`
	Damage    string
	Snapshots []string
}

func (l listed) isGood() bool { return !l.Whole.IsZero() && l.Damage == "" }

// An effect says what a trouble may cost.
type effect int

const (
	costsNothing  effect = iota // All commands succeed, and all backups stay good.
	costsARepair                // After --repair all backups are good.
	costsOneState               // All backups but one can be restored, also before a repair.
	costsAnything               // Only urbd's word has to be true.
)

// A trouble's begin may return a function that puts back a good copy of what it has damaged.
type trouble struct {
	name   string
	effect effect
	begin  func() (putBack func())
}

// TestRepositoryStorm runs for URBD_STORM seconds, with the troubles whose names match URBD_STORM_ONLY.
func TestRepositoryStorm(t *testing.T) {
	seconds, _ := strconv.Atoi(os.Getenv("URBD_STORM"))
	if seconds == 0 {
		t.Skip("run: make long JOB=restic-storm")
	}
	seed := lab.Seed()
	w := &storm{site: newSite(t), dice: rand.New(rand.NewPCG(seed, 0)), contents: map[string][sha256.Size]byte{}}
	t.Logf("again: URBD_SEED=%d, with %s", seed, w.sh("restic version"))
	only := regexp.MustCompile(os.Getenv("URBD_STORM_ONLY"))
	troubles := slices.DeleteFunc(w.troubles(), func(tr trouble) bool { return !only.MatchString(tr.name) })
	if len(troubles) == 0 {
		t.Fatalf("no trouble has %q in its name", only)
	}
	w.write(0, noise(0, 6*mib))
	w.store("snapshot r0 first --to $PLACE $KEYS", true)
	w.store("backup r0 --keep-last 2", true)
	for end := time.Now().Add(time.Duration(seconds) * time.Second); time.Now().Before(end); w.rounds++ {
		if w.rounds%len(troubles) == 0 {
			w.dice.Shuffle(len(troubles), func(i, j int) { troubles[i], troubles[j] = troubles[j], troubles[i] })
		}
		w.round(troubles[w.rounds%len(troubles)])
	}
	t.Logf("%d rounds of %d troubles, %d restores", w.rounds, len(troubles), w.restores)
}

func (w *storm) troubles() []trouble {
	damage := func(name string, e effect, files func() []string) trouble {
		return trouble{name, e, func() func() {
			all := files()
			return w.damage(all[w.dice.IntN(len(all))])
		}}
	}
	in := func(dir string) func() []string { return func() []string { return w.files(dir) } }
	user := func(command string) trouble {
		return trouble{"user: restic " + command, costsNothing, func() func() { w.sh("restic " + command); return nil }}
	}
	all := []trouble{
		damage("store: config", costsAnything, in("repo/config")),
		damage("store: key", costsAnything, in("repo/keys")),
		damage("store: index", costsARepair, in("repo/index")),
		damage("store: snapshot", costsOneState, in("repo/snapshots")),
		damage("store: pack of trees", costsAnything, func() []string { return w.packs(true) }),
		damage("store: pack of data", costsAnything, func() []string { return w.packs(false) }),
		{"store: corrupt lock", costsAnything, w.corruptLock},
		{"store: lock of a killed restic", costsNothing, func() func() {
			w.sh(`rm -f input; mkfifo input; restic backup --stdin <>input & until ls repo/locks | grep -qE '^[0-9a-f]{64}$'; do sleep 0.05; done
				kill -KILL $!; wait $! || :`)
			return nil
		}},
		user("forget --keep-daily 7"),
		user("forget --keep-last 1 --prune"),
		user("prune --max-unused 0"),
		{"user: restic forget ID", costsOneState, func() func() {
			files := w.files("repo/snapshots")
			w.sh("restic forget --prune " + filepath.Base(files[w.dice.IntN(len(files))]))
			return nil
		}},
	}
	for _, kind := range []string{"index", "snapshots", "data", "version"} {
		all = append(all, trouble{"cache: " + kind, costsNothing, func() func() {
			for _, path := range w.files("cache/*/" + kind) {
				w.damage(path)
			}
			return nil
		}})
	}
	return all
}

// files returns the files at or below a pattern, the oldest first. Their names are random, and would not let a seed choose the same one.
func (w *storm) files(pattern string) (files []string) {
	tops, err := filepath.Glob(w.dir + "/" + pattern)
	check(w, err)
	changed := map[string]time.Time{}
	for _, top := range tops {
		check(w, filepath.Walk(top, func(path string, info fs.FileInfo, err error) error {
			if err == nil && !info.IsDir() {
				files, changed[path] = append(files, path), info.ModTime()
			}
			return err
		}))
	}
	if len(files) == 0 {
		w.Fatalf("there is no file in %s", pattern)
	}
	slices.SortStableFunc(files, func(a, b string) int { return changed[a].Compare(changed[b]) })
	return files
}

// packs tells the two kinds apart by the cache, which has only packs of trees.
func (w *storm) packs(hasTrees bool) []string {
	cached := strings.Join(w.files("cache/*/data"), " ")
	return slices.DeleteFunc(w.files("repo/data"), func(path string) bool { return strings.Contains(cached, filepath.Base(path)) != hasTrees })
}

func (w *storm) damage(path string) (putBack func()) {
	good, err := os.ReadFile(path)
	check(w, err)
	check(w, os.Remove(path))
	bad, how := bytes.Clone(good), []string{"a bit flips in", "a bit flips in", "the end is cut off", "nothing is left in", "the store loses"}[w.dice.IntN(5)]
	switch at := int(w.dice.Float64() * float64(len(good))); how {
	case "a bit flips in":
		bad[at] ^= 1 << w.dice.IntN(8)
	case "the end is cut off":
		bad = bad[:at]
	default:
		bad = nil
	}
	if how != "the store loses" {
		check(w, os.WriteFile(path, bad, 0o600))
	}
	if name, isStored := strings.CutPrefix(path, w.dir+"/repo/"); isStored {
		w.Logf("%s %s, which had %d bytes", how, name, len(good))
	}
	return func() { check(w, os.WriteFile(path, good, 0o600)) }
}

func (w *storm) corruptLock() (putBack func()) {
	content := noise(byte(w.dice.Uint32()), w.dice.IntN(2)*150)
	w.put(fmt.Sprintf("repo/locks/%x", sha256.Sum256(content)), string(content))
	return func() { w.sh("restic unlock --remove-all") }
}

// try runs urbdadm, and reports whether it has succeeded.
func (w *storm) try(command string) (said string, ok bool) {
	w.Helper()
	began := time.Now()
	said = w.sh("urbdadm " + command + ` || { echo "exit code $?"; }`)
	if strings.Contains(said, "goroutine ") {
		w.Fatalf("%s has crashed: %s", command, said)
	}
	if ok = !regexp.MustCompile(`exit code \d+\n$`).MatchString(said); !ok {
		w.Logf("%s, after %v: %s", command, time.Since(began).Round(time.Second), said)
	}
	return said, ok
}

// list returns nothing if the repository cannot be opened. A backup that is new has to have the present content of the volume.
func (w *storm) list() (states []listed) {
	if _, ok := w.try("backup r0 --list --json >states"); !ok {
		return nil
	}
	check(w, json.Unmarshal([]byte(w.sh("cat states")), &states))
	for _, l := range states {
		if _, isKnown := w.contents[l.Name]; !isKnown {
			w.contents[l.Name] = sha256.Sum256(w.content())
		}
	}
	return states
}

// store changes the volume, and runs a command that stores it.
func (w *storm) store(command string, mustSucceed bool) []listed {
	w.Helper()
	w.write(int64(w.dice.IntN(18))*mib, noise(byte(w.dice.Uint32()), (1+w.dice.IntN(256))*block))
	before := len(w.contents)
	_, ok := w.try(command)
	states := w.list()
	if mustSucceed && !ok || ok && len(w.contents) == before {
		w.Fatalf("%s has stored no state", command)
	}
	return states
}

// restore has a machine restore a backup that has no cache and no files of urbd. It gets a copy of the repository, so that its
// findings do not reach the sender. Wrong data are fatal, whatever urbd has said of the backup.
func (w *storm) restore(l listed) (failure string) {
	w.restores++
	w.put("new/keys", "RESTIC_CACHE_DIR="+w.dir+"/new/cache\nRESTIC_PASSWORD_FILE=password\n")
	said := w.sh(`rm -rf new/cache new/repo new/image*; cp -al repo new/; unshare --mount sh -ec 'mount -t tmpfs new /var/lib/urbd
		urbdadm restore restic:new/repo ./new/image --env-file new/keys --state ` + l.Name + `' && echo restored || :`)
	if !strings.HasSuffix(said, "\nrestored\n") {
		return l.Name + ": " + said
	}
	image, err := os.ReadFile(w.dir + "/new/image")
	check(w, err)
	if sha256.Sum256(image) != w.contents[l.Name] {
		w.Fatalf("%s has been restored with other data", l.Name)
	}
	return ""
}

// evaluate restores the backups that are listed as good. With wantsAll no backup may be listed otherwise.
func (w *storm) evaluate(when string, wantsAll bool) []listed {
	w.Helper()
	states := w.list()
	for _, l := range states {
		if !l.isGood() && wantsAll {
			w.Fatalf("%s, %s is not good: %s", when, l.Name, l.Damage)
		} else if !l.isGood() {
			continue
		}
		if failure := w.restore(l); failure != "" {
			w.Fatalf("%s, a state is called good, and a new machine cannot restore it: %s", when, failure)
		}
	}
	return states
}

// missing returns the backups of before that are gone, and that the retention policy cannot have removed.
func missing(before, after []listed, onlySnapshots bool) []listed {
	return slices.DeleteFunc(slices.Clone(before), func(b listed) bool {
		return onlySnapshots && len(b.Snapshots) == 0 || slices.ContainsFunc(after, func(a listed) bool { return a.Name == b.Name })
	})
}

func (w *storm) round(tr trouble) {
	w.Logf("round %d, %s", w.rounds, tr.name)
	before := w.store(fmt.Sprint("snapshot r0 round-", w.rounds), true)
	// The user's restic fills the cache, whose good copies could hide the damage in the store.
	w.sh("mkdir -p new; rm -rf cache; restic check --quiet --with-cache")
	putBack := tr.begin()
	w.expectCost(tr.effect, before)
	states := w.store("backup r0", tr.effect == costsNothing)

	if len(states) > 0 {
		l := states[w.dice.IntN(len(states))]
		_, isGood := w.try("backup r0 --check --state " + l.Name)
		if !isGood && tr.effect == costsNothing {
			w.Fatalf("%s fails its check", l.Name)
		} else if isGood {
			if failure := w.restore(l); failure != "" {
				w.Fatalf("a state has passed its check, and a new machine cannot restore it: %s", failure)
			}
		}
	}
	if tr.effect != costsNothing {
		w.repair(tr.effect, putBack)
	} else if _, ok := w.try("backup r0 --prune"); !ok {
		w.Fatal("the repository cannot be pruned")
	}
	after := w.evaluate("at the end of the round", true)
	if gone := missing(before, after, true); len(after) == 0 || len(gone) > 1 || len(gone) > 0 && tr.effect != costsOneState {
		w.Fatalf("%d states are left, and these snapshots are gone: %v", len(after), gone)
	}
	held := slices.DeleteFunc(after, func(l listed) bool { return len(l.Snapshots) == 0 })
	for _, l := range held[:max(0, len(held)-1)] {
		w.sh("urbdadm snapshot r0 --delete " + l.Snapshots[0])
	}
}

// expectCost looks at the repository right after the trouble. health has to tell of a snapshot that is gone.
func (w *storm) expectCost(e effect, before []listed) {
	if e != costsNothing && e != costsOneState {
		return
	}
	var failures []string
	for _, l := range before {
		if failure := w.restore(l); failure != "" {
			failures = append(failures, failure)
		}
	}
	if len(failures) > 1 || len(failures) > 0 && e == costsNothing {
		w.Fatalf("the trouble has cost these states: %s", strings.Join(failures, "\n"))
	}
	for _, l := range missing(before, w.list(), true) {
		w.sh("urbdadm health r0 || :", l.Snapshots[0])
	}
}

// repair does what an administrator would. If --repair alone does not help, the damaged file is replaced by a good copy.
func (w *storm) repair(e effect, putBack func()) {
	if _, ok := w.try("backup r0 --repair"); ok {
		if slices.ContainsFunc(w.list(), func(l listed) bool { return !l.isGood() }) && e != costsOneState {
			w.Fatal("--repair has succeeded, and has left a damaged state")
		}
	} else if e == costsARepair {
		w.Fatal("--repair has not rebuilt the index")
	} else {
		w.evaluate("after a repair that has failed", false)
		if putBack != nil {
			putBack()
		}
		if _, ok := w.try("backup r0 --repair"); !ok {
			w.Fatal("--repair fails although the damage is gone")
		}
	}
}
