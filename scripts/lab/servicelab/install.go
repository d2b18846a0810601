package servicelab

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/coreos/go-systemd/v22/unit"
	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/scripts/lab"
)

// units has the units that a package would install.
const units = "/etc/units"

// system is what the machines have of Debian's units. All of them would take minutes in an emulator.
var system = []string{"multi-user.target", "basic.target", "sysinit.target", "local-fs.target", "network-online.target", "remote-fs-pre.target",
	"shutdown.target", "umount.target", "systemd-journald.socket", "systemd-journald-dev-log.socket", "systemd-journald.service", "postgresql@.service"}

// programs returns the folder of the programs under test.
func programs() string {
	return cmp.Or(os.Getenv("URBD_BIN"), filepath.SplitList(os.Getenv("PATH"))[0])
}

func searchPath() string { return "/etc/bin:" + programs() + ":/usr/sbin:/usr/bin:/sbin:/bin" }

// Machines are those of one lab.
type Machines []*Machine

// Install gives each node of a lab an /etc of its own with urbd installed, and does not boot it yet. repo is the top of
// the tree. In a cell a node's first disk is /dev/sdb.
func Install(t testing.TB, l *lab.Lab, repo string) (all Machines) {
	t.Helper()
	postgres, err := user.Lookup("postgres")
	if err != nil {
		t.Fatalf("%v; run scripts/deps (package postgresql)", err)
	}
	first := l.Nodes()[0]
	first.Run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", "/run/key")
	key, public := first.Run("cat", "/run/key"), first.Run("cat", "/run/key.pub")
	hosts := "127.0.0.1 localhost\n"
	for _, n := range l.Nodes() {
		hosts += n.Addr + " " + n.Name + "\n"
	}
	for i, n := range l.Nodes() {
		m := &Machine{Node: n, t: t, cgroup: filepath.Join(ownGroup(t), "urbd-test-"+rand.Text())}
		all = append(all, m)
		n.Shell(fmt.Sprintf(`mkdir /run/etc; cp -aL /etc/{ld.so.cache,os-release,mke2fs.conf} /run/etc; mount --bind /run/etc /etc
			for d in /srv /mnt /var/log; do mount -t tmpfs -o mode=755 own $d; done
			mkdir -p %s/multi-user.target.wants; cd %[1]s; ln -st . /lib/systemd/system/{%s}; ln -s ../ssh.service ../systemd-journald.service multi-user.target.wants`,
			units, strings.Join(system, ",")))
		for path, text := range map[string]string{
			"/etc/hostname":   n.Name + "\n",
			"/etc/machine-id": fmt.Sprintf("%032x\n", i+1),
			"/etc/passwd": "root:*:0:0::/run:/bin/sh\nsshd:*:100:65534::/run/sshd:/bin/false\n" +
				fmt.Sprintf("postgres:*:%s:%s::/run:/bin/sh\n", postgres.Uid, postgres.Gid),
			"/etc/group":                 "root:x:0:\npostgres:x:" + postgres.Gid + ":\n",
			"/etc/nsswitch.conf":         "passwd: files\ngroup: files\nhosts: files\n",
			"/etc/hosts":                 hosts,
			"/etc/systemd/journald.conf": "[Journal]\nStorage=volatile\nReadKMsg=no\nAudit=\n",
			"/etc/ssh/key":               key,
			"/etc/ssh/authorized":        public,
			"/etc/ssh/ssh_known_hosts":   "* " + public,
			"/etc/ssh/ssh_config":        "IdentityFile /etc/ssh/key\nBatchMode yes\nKexAlgorithms curve25519-sha256\n",
			"/etc/ssh/sshd_config":       "HostKey /etc/ssh/key\nAuthorizedKeysFile /etc/ssh/authorized\nStrictModes no\nPidFile none\nSetEnv PATH=" + searchPath() + "\n",
			units + "/ssh.service":       "[Service]\nType=notify\nExecStart=/usr/sbin/sshd -D -e\n",
			units + "/off.target":        "[Unit]\nDefaultDependencies=no\nRequires=shutdown.target umount.target\nAfter=shutdown.target umount.target\n",
		} {
			m.Put(path, text)
		}
		if err := os.Chmod(n.Root("/etc/ssh/key"), 0o600); err != nil {
			t.Fatal(err)
		}
		m.installUnits(repo)
		m.SetClock(0)
		if !lab.InGuest() {
			m.makeDevices()
		}
		t.Cleanup(m.cleanUp)
	}
	return all
}

func (m *Machine) installUnits(repo string) {
	for _, name := range []string{"urbd.service", "urbd@.service", "urbd-promoter@.service", "urbd-backup@.service", "urbd-notify.service", "urbd-witness.service", "urbd-handlers.socket", "urbd-handlers@.service"} {
		text, err := os.ReadFile(filepath.Join(repo, "scripts/dist", name))
		if err != nil {
			m.t.Fatal(err)
		}
		m.PutUnit(name, strings.NewReplacer("/usr/sbin/", programs()+"/", "/sbin/modprobe", "/bin/true").Replace(string(text)))
	}
}

// makeDevices gives a node of a cell its own /dev. mount takes the first loop device that is free on the whole machine.
func (m *Machine) makeDevices() {
	m.Shell(fmt.Sprintf(`mkdir /run/dev; cp -a /dev/. /run/dev; cp -a %s /run/dev/sdb; mount --bind /run/dev /dev; mount -t tmpfs own /dev/shm`, m.Disk(0).Path))
	var partitions uint32
	if text, err := os.ReadFile("/sys/module/loop/parameters/max_part"); err == nil {
		_, _ = fmt.Sscan(string(text), &partitions) // Without a number there are none.
	}
	for i := range uint32(1024) {
		err := unix.Mknod(m.Root(fmt.Sprint("/dev/loop", i)), unix.S_IFBLK|0o600, int(unix.Mkdev(7, i*(partitions+1))))
		if err != nil && !errors.Is(err, unix.EEXIST) {
			m.t.Fatal(err)
		}
	}
}

// StandInForUblk makes /dev/drbd1 of a machine in a cell a file, while the unit volume.service runs. That unit starts and
// stops with the mount on dir.
func (m *Machine) StandInForUblk(dir string) {
	mount := unit.UnitNamePathEscape(dir) + ".mount"
	m.PutUnit("urbd@.service.d/volume.conf", "[Service]\nExecStartPost=/bin/ln -sf /run/volume/nbd /dev/drbd1\n")
	m.PutUnit(mount+".d/volume.conf", "[Unit]\nRequires=volume.service\nAfter=volume.service\n")
	m.PutUnit("volume.service", `[Unit]
DefaultDependencies=no
StartLimitIntervalSec=0
PartOf=`+mount+`
[Service]
ExecStartPre=/bin/mkdir -p /run/volume
ExecStart=/usr/bin/nbdfuse -C 1 /run/volume --unix /run/urbd/nbd/1.sock
ExecStartPost=/bin/sh -c 'until [ -e /run/volume/nbd ]; do kill -0 $MAINPID || exit; sleep 0.01; done'
ExecStop=/bin/sh -c 'until umount /run/volume || ! mountpoint -q /run/volume; do sleep 0.01; done'
ExecStopPost=-/bin/umount -ql /run/volume
`)
}

func (m *Machine) cleanUp() {
	if !m.IsOn() {
		_ = removeGroups(m.cgroup) // A boot that has failed leaves them.
		return
	}
	if m.t.Failed() {
		journal, err := m.Try(m.Enter("journalctl", "--no-pager", "--no-hostname", "--lines=200", "--output=short-precise")...)
		m.t.Logf("the journal of %s (%v):\n%s", m.Name, err, journal)
	}
	m.end()
}

// Each does something on all machines at once, and ends the test if it has failed on one.
func (all Machines) Each(do func(*Machine)) {
	var done sync.WaitGroup
	for _, m := range all {
		done.Go(func() { do(m) }) // A failure ends the goroutine.
	}
	done.Wait()
	if t := all[0].t; t.Failed() {
		t.FailNow()
	}
}
