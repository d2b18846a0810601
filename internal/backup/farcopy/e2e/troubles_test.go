package e2e

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/lab/servicelab"
	"github.com/urbd/urbd/scripts/test/native/fault"
)

// effect is what has to happen while a trouble lasts.
type effect int

const (
	isFound    effect = iota // No node calls the backup good.
	isOvercome               // New backups are stored, and restore.
	isBorne                  // Either may happen.
)

// A trouble is something that goes wrong in the storm. cause returns what ends it.
type trouble struct {
	name   string
	effect effect
	cause  func() (revert func())
}

func (w *storm) check(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// onFar returns the cause of a trouble that two scripts bring about and end.
func (w *storm) onFar(cause, revert string) func() func() {
	return func() func() {
		w.far.Sh(cause)
		return func() { w.far.Sh(revert) }
	}
}

// troublesOfFolder take a few seconds each.
func (w *storm) troublesOfFolder() []trouble {
	return []trouble{
		{"the folder's disk is not mounted", isFound, w.onFar("mount -t tmpfs empty /srv/backup", `test -z "$(ls -A /srv/backup)"; umount -l /srv/backup`)},
		{"the folder is moved away", isFound, w.onFar("mv /srv/backup /srv/away", "test ! -e /srv/backup; mv /srv/away /srv/backup")},
		{"the folder is lost", isFound, w.loseFolder},
		{"all layers are deleted", isFound, w.deleteLayers},
		{"the catalog is damaged", isFound, w.damageCatalog},
		{"a layer is corrupted", isOvercome, func() func() { return w.spoilLayer(true) }},
		{"a program writes into a layer", isOvercome, func() func() { return w.spoilLayer(false) }},
	}
}

func (w *storm) loseFolder() func() {
	w.far.Sh("mv /srv/backup /srv/lost; until rm -rf /srv/lost; do :; done") // A backup may be under way in it.
	return func() {
		refused(w.t, w.primary, w.setUp, "has vanished", "Nothing was changed")
		w.primary.Sh(w.setUp + " --anew")
		w.fromState = 0
	}
}

// withoutViews keeps the senders from making backups, by leaving them no room for a view.
func (w *storm) withoutViews() (revert func()) {
	const scratch = "/var/tmp"
	senders := servicelab.Machines{w.alpha, w.beta}
	senders.Each(func(m *servicelab.Machine) { m.Sh("until mount -o remount,ro " + scratch + "; do sleep 0.05; done") })
	return func() { senders.Each(func(m *servicelab.Machine) { m.Sh("mount -o remount,rw " + scratch) }) }
}

// deleteLayers keeps the senders from healing.
func (w *storm) deleteLayers() (revert func()) {
	w.whileNobodySends(func() {
		revert = w.withoutViews()
		w.far.Sh("rm /srv/backup/layers/*.qcow2")
	})
	return revert
}

// whileNobodySends is for damage that a sender would overwrite at once, or would not know of when it ends.
func (w *storm) whileNobodySends(do func()) {
	senders := servicelab.Machines{w.alpha, w.beta}
	senders.Each(func(m *servicelab.Machine) { m.Sh("systemctl stop urbd-backup@demo") })
	w.far.Sh("while pidof urbdadm; do sleep 0.05; done")
	do()
	senders.Each(func(m *servicelab.Machine) { m.Sh("systemctl start urbd-backup@demo") })
}

func (w *storm) damageCatalog() func() {
	path := w.far.Path("/srv/backup/catalog.json")
	var text []byte
	w.whileNobodySends(func() {
		var err error
		text, err = os.ReadFile(path)
		w.check(errors.Join(err, os.WriteFile(path, bytes.Replace(text, []byte(`"states"`), []byte(`"stater"`), 1), 0o600)))
	})
	return func() { w.check(os.WriteFile(path, text, 0o600)) }
}

// anchor fills blocks that the load never writes, so that every backup needs the layer that has them.
var anchor = bytes.Repeat([]byte("anchor. "), cellSize/8)

// spoilByte can leave the file's dates as they are, as when the disk becomes corrupt. tmpfs does not notice a write to a mapped page
// that has been read before.
func (w *storm) spoilByte(path string, at int, isSilent bool) {
	file, err := os.OpenFile(path, os.O_RDWR, 0)
	w.check(err)
	defer file.Close()
	if !isSilent {
		_, err = file.WriteAt([]byte{0}, int64(at))
		w.check(err)
		return
	}
	content, err := unix.Mmap(int(file.Fd()), 0, at+1, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	w.check(err)
	if content[at] == anchor[0] {
		content[at] = 0
	}
	w.check(unix.Munmap(content))
}

// spoilLayer changes the anchor in all layers.
func (w *storm) spoilLayer(isSilent bool) func() {
	w.whileNobodySends(func() {
		layers, _ := filepath.Glob(w.far.Path("/srv/backup/layers/*.qcow2")) // The pattern is well formed.
		spoiled := 0
		for _, path := range layers {
			content, err := os.ReadFile(path) // To search a mapping would fill the file's holes.
			w.check(err)
			if at := bytes.Index(content, anchor); at >= 0 {
				w.spoilByte(path, at, isSilent)
				spoiled++
			}
		}
		if spoiled == 0 {
			w.t.Fatal("no layer has the anchor")
		}
		// One backup may not have been seen yet, the next one finds the damage, and the third is healed.
		w.fromState = max(statusOn(w.alpha).Number, statusOn(w.beta).Number) + 3
	})
	return func() {}
}

// slowTroubles may take minutes each.
func (w *storm) slowTroubles() []trouble {
	const unit = " urbd-backup@demo"
	return []trouble{
		{"the folder's disk is full", isBorne, w.onFar("mount -o remount,size=96M /srv; cat /dev/zero >/srv/filler || :", "rm /srv/filler; mount -o remount,size=50% /srv")},
		{"the far side refuses ssh", isFound, w.onFar("systemctl stop ssh", "systemctl start ssh")},
		{"the sender's unit is killed", isOvercome, w.onSender("systemctl kill -s KILL"+unit, ":")},
		{"the sender is stopped in a backup", isOvercome, func() func() { return w.stopInBackup("$(pidof urbdadm)") }},
		{"the sender's ssh hangs", isOvercome, func() func() { return w.stopInBackup("$(pidof ssh)") }},
		{"the sender is cut off from its peers", isOvercome, w.onSender("urbdadm disconnect --force --yes demo", "urbdadm connect demo")},
		{"the sender loses power", isOvercome, func() func() {
			m := w.secondarySender()
			m.CutPower()
			return func() { w.boot(m); w.cluster.AwaitWhole(demo) }
		}},
		{"the sender's disk hangs", isOvercome, func() func() {
			disk := w.secondarySender().Disk(0).Fault()
			w.check(disk.Set(fault.DiskFault{Hang: true}))
			return func() { w.check(disk.Set(fault.DiskFault{})); w.cluster.AwaitWhole(demo) }
		}},
	}
}

// boot also ends the sessions that a machine has left on far, for which whileNobodySends would wait.
func (w *storm) boot(m *servicelab.Machine) {
	w.far.Sh("systemctl restart ssh")
	m.Boot()
}

// secondarySender returns the sender, after moving the role away from it if it is Primary.
func (w *storm) secondarySender() *servicelab.Machine {
	sender, other := w.alpha, w.beta
	if awaitState(w.t, w.primary) != sender.Name {
		sender, other = other, sender
	}
	if w.primary == sender {
		w.load.stop()
		sender.Sh("until urbdadm secondary demo; do sleep 0.1; done")
		other.Sh("until urbdadm primary demo; do sleep 0.1; done")
		w.primary = other
		w.load.start(other)
	}
	return sender
}

func (w *storm) onSender(cause, revert string) func() func() {
	return func() func() {
		m := w.secondarySender()
		m.Sh(cause)
		return func() { m.Sh(revert); w.cluster.AwaitWhole(demo) }
	}
}

// stopInBackup stops processes of the sender at an instant at which it has the folder. The machine has its own process ids.
func (w *storm) stopInBackup(processes string) func() {
	m := w.secondarySender()
	lab.Eventually(w.t, timeout, "a stop in a backup", func() error {
		m.TrySh(`timeout 10 sh -c 'until grep -q copying /run/urbd/backup/demo.json; do :; done'; kill -STOP ` + processes)
		if _, code := w.far.TrySh("lease=$(ls /srv/backup/sender-*); sleep 1; ls $lease"); code == 0 && statusOn(m).IsSending {
			return nil
		}
		m.TrySh("kill -CONT " + processes)
		return errors.New("the backup had ended")
	})
	return func() { m.TrySh("kill -CONT " + processes) }
}
