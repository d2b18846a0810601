package e2e

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/urbd/urbd/scripts/lab/servicelab"
)

// This file has what happens in the storm of snapshots and rollbacks.

const killedInWrites, begunToWrite = "a rollback is killed while it writes", "rollbacks that had begun to write"

func (w *undoStorm) troubles() map[string]func() {
	thenSnapshot := func(trouble func()) func() { return func() { trouble(); w.snapshot() } }
	return map[string]func(){
		"three senders at once":                 w.sendAtOnce,
		"a snapshot is killed":                  thenSnapshot(w.killSnapshot),
		"the Primary loses power":               thenSnapshot(w.failOver),
		"the Secondary loses its notes":         thenSnapshot(w.loseNotes),
		"the volume grows":                      thenSnapshot(w.grow),
		"the place is pruned":                   w.prune,
		"a rollback":                            func() { w.rollBack(nil) },
		"a rollback is killed at any time":      func() { w.rollBack(w.killAtAnyTime) },
		killedInWrites:                          func() { w.rollBack(func(command string) { w.stopInWrites(command); w.kill(w.primary) }) },
		"the Primary loses power in a rollback": func() { w.rollBack(func(command string) { w.stopInWrites(command); w.failOver() }) },
	}
}

func (w *undoStorm) anyNode() *servicelab.Machine { return w.cluster[w.dice.IntN(len(w.cluster))] }

func (w *undoStorm) secondary() *servicelab.Machine {
	if w.primary == w.alpha {
		return w.beta
	}
	return w.alpha
}

func (w *undoStorm) newName() string {
	w.names++
	return fmt.Sprint("s", w.names)
}

func (w *undoStorm) anySnapshot(leastSize int) string {
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(w.snapshots)), func(name string) bool { return len(w.snapshots[name]) < leastSize })
	return names[w.dice.IntN(len(names))]
}

// expectSnapshots demands that each of some snapshots has all that was written before an instant.
func (w *undoStorm) expectSnapshots(asked time.Time, names ...string) {
	w.t.Helper()
	taken := w.evaluate(false)
	for _, name := range names {
		if _, isListed := taken[name]; !isListed {
			w.t.Fatalf("the snapshot %s is not listed", name)
		}
		if err := w.load.check(sumOf(w.snapshots[name]), asked); err != nil {
			w.t.Fatalf("the snapshot %s is wrong: %v", name, err)
		}
	}
}

func (w *undoStorm) snapshot() {
	name, asked := w.newName(), time.Now()
	w.anyNode().Sh("urbdadm snapshot demo " + name)
	w.expectSnapshots(asked, name)
}

// sendAtOnce has the Primary make a backup beside two snapshots. A folder takes one sender, and refuses that backup with 3.
func (w *undoStorm) sendAtOnce() {
	one, other, asked := w.newName(), w.newName(), time.Now()
	w.primary.Sh("urbdadm snapshot demo " + one + " & one=$!; urbdadm snapshot demo " + other + " & other=$!; " +
		"urbdadm backup demo || test $? = 3; wait $one; wait $other")
	w.expectSnapshots(asked, one, other)
}

func (w *undoStorm) deleteSomeSnapshots() {
	const kept = 4
	for len(w.snapshots) > kept {
		name := w.anySnapshot(0)
		w.anyNode().Sh("urbdadm snapshot demo " + name + " --delete")
		delete(w.snapshots, name)
	}
}

// inBackground begins a command that kill can end with all its children.
const inBackground = "systemd-run --collect --unit command -E PATH "

func (w *undoStorm) kill(m *servicelab.Machine) {
	m.Sh("systemctl kill -s KILL command || :; while systemctl is-active command; do sleep 0.1; done")
	w.ageLocks()
}

// ageLocks stands in for the half hour after which the lock of a killed restic ends.
func (w *undoStorm) ageLocks() {
	if w.restic != "" {
		w.insist(w.far, w.restic+" unlock --remove-all")
	}
}

// killAtAnyTime types a command on the Primary. The pause is as likely to be short as long, because machines differ.
func (w *undoStorm) killAtAnyTime(command string) {
	w.primary.Sh(inBackground + command)
	time.Sleep(time.Duration(float64(200*time.Millisecond<<w.dice.IntN(6)) * (1 + w.dice.Float64())))
	w.kill(w.primary)
}

func (w *undoStorm) killSnapshot() { w.killAtAnyTime("urbdadm snapshot demo " + w.newName()) }

// stopInWrites slows the writes of a command on the Primary down. It returns when that has been stopped after some of them, or has ended.
func (w *undoStorm) stopInWrites(command string) {
	w.primary.Sh(`written() { urbdsetup status --statistics demo | grep -o ' written:[0-9]*'; }; before=$(written)
		` + inBackground + "strace -f --seccomp-bpf -o /dev/null -e trace=writev -e inject=writev:delay_enter=30ms " + command + `
		while [ "$(written)" = "$before" -a -e /sys/fs/cgroup/system.slice/command.service ]; do sleep 0.2; done
		systemctl kill -s STOP command || :`)
}

func (w *undoStorm) failOver() {
	lost := w.primary
	lost.CutPower()
	w.promote(w.secondary())
	w.far.Sh("systemctl restart ssh") // A backup that was under way would hold the folder for two minutes.
	lost.Boot()
	w.ageLocks()
	w.cluster.AwaitWhole(demo)
}

func (w *undoStorm) loseNotes() {
	w.secondary().Sh("kill -KILL $(pidof urbd); systemctl restart urbd@demo")
	w.cluster.AwaitWhole(demo)
}

func (w *undoStorm) grow() {
	before := w.pause()
	w.diskMB += 3 // The last piece of a repository is short, and changes its length.
	w.alpha.Disk(0).Grow(w.diskMB, 0)
	w.beta.Disk(0).Grow(w.diskMB, 0)
	w.primary.Sh("urbdadm resize demo")
	w.cluster.AwaitWhole(demo)
	after := w.volume()
	if len(after) <= len(before) || !bytes.HasPrefix(after, before) {
		w.t.Fatalf("the volume of %d bytes has %d now, or other data", len(before), len(after))
	}
	w.load.become(after)
	w.load.start()
}

func (w *undoStorm) prune() {
	w.insist(w.secondary(), "urbdadm backup demo --prune") // A sender may be in its way.
	w.evaluate(true)
}

// rollBack goes back to some snapshot. interrupt is nil, or runs the command and keeps it from its end.
func (w *undoStorm) rollBack(interrupt func(command string)) {
	const isUnfinished = "are not kept"
	w.evaluate(false)
	before, name, asked := w.pause(), w.anySnapshot(0), time.Now()
	command := func() string { return "urbdadm rollback demo " + name + " --yes" }
	wanted := func() []byte { return slices.Concat(w.snapshots[name], before[len(w.snapshots[name]):]) }
	if interrupt == nil {
		w.anyNode().Sh(command())
	} else {
		interrupt(command())
		switch {
		case strings.Contains(w.primary.Sh(command()+" --dry-run"), isUnfinished):
			w.counts[begunToWrite]++
			refused(w.t, w.anyNode(), "urbdadm snapshot demo half", "has only a part")
			name = w.anySnapshot(len(w.snapshots[name]))
			w.anyNode().Sh(command())
		case bytes.Equal(w.volume(), before):
			w.counts["rollbacks that had written nothing"]++
			w.insist(w.anyNode(), command()) // The sender of the killed command may still take the name of the snapshot.
		}
	}
	if !bytes.Equal(w.volume(), wanted()) {
		w.t.Fatalf("the volume does not have the snapshot %s", name)
	}
	w.load.become(wanted())
	canBeUndone := false
	for undo, s := range w.evaluate(false) {
		if strings.HasPrefix(undo, "before-rollback-") && s.Time.After(asked) {
			canBeUndone = true
			if !bytes.Equal(w.snapshots[undo], before) {
				w.t.Fatalf("the snapshot %s does not have the data from before the rollback", undo)
			}
		}
	}
	if !canBeUndone {
		w.t.Fatal("no snapshot undoes the rollback")
	}
	w.load.start()
}
