package e2e

import (
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/lab/servicelab"
)

// This file has the troubles in which an intact backup is not what it seems: of another time, another cluster, or half a restore.

// someOffset is from minutes to years, ahead or behind.
func (w *storm) someOffset() time.Duration {
	offsets := []time.Duration{3 * time.Minute, 2 * time.Hour, 9 * 24 * time.Hour, 800 * 24 * time.Hour}
	offset := offsets[w.dice.IntN(len(offsets))] * time.Duration(1-2*w.dice.IntN(2))
	w.t.Logf("  by %v", offset)
	return offset
}

// setClocks returns what sets them right again.
func (w *storm) setClocks(machines ...*servicelab.Machine) func() {
	for _, m := range machines {
		m.SetClock(w.someOffset())
	}
	return func() {
		for _, m := range machines {
			m.SetClock(0)
		}
	}
}

func (w *storm) wrongClocks() []trouble {
	return []trouble{
		{"the sender's clock jumps", isOvercome, func() func() { return w.setClocks(w.secondarySender()) }},
		{"each machine's clock jumps", isOvercome, func() func() { return w.setClocks(w.alpha, w.beta, w.gamma, w.far) }},
		{"the sender's clock is wrong, and then nobody sends", isBorne, func() func() {
			revert := w.setClocks(w.secondarySender())
			awaitState(w.t, w.primary)
			resume := w.withoutViews()
			return func() { revert(); resume() }
		}},
		{"the units start with wrong clocks, and nobody sends", isBorne, func() func() {
			resume := w.withoutViews()
			revert := w.setClocks(w.cluster...)
			w.cluster.Each(func(m *servicelab.Machine) { m.Sh("systemctl restart urbd-backup@demo") })
			return func() { revert(); resume() }
		}},
	}
}

// twin sets up a resource on far that has the name of ours, and other data.
const twin = `test ! -e /etc/urbd.d/demo.res || exit 0
	mkdir -p /etc/urbd.d; echo 'include "/etc/urbd.d/*.res";' >/etc/urbd.conf
	echo 'resource demo { on far { node-id 0; device minor 1; disk /dev/sdb; meta-disk internal; } }' >/etc/urbd.d/demo.res
	urbdadm create-md --force demo; systemctl start urbd@demo; urbdadm primary --force demo; urbdadm secondary demo`

func (w *storm) foreignStates() []trouble {
	return []trouble{
		{"a foreign state is forced into the folder", isFound, func() func() {
			w.far.Sh(twin)
			w.whileNobodySends(func() { w.far.Sh("urbdadm backup demo /srv/backup --force") })
			return func() { w.whileNobodySends(func() { w.primary.Sh("urbdadm backup demo far:/srv/backup --force") }) }
		}},
		{"a foreign folder is mounted in its place", isFound, func() func() {
			w.far.Sh(twin)
			return w.onFar("urbdadm backup demo /srv/twin; mount --bind /srv/twin /srv/backup", "umount -l /srv/backup")()
		}},
		{"an older copy takes the folder's place", isBorne, func() func() {
			w.whileNobodySends(func() { w.far.Sh("cp -a /srv/backup /srv/copy") })
			awaitState(w.t, w.primary)
			awaitState(w.t, w.primary)
			w.whileNobodySends(func() { w.far.Sh("mv /srv/backup /srv/newer; mv /srv/copy /srv/backup; rm -r /srv/newer") })
			w.fromState = 0
			return func() {}
		}},
	}
}

// signalledAt is the beginning of a command that gets a signal when one of its threads makes a system call for the second time.
func signalledAt(call, signal string) string {
	return fmt.Sprintf("strace -f -b execve -o /run/trace -e trace=%s -e inject=%[1]s:signal=%s:when=2 ", call, signal)
}

func (w *storm) interruptedRestores() []trouble {
	return []trouble{
		{"a restore to a file is killed", isBorne, func() func() {
			const restore = "urbdadm restore /srv/backup /srv/half.img"
			refused(w.t, w.far, signalledAt("pwrite64", "KILL")+restore)
			return func() { expect(w.t, w.far.Sh(restore+"; rm /srv/half.img"), "takes the same backup") }
		}},
		{"a restore to the resource is killed", isBorne, w.inRestore(func(*servicelab.Machine) {})},
		{"the daemon is killed in a restore", isBorne, w.inRestore(func(m *servicelab.Machine) {
			m.Sh("kill -KILL $(pidof urbd); systemctl restart urbd@demo")
		})},
		{"the Primary loses power in a restore", isBorne, w.inRestore(func(m *servicelab.Machine) { m.CutPower(); w.boot(m) })},
	}
}

// inRestore stops a restore to the resource between two writes, lets something happen to the Primary, and kills the command.
func (w *storm) inRestore(happen func(*servicelab.Machine)) func() func() {
	const restore = "urbdadm restore far:/srv/backup demo --yes"
	return func() func() {
		m := w.primary
		w.load.stop()
		awaitState(w.t, m) // So the restore takes no step of the load back.
		m.Sh("rm -f /run/trace; systemd-run --collect --unit restore -E PATH " + signalledAt("writev", "STOP") + restore +
			"; until grep -qs 'stopped by SIGSTOP' /run/trace; do systemctl is-active restore; sleep 0.1; done")
		began := time.Now()
		happen(m)
		m.TrySh("systemctl kill -s KILL restore")
		return func() {
			var states []model.Backup
			w.check(json.Unmarshal([]byte(w.far.Sh("urbdadm backup --list --json /srv/backup")), &states))
			if newest := states[len(states)-1]; newest.Time.After(began) {
				w.t.Fatalf("the state %s is of half a volume", newest.Name())
			}
			lab.Eventually(w.t, timeout, "the end of the restore", func() error {
				if text, code := m.TrySh("urbdadm primary demo; " + restore); code != 0 || !strings.Contains(text, "takes the same backup") {
					return fmt.Errorf("exit code %d: %s", code, text)
				}
				return nil
			})
			w.cluster.AwaitWhole(demo)
			w.load.start(m)
		}
	}
}
