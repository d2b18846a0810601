package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/service/servicefile"
	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/lab/servicelab"
	"github.com/urbd/urbd/scripts/test/native"
)

// This file takes one resource with every feature through its whole life. A feature that stores something adds a row to features.

// A feature is switched on once. Before each rename the rows run in their order, and after it in the opposite one.
// Any function may be nil. In each script NAME stands for the resource's present name.
type feature struct {
	name   string
	on     func(*life) // alpha is Primary before and after each of the three.
	before func(*life)
	after  func(*life) // It fails unless the feature goes on as before.
	blocks string      // A rename is refused with these words until before has run.
}

const backups = "delta:/srv/backups"

var features = []feature{
	{name: "split brain", on: (*life).repairSplitBrain, after: func(l *life) {
		l.says(l.alpha, "urbdadm split-brain-image /var/lib/urbd/split-brain/NAME-0-*.blocks /mnt/NAME.img", "of NAME as alpha had it")
	}},
	{name: "witness and votes", on: func(l *life) {
		_, l.token = startWitness(l.far, "witness")
		l.sh(l.alpha, "urbdadm apply NAME --yes --witness far --token "+l.token)
		l.await(l.alpha, "urbdadm may-stop")
	}, after: func(l *life) { l.await(l.beta, "urbdadm may-stop") }},
	{name: "messages", on: func(l *life) { l.sh(l.alpha, "urbdadm notify --program /etc/bin/page") }, after: func(l *life) {
		l.says(l.alpha, "urbdadm notify test", "alpha has sent a test", "beta has sent a test")
		l.sh(l.beta, "grep -q 'urbd on beta: test' /srv/pages; rm /srv/pages")
	}},
	{name: "scrub", on: func(l *life) {
		l.corrupt(l.beta, 8192)
		l.sh(l.alpha, "urbdadm scrub NAME --repair --keep alpha --yes || true")
		l.sh(l.alpha, "grep -rqF "+mark+" /var/lib/urbd/scrub/NAME")
	}, before: func(l *life) {
		l.saved = l.sh(l.alpha, "urbdadm scrub NAME --list-saved | sed s/NAME//g")
	}, after: func(l *life) {
		l.says(l.alpha, "urbdadm scrub NAME --list-saved | sed s/NAME//g", l.saved)
		l.sh(l.beta, "grep -q finished /var/lib/urbd/scrub/NAME/record.json")
	}},
	{name: "verify that is cut short", before: func(l *life) {
		l.sh(l.alpha, `urbdsetup peer-device-options NAME 1 0 --c-plan-ahead=0 --resync-rate=250k; urbdadm verify NAME:beta`)
		l.sh(l.beta, "urbdadm disconnect NAME:alpha; urbdadm connect NAME:alpha")
		l.await(l.alpha, "urbdadm adjust NAME; urbdadm dstate NAME | grep UpToDate/UpToDate; test -s /var/lib/urbd/verifies/NAME.json")
	}, after: func(l *life) { l.await(l.alpha, "urbdadm health NAME --json | grep verify-cut-short") }},
	{name: "service", blocks: "urbdadm service NAME remove", on: (*life).startService, after: (*life).startService,
		before: func(l *life) { l.sh(l.alpha, "urbdadm service NAME remove --yes; urbdadm primary NAME") }},
	{name: "repeated backup", blocks: "--every off", on: (*life).repeatBackup, after: (*life).repeatBackup,
		before: func(l *life) { l.sh(l.alpha, "urbdadm backup NAME --every off --yes; urbdadm backup NAME "+backups) }},
	{name: "unfinished restore", before: func(l *life) {
		l.fails(l.alpha, "strace -f -o /dev/null -e trace=writev -e inject=writev:signal=KILL:when=2 urbdadm restore "+backups+" NAME --yes")
		l.fails(l.alpha, "urbdadm health NAME", "has not ended")
	}, after: func(l *life) {
		for _, m := range l.servers {
			l.fails(m, "urbdadm health NAME", "has not ended")
		}
		l.fails(l.alpha, "urbdadm backup NAME /mnt/half --yes", "has only a part")
		if said := l.sh(l.alpha, "urbdadm restore "+backups+" NAME --yes 2>&1"); strings.Contains(said, "Kernel DRBD") {
			l.t.Errorf("the witness is taken for a kernel:\n%s", said)
		}
	}},
}

// mark is in every sector that is written to the volume.
const mark = "bytes-of-the-volume"

func marked(seed byte, size int) []byte {
	data := noise(seed, size)
	for at := 0; at < size; at += 512 {
		copy(data[at:], mark)
	}
	return data
}

type life struct {
	t                  *testing.T
	name               string
	alpha, beta, delta *servicelab.Machine // delta has the backups, and later takes beta's place.
	far                *lab.Node           // It has the witness.
	servers            servicelab.Machines
	token, saved       string
}

func (l *life) named(text string) string { return strings.ReplaceAll(text, "NAME", l.name) }

func (l *life) sh(m *servicelab.Machine, script string) string {
	l.t.Helper()
	return m.Sh(l.named(script))
}

func (l *life) says(m *servicelab.Machine, script string, words ...string) {
	l.t.Helper()
	text := l.sh(m, script)
	for _, w := range words {
		expectText(l.t, text, l.named(w))
	}
}

func (l *life) fails(m *servicelab.Machine, script string, words ...string) {
	l.t.Helper()
	text, status := m.TrySh(l.named(script))
	if status == 0 {
		l.t.Fatalf("%s# %s has succeeded:\n%s", m.Name, l.named(script), text)
	}
	for _, w := range words {
		expectText(l.t, strings.Join(strings.Fields(text), " "), l.named(w))
	}
}

func (l *life) await(m *servicelab.Machine, script string) {
	l.t.Helper()
	lab.Eventually(l.t, time.Minute, m.Name+"# "+l.named(script), func() error {
		if text, status := m.TrySh(l.named(script)); status != 0 {
			return errors.New(text)
		}
		return nil
	})
}

func (l *life) must(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

func (l *life) write(m *servicelab.Machine, data []byte) {
	client, err := native.Dial(m.Path("/run/urbd/nbd/1.sock"))
	l.must(err)
	defer client.Close()
	for at := 0; at < len(data); at += mib {
		l.must(client.Do(native.Write, native.FUA, int64(at), data[at:min(at+mib, len(data))]))
	}
}

func (l *life) corrupt(m *servicelab.Machine, at int64) {
	f, err := os.OpenFile(m.Disk(0).Path, os.O_WRONLY|os.O_SYNC, 0)
	l.must(err)
	defer f.Close()
	_, err = f.WriteAt(marked(9, 4096), at)
	l.must(err)
}

func (l *life) repairSplitBrain() {
	l.sh(l.alpha, "urbdadm disconnect NAME")
	l.write(l.alpha, marked(2, 64<<10))
	l.await(l.beta, "urbdadm disconnect NAME; urbdadm primary --force NAME")
	l.write(l.beta, marked(3, 64<<10))
	l.await(l.beta, "urbdadm secondary NAME; urbdadm connect NAME")
	l.await(l.alpha, "urbdadm secondary NAME; urbdadm connect NAME")
	l.await(l.alpha, "urbdadm split-brain NAME | grep 'NAME: split brain.' || { ssh beta urbdadm connect NAME; false; }")
	l.sh(l.alpha, "urbdadm split-brain NAME --keep beta; urbdadm wait-sync NAME; urbdadm primary NAME")
}

func (l *life) repeatBackup() { l.sh(l.alpha, "urbdadm backup NAME "+backups+" --every 1h --yes") }

func (l *life) startService() {
	l.sh(l.alpha, "urbdadm service NAME --unit app.service --yes")
	l.alpha.AwaitPhase(l.name, servicefile.Running)
}

// rename first lets refusal try it while features block it, and then has do rename the resource on each server.
func (l *life) rename(to string, refusal func(words []string), do func(m *servicelab.Machine, to string)) {
	l.t.Helper()
	var words []string
	for _, f := range features {
		if f.blocks != "" {
			words = append(words, f.blocks)
		}
	}
	refusal(words)
	l.each("before the rename to "+to, slices.All(features), func(f feature) func(*life) { return f.before })
	l.expectOnlyRows()
	from := l.name
	for _, m := range l.servers {
		do(m, to)
		l.says(m, "urbdadm health || true", "urbd@NAME.service")
		l.sh(m, "systemctl disable urbd@NAME; systemctl enable urbd@"+to)
		if left := l.roots(m).Find(from, func(r *statefile.Row) bool { return r.Root != statefile.Run }); len(left) > 0 {
			l.t.Fatalf("%s still has %+v", m.Name, left)
		}
	}
	l.name = to
	l.await(l.alpha, "urbdadm adjust NAME; urbdadm primary NAME; urbdadm dstate NAME | grep UpToDate/UpToDate")
	l.each("after the rename to "+to, slices.Backward(features), func(f feature) func(*life) { return f.after })
}

func (l *life) each(when string, all func(func(int, feature) bool), step func(feature) func(*life)) {
	for _, f := range all {
		if do := step(f); do != nil {
			begun := time.Now()
			do(l)
			l.t.Logf("%s, %s: %.1f s", f.name, when, time.Since(begun).Seconds())
		}
	}
}

func (l *life) editName(m *servicelab.Machine, from, to string) {
	m.Sh(fmt.Sprintf(`sed -i -E 's/^resource "?%s"? /resource %s /' /etc/urbd.d/demo.res`, from, to))
}

func (l *life) roots(m *servicelab.Machine) (roots statefile.Roots) {
	for i, root := range statefile.Usual() {
		roots[i] = m.Path(root)
	}
	return roots
}

// expectOnlyRows demands that the table knows each file in urbd's folders.
func (l *life) expectOnlyRows() {
	l.t.Helper()
	for _, m := range l.servers {
		roots := l.roots(m)
		lab.Eventually(l.t, 10*time.Second, "a row for each file of "+m.Name, func() (unknown error) { // A draft goes in a moment.
			known := roots.Find("", func(*statefile.Row) bool { return true })
			for _, root := range []string{roots[statefile.VarLib], roots[statefile.Run], roots[statefile.Etc]} {
				unknown = errors.Join(unknown, filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
					isIn := func(f statefile.File) bool { return strings.HasPrefix(path+"/", f.Path+"/") }
					if err == nil && !e.IsDir() && !slices.ContainsFunc(known, isIn) {
						return fmt.Errorf("%s is not in internal/statefile/table.go", path)
					}
					return err
				}))
			}
			return unknown
		})
	}
}

// TestEveryFeatureThroughAWholeLife takes a pair with a witness through both kinds of rename, a replaced node and "destroy
// --wipe". It then searches all folders and disks for the volume's bytes. A new feature joins it with one row.
func TestEveryFeatureThroughAWholeLife(t *testing.T) {
	native.NeedCell(t)
	machines := lab.New(t, lab.Options{Nodes: []string{"alpha", "beta", "delta", "far"}, DiskMB: 16})
	all := servicelab.Install(t, machines, "../../..")[:3]
	all.Each(func(m *servicelab.Machine) {
		m.PutUnit("app.service", "[Service]\nExecStart=/bin/sleep infinity\n")
		m.Put("/etc/bin/page", "#!/bin/sh\ncat >>/srv/pages\n")
		m.Run("chmod", "+x", "/etc/bin/page")
		m.Boot()
	})
	l := &life{t: t, name: "demo", alpha: all[0], beta: all[1], delta: all[2], far: machines.Node("far"), servers: all[:2]}
	l.sh(l.alpha, "urbdadm init NAME alpha:/dev/sdb beta:/dev/sdb --yes; urbdadm wait-sync NAME")
	l.write(l.alpha, marked(1, 8*mib))
	l.each("switched on", slices.All(features), func(f feature) func(*life) { return f.on })
	l.expectOnlyRows()

	l.rename("live", func(words []string) {
		l.fails(l.alpha, "urbdsetup rename-resource NAME live", append(words, "it keeps its name")...)
	}, func(m *servicelab.Machine, to string) {
		l.says(m, "urbdsetup rename-resource NAME "+to, "systemctl enable urbd@"+to)
		l.editName(m, l.name, to)
	})

	// No peer is up when the first server gets its new name, so none can tell it what it has known.
	l.rename("edited", func(words []string) {
		l.sh(l.beta, "urbdadm down NAME")
		l.editName(l.beta, l.name, "edited")
		l.fails(l.beta, "urbdadm up edited", append(words, "has to come up under its old name first")...)
		l.editName(l.beta, "edited", l.name)
		l.sh(l.beta, "urbdsetup down edited; urbdadm up NAME; urbdadm wait-sync NAME")
	}, func(m *servicelab.Machine, to string) {
		if m == l.alpha {
			l.await(l.alpha, "urbdadm down NAME; ssh beta urbdadm down NAME")
		}
		votes := l.sh(m, "stat -c %i /var/lib/urbd/votes/NAME")
		l.editName(m, l.name, to)
		l.says(m, "urbdadm up "+to+"; stat -c %i /var/lib/urbd/votes/"+to, votes)
		l.fails(m, "urbdadm health "+to, "has not ended")
	})

	t.Log("beta is lost, and delta takes its place. When beta is back, it has to be wiped by itself.")
	l.beta.CutPower()
	l.await(l.alpha, "! urbdadm cstate NAME:beta | grep Connected")
	l.sh(l.alpha, "urbdadm apply NAME --yes alpha:/dev/sdb delta:/dev/sdb --witness far --token "+l.token)
	l.servers = servicelab.Machines{l.alpha, l.delta}
	l.delta.AwaitPhase(l.name, servicefile.Standby)
	l.says(l.delta, "urbdadm notify test", "delta has sent a test")
	l.expectOnlyRows()
	l.beta.Boot()
	l.says(l.beta, "urbdadm destroy NAME --wipe --yes", "beta is no longer a node", "sends no more messages")
	l.says(l.alpha, "urbdadm service NAME remove --yes; urbdadm destroy NAME --wipe --yes",
		"Overwrite and remove the saved blocks in /mnt/live.img", "Keep the backups in "+backups)
	for _, m := range l.servers { // They have left no cluster, so a new resource would have its messages.
		l.says(m, "urbdadm notify off", "So far it has sent messages")
	}

	l.says(l.alpha, "urbdadm backup --list "+backups, "edited")
	for _, m := range all {
		if left := l.roots(m).Find("", func(r *statefile.Row) bool {
			return r.AtEnd != statefile.ByOwner && r.Root != statefile.Run || r.Steps != ""
		}); len(left) > 0 {
			t.Errorf("%s still has %+v", m.Name, left)
		}
		if found, _ := m.TrySh("grep -rlsF -D skip --exclude-dir=backups --exclude-dir=journal " + mark + " /var/lib/urbd /var/log /run /etc /srv /mnt /dev/shm"); found != "" {
			t.Errorf("%s has blocks of the volume in:\n%s", m.Name, found)
		}
		if bytes.Contains(stored(t, m.Disk(0), 16*mib), []byte(mark)) {
			t.Errorf("the disk of %s has blocks of the volume", m.Name)
		}
	}
}
