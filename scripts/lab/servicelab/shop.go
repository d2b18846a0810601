package servicelab

import (
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// shopUnits are a service of many units, which systemd would start in many ways. Others need log.service, and
// spool.service, although systemd has not loaded the unit that does.
var shopUnits = map[string]string{
	"shop.target": "[Unit]\nWants=web.service worker@1.service\n",
	"web.service": `[Unit]
Wants=cache.service log.service spool.service
[Service]
ExecStart=/bin/sh -c 'if [ -e /run/broken ]; then echo The licence is missing; exit 3; fi; exec sleep infinity'
Restart=always
RestartSec=100ms
StartLimitInterval=0
`,
	"web.socket":      "[Socket]\nListenStream=/run/web.sock\n[Install]\nWantedBy=multi-user.target\n",
	"web.timer":       "[Timer]\nOnActiveSec=0\nOnUnitInactiveSec=200ms\nAccuracySec=10ms\n[Install]\nWantedBy=multi-user.target\n",
	"orders.path":     "[Path]\nPathExists=/etc/hostname\nUnit=worker@1.service\n[Install]\nWantedBy=multi-user.target\n",
	"worker@.service": "[Unit]\nPartOf=shop.target\n[Service]\nExecStart=/bin/sleep infinity\n[Install]\nWantedBy=multi-user.target\n",
	"cache.service":   "[Service]\nKillMode=process\nExecStart=/bin/sh -c 'sleep infinity & exec sleep infinity'\n",
	"log.service":     "[Service]\nExecStart=/bin/sleep infinity\n",
	"spool.service":   "[Service]\nExecStart=/bin/sleep infinity\n",
	"report.service":  "[Unit]\nRequires=spool.service\n[Service]\nExecStart=/bin/true\n",
	"audit.service":   "[Unit]\nRequires=log.service\n[Service]\nExecStart=/bin/sleep infinity\n[Install]\nWantedBy=multi-user.target\n",
}

// InstallShop gives a running machine shop.target and its units, and enables those that a package would. The target
// also wants the units of more.
func (m *Machine) InstallShop(more ...string) {
	m.t.Helper()
	for name, text := range shopUnits {
		m.PutUnit(name, text)
	}
	m.PutUnit("shop.target.d/more.conf", "[Unit]\nWants="+strings.Join(more, " ")+"\n")
	m.Sh("systemctl enable web.socket web.timer orders.path worker@1 audit; systemctl start audit")
}

// BreakShop makes web.service fail at each start, without ever reaching systemd's limit of starts.
func (m *Machine) BreakShop() { m.Sh("touch /run/broken; systemctl kill -s KILL web") }

// RepairShop ends that.
func (m *Machine) RepairShop() { m.Sh("rm /run/broken") }

// RunsShop reports whether a process of the shop exists on this machine.
func (m *Machine) RunsShop() bool {
	for _, pattern := range []string{"web.service", "cache.service", "system-worker.slice/*", "system-postgresql.slice/*"} {
		groups, _ := filepath.Glob(filepath.Join(m.cgroup, "system.slice", pattern, "cgroup.procs")) // The patterns are valid.
		for _, group := range groups {
			if pids, _ := os.ReadFile(group); len(pids) > 0 {
				return true
			}
		}
	}
	return false
}

// WatchShop fails the test if programs of the shop run on the first two machines at once. The function that it returns
// leaves a machine out that has no quorum. With nil it leaves none out.
func (all Machines) WatchShop() (leaveOut func(*Machine)) {
	var leftOut atomic.Pointer[Machine]
	t, stop, done := all[0].t, make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		for ticks := time.Tick(100 * time.Millisecond); ; {
			select {
			case <-stop:
				return
			case <-ticks:
			}
			// The third look rules out a move between the first two.
			if leftOut.Load() == nil && all[0].RunsShop() && all[1].RunsShop() && all[0].RunsShop() && leftOut.Load() == nil {
				t.Errorf("programs of the service run on two machines at %s", time.Now().Format(time.StampMilli))
				return
			}
		}
	}()
	t.Cleanup(func() { close(stop); <-done })
	return leftOut.Store
}

// ShutDownFileSystem does to the file system on a folder what the kernel does after a grave error.
func (m *Machine) ShutDownFileSystem(dir string) {
	m.t.Helper()
	const shutdown, noLogFlush = 0x8004587d, 2 // EXT4_IOC_SHUTDOWN, EXT4_GOING_FLAGS_NOLOGFLUSH
	f, err := os.Open(m.Path(dir))
	m.must(err)
	defer f.Close()
	var mounted, parent unix.Stat_t
	m.must(unix.Fstat(int(f.Fd()), &mounted))
	m.must(unix.Stat(m.Path(filepath.Dir(dir)), &parent))
	if mounted.Dev == parent.Dev {
		m.t.Fatalf("%s: nothing is mounted on %s", m.Name, dir)
	}
	m.must(unix.IoctlSetPointerInt(int(f.Fd()), shutdown, noLogFlush))
}

// occupants are scripts that use the volume in $0, or only seem to. Each ends in a sleep.
var occupants = []struct {
	name, setting, script string
	isHolder              bool
}{
	{"sandbox", "ProtectSystem=yes", `exec 3>"$0/open"; exec sleep infinity`, true},
	{"container", "", `exec unshare -m sh -c 'mount --bind "$0" /mnt; umount "$0"; cd /mnt; exec sleep infinity' "$0"`, true},
	{"mapping", "", `cp /lib/*/libdl.so.2 "$0"; LD_PRELOAD="$0/libdl.so.2" exec sleep infinity`, true},
	{"bystander", "ProtectSystem=yes", `exec sleep infinity`, false},
	{"copy", "", `exec unshare -m sleep infinity`, false},
	{"namesake", "", `exec unshare -m sh -c 'mount -t tmpfs own "$0"; cd "$0"; exec sleep infinity' "$0"`, false},
}

// Occupy starts programs that hold the file system on a folder, and others that only have a copy of its mount. The
// function that it returns is for after a move. It checks that the holders have gone, and that the others have not.
func (m *Machine) Occupy(dir string) (check func()) {
	m.t.Helper()
	var units []string
	for _, o := range occupants {
		m.Put("/etc/occupants/"+o.name, strings.ReplaceAll(o.script, "$0", dir))
		m.PutUnit(o.name+".service", "[Service]\n"+o.setting+"\nExecStart=/bin/sh -e /etc/occupants/"+o.name+"\n")
		units = append(units, o.name)
	}
	list := strings.Join(units, " ")
	m.Sh("systemctl daemon-reload; systemctl start " + list + "; for pid in $(systemctl show --value -p MainPID " + list + "); do " +
		"until grep -qx sleep /proc/$pid/comm; do kill -0 $pid; sleep 0.05; done; done")
	return func() {
		m.t.Helper()
		states := strings.Fields(m.Sh("systemctl is-active " + list + " || :; systemctl stop " + list))
		for i, o := range occupants {
			if (states[i] != "active") != o.isHolder {
				m.t.Errorf("%s: the %s is %s after the move", m.Name, o.name, states[i])
			}
		}
	}
}
