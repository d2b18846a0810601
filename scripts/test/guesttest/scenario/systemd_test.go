package scenario

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/proc/umh"
	"github.com/urbd/urbd/scripts/lab"
)

// manager is a systemd on a node, process 1 of a pid namespace of its own, with the unit
// files of the tree.
type manager struct {
	t     *testing.T
	node  *lab.Node
	outer *lab.Proc
	enter []string // starts commands where it sees them
}

// system is what the units need of a system. All of Debian's would take half a minute to
// start in an emulator.
var system = []string{"basic.target", "sysinit.target", "shutdown.target", "network-online.target", "remote-fs-pre.target",
	"umount.target", "final.target", "poweroff.target", "systemd-poweroff.service",
	"systemd-journald.socket", "systemd-journald-dev-log.socket", "systemd-journald.service"}

// writeUnit makes a plain file. Node.WriteFile would make a mount, which a shutdown takes away.
func writeUnit(t *testing.T, n *lab.Node, name, text string) {
	t.Helper()
	if err := os.WriteFile(n.Root(filepath.Join(units, name)), []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

// startManager returns when systemd is ready. bin has the programs that the units start.
func startManager(t *testing.T, n *lab.Node, bin string) *manager {
	t.Helper()
	n.Shell(fmt.Sprintf("mkdir %s; cd /lib/systemd/system; ln -st %[1]s $PWD/{%s}", units, strings.Join(system, ",")))
	for _, u := range []string{"urbd.service", "urbd@.service", "urbd-device@.service", "urbd-handlers.socket", "urbd-handlers@.service", "urbd-scrub.service", "urbd-scrub.timer"} {
		text := readFile(t, filepath.Join(repo, "scripts/dist", u))
		// Without udev there is no device to be bound to.
		writeUnit(t, n, u, strings.NewReplacer("/usr/sbin/", bin+"/", "BindsTo=dev-%i.device", "").Replace(text))
	}
	n.WriteFile("/etc/hostname", n.Name+"\n") // systemd gives its host this name
	outer := n.StartDaemon(60*time.Second, "systemd", "unshare", "--pid", "--fork", "--mount", "--propagation", "private", "--mount-proc",
		"env", "container=other", "SYSTEMD_UNIT_PATH="+units, "/lib/systemd/systemd", "--unit=basic.target", "--log-target=console")
	pid := readFile(t, fmt.Sprintf("/proc/%[1]d/task/%[1]d/children", outer.Pid()))
	return &manager{t: t, node: n, outer: outer, enter: []string{"nsenter", "--target", strings.TrimSpace(pid), "--pid", "--mount"}}
}

// run runs a command that has to succeed, and returns what it said.
func (m *manager) run(args ...string) string {
	m.t.Helper()
	out, err := m.node.Try(append(m.enter, args...)...)
	if err != nil {
		journal, _ := m.node.Try(append(m.enter, "journalctl", "--no-pager", "-u", "urbd*")...)
		m.t.Fatalf("%v\n%s", err, journal)
	}
	return strings.TrimSpace(out)
}

// ctl is run of systemctl.
func (m *manager) ctl(args ...string) string {
	m.t.Helper()
	return m.run(append([]string{"systemctl"}, args...)...)
}

// daemon returns properties of urbd.service, a line each, in systemd's own order.
func (m *manager) daemon(properties string) string {
	m.t.Helper()
	return m.ctl("show", "--value", "-p", properties, "urbd.service")
}

// handlersAreFree checks that a handler may do what process 1 may, though the daemon may not.
func (m *manager) handlersAreFree() {
	m.t.Helper()
	rights := func(pid string) string { return "grep -h -e CapBnd -e NoNewPrivs /proc/" + pid + "/status; " }
	r := umh.Runner{Socket: m.node.Root("/run/urbd/handlers.sock"), Self: []string{"/no/child"}}
	end, err := r.Run(&umh.Call{Args: []string{"/bin/sh", "-c", rights("self") + rights("1") + rights(m.daemon("MainPID")) + "cat /proc/self/oom_score_adj"}})
	lines := strings.Split(end.Output, "\n")
	if err != nil || len(lines) != 7 || !slices.Equal(lines[:2], lines[2:4]) || lines[0] == lines[4] || lines[1] == lines[5] || lines[6] != "0" {
		m.t.Errorf("rights of a handler, process 1, the daemon: %+v, %v", end, err)
	}
}

// manyHandlers checks that systemd turns no handler away when all resources call theirs at once.
func (m *manager) manyHandlers() {
	m.t.Helper()
	got := strings.Fields(m.ctl("show", "-p", "MaxConnections,TriggerLimitBurst", "urbd-handlers.socket"))
	if want := []string{"MaxConnections=65536", "TriggerLimitBurst=0"}; !slices.Equal(got, want) {
		m.t.Errorf("systemd has %q for the socket of handlers, want %q", got, want)
	}
}

// slowToStop is a service that holds up a shutdown, as Pacemaker does, until the test lets it go.
const slowToStop = `[Unit]
After=urbd.service urbd@r0.service
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/mkfifo /run/let-go
ExecStop=/bin/cat /run/let-go
TimeoutStopSec=infinity
`

// The programs under a real systemd: a daemon that is killed below a mounted file
// system is replaced by one that takes its device over. Whatever was mounted when a
// daemon started, on its devices or others, is free as soon as it is unmounted.
func TestUnits_DaemonIsReplaced(t *testing.T) {
	l := lab.New(t, lab.Options{Disks: 2, Modules: []string{"ublk_drv", "ext4", "dm_mod"}, Config: (&resource{protocol: "C", volumes: 1, pingInt: 1}).config()})
	m := startManager(t, l.Nodes()[0], os.Getenv("URBD_BIN"))
	adm := program("urbdadm")
	other := l.Nodes()[0].Disk(1).Path
	m.run("bash", "-euc", "mkfs.ext4 -q "+other+"; mkdir -p /srv; mount "+other+" /srv")
	m.run(adm, "create-md", "--force", "r0")
	m.ctl("start", "urbd@r0.service")
	m.run(adm, "primary", "--force", "r0")
	m.run("bash", "-euc", `export DM_DISABLE_UDEV=1; dmsetup create lv --table "0 $(blockdev --getsz /dev/ublkb10) linear /dev/ublkb10 0"
		mkfs.ext4 -q /dev/mapper/lv; mkdir -p /mnt; mount /dev/mapper/lv /mnt; echo before >/mnt/file; sync`)
	m.run("bash", "-euc", "umount /srv; e2fsck -p "+other) // refuses a file system in use
	m.handlersAreFree()
	m.manyHandlers()
	before := m.daemon("MainPID")
	replaced := func(how string) {
		t.Helper()
		if now := m.daemon("MainPID"); now == before || now == "0" {
			t.Errorf("%s: main process %s, then %s", how, before, now)
		} else {
			before = now
		}
	}
	m.ctl("kill", "--kill-whom=main", "--signal=KILL", "urbd.service")
	m.run("bash", "-euc", "echo after >>/mnt/file; sync") // waits for the next daemon
	replaced("kill")
	for _, how := range []string{"reload", "restart", "reload"} { // reload is urbd upgrade
		begin := time.Now()
		m.ctl(how, "urbd.service")
		took := time.Since(begin)
		m.run("bash", "-euc", "echo "+how+" >>/mnt/file; sync")
		t.Logf("systemctl %s: %v, and %v until data were written", how, took, time.Since(begin)-took)
		m.ctl("is-active", "urbd.service", "urbd@r0.service")
		replaced(how)
	}
	m.run("bash", "-euc", "umount /mnt; DM_DISABLE_UDEV=1 dmsetup remove lv")
	m.run("bash", "-euc", "e2fsck -fn /dev/ublkb10; mount -o ro /dev/ublkb10 /mnt; grep -q after /mnt/file; umount /mnt")

	// The machine goes down with a file system that was mounted by hand.
	m.run("bash", "-euc", "mount /dev/ublkb10 /mnt; head -c 16M /dev/urandom >/mnt/big; sha256sum </mnt/big >/run/sum")
	m.ctl("start", "urbd-device@ublkb10.service") // udev does
	writeUnit(t, m.node, "slow.service", slowToStop)
	m.ctl("start", "slow.service")
	begin := time.Now()
	m.ctl("poweroff")
	m.handlersAreFree() // a peer that fails now has to be fenced
	m.node.Shell("echo >/run/let-go")
	m.outer.Wait(60 * time.Second)
	t.Logf("systemctl poweroff: %v", time.Since(begin))
	l.Nodes()[0].Shell("mount -t ext4 -o ro " + l.Nodes()[0].Disk(0).Path + " /mnt; sha256sum </mnt/big | diff - /run/sum; umount /mnt")
}
