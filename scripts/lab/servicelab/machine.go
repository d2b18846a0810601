package servicelab

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/ublk"
)

// timeout is how long a command or an event may take. Three machines in one emulated guest need 90 seconds to start PostgreSQL.
const timeout = 3 * time.Minute

// A Machine is a node with a systemd.
type Machine struct {
	*lab.Node
	t      testing.TB
	cgroup string
	outer  *lab.Proc // The parent of systemd. It is nil while the machine is off.
	pid    int       // That of systemd.

	isUnplugged bool // Its kernel is still there while it is off, and must not answer.

	ahead time.Duration // It is what SetClock has set.
}

// Boot starts systemd as process 1 of namespaces of its own, and returns when all enabled units are up.
func (m *Machine) Boot() {
	m.t.Helper()
	// This machine's own kernel is not for systemd to tune.
	protect := "mount --bind /proc/sys /proc/sys; mount -o remount,bind,ro /proc/sys; mount -o remount,bind,ro /sys"
	log := "journal"
	if lab.InGuest() {
		protect, log = ":", "console"
	}
	inner := protect + `; umount -R /sys/fs/cgroup; mount -t cgroup2 own /sys/fs/cgroup; mount -t tmpfs -o mode=755 own /run
		mkdir -p /run/sshd /run/lock; install -d -o postgres /run/postgresql
		exec env container=other SYSTEMD_UNIT_PATH=/etc/systemd/system:` + units + ` SYSTEMD_GENERATOR_PATH=/etc/none \
			/lib/systemd/systemd --unit=multi-user.target --show-status=no --log-target=` + log
	if err := os.Mkdir(m.cgroup, 0o755); err != nil {
		m.t.Fatal(err)
	}
	m.outer = m.StartDaemon(timeout, "systemd", "sh", "-ec", `echo $$ >"$0/cgroup.procs"
		exec unshare --cgroup --ipc --pid --fork --mount --propagation private --mount-proc sh -ec "$1"`, m.cgroup, inner)
	children, err := os.ReadFile(fmt.Sprintf("/proc/%[1]d/task/%[1]d/children", m.outer.Pid()))
	m.pid, _ = strconv.Atoi(strings.TrimSpace(string(children)))
	if m.pid == 0 {
		m.t.Fatalf("%s: systemd has no process: %v", m.Name, err)
	}
	if m.isUnplugged {
		m.Reconnect()
		m.isUnplugged = false
	}
}

// IsOn reports whether the machine runs.
func (m *Machine) IsOn() bool { return m.outer != nil }

// Path returns where this process finds a file of the running machine.
func (m *Machine) Path(name string) string { return fmt.Sprintf("/proc/%d/root%s", m.pid, name) }

// CutPower ends the machine at once. Its peers hear nothing of that.
func (m *Machine) CutPower() {
	m.t.Helper()
	m.Cut()
	m.isUnplugged = true
	m.end()
}

// Shutdown stops all units in the order of a shutdown, and then ends the machine.
func (m *Machine) Shutdown() {
	m.t.Helper()
	m.Sh("systemctl start --job-mode=replace-irreversibly off.target")
	m.CutPower()
}

// AwaitReset waits until a program has reset the machine, which is off then.
func (m *Machine) AwaitReset() {
	m.t.Helper()
	m.outer.Wait(timeout)
	m.CutPower()
}

func (m *Machine) end() {
	m.t.Helper()
	var devices []string
	if lab.InGuest() {
		devices, _ = filepath.Glob(m.Path("/run/urbd/dev/ublkb*"))
	}
	if m.outer.Running() {
		m.must(syscall.Kill(m.pid, syscall.SIGKILL))
	}
	// A block device outlives its daemon, and the processes that wait for it cannot end before it does.
	m.onDevices(devices, (*ublk.Controller).Stop)
	m.outer.Wait(timeout)
	m.onDevices(devices, (*ublk.Controller).Delete)
	m.outer = nil
	lab.Eventually(m.t, timeout, "the end of the control groups of "+m.Name, func() error { return removeGroups(m.cgroup) })
}

func (m *Machine) onDevices(files []string, do func(*ublk.Controller, context.Context, int) error) {
	m.t.Helper()
	for _, file := range files {
		id, _ := strconv.Atoi(strings.TrimPrefix(filepath.Base(file), "ublkb"))
		driver, err := ublk.NewController()
		if err != nil {
			m.t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		if err := errors.Join(do(driver, ctx, id), driver.Close()); err != nil {
			m.t.Errorf("%s: take ublk device %d away: %v", m.Name, id, err)
		}
		cancel()
	}
}

var (
	unifiedMount = regexp.MustCompile(`(?m)^\S+ (\S+) cgroup2 rw`)
	groupMount   = regexp.MustCompile(`(?m)^\S+ (\S+) cgroup2? rw`)
)

// removeGroups removes a control group with all below it. Where the hierarchies of version 1 are mounted too, systemd has
// made a group of the same path in some of them.
func removeGroups(top string) (err error) {
	mounts, _ := os.ReadFile("/proc/self/mounts") // ownGroup has read it.
	below := strings.TrimPrefix(top, string(unifiedMount.FindSubmatch(mounts)[1]))
	var dirs []string
	for _, mount := range groupMount.FindAllSubmatch(mounts, -1) {
		err = errors.Join(err, filepath.WalkDir(filepath.Join(string(mount[1]), below), func(path string, d fs.DirEntry, err error) error {
			if errors.Is(err, fs.ErrNotExist) {
				return nil
			} else if err == nil && d.IsDir() {
				dirs = append(dirs, path)
			}
			return err
		}))
	}
	for _, dir := range slices.Backward(dirs) {
		err = errors.Join(err, os.Remove(dir))
	}
	return err
}

// ownGroup returns the folder of this process's control group.
func ownGroup(t testing.TB) string {
	mounts, _ := os.ReadFile("/proc/self/mounts")
	groups, _ := os.ReadFile("/proc/self/cgroup")
	root, own := unifiedMount.FindSubmatch(mounts), regexp.MustCompile(`(?m)^0::(.*)$`).FindSubmatch(groups)
	if root == nil || own == nil {
		t.Fatal("systemd needs a control group, and no cgroup2 file system is mounted for writing")
	}
	return filepath.Join(string(root[1]), string(own[1]))
}

// Enter returns the command line that runs a program on the running machine.
func (m *Machine) Enter(args ...string) []string {
	return append([]string{"nsenter", "--target", strconv.Itoa(m.pid), "--pid", "--mount", "--ipc", "env", "PATH=" + searchPath()}, args...)
}

// TrySh runs a script, and says yes to its question. It returns all that the script has printed.
func (m *Machine) TrySh(script string) (text string, status int) {
	m.t.Helper()
	out, err := m.Exec(timeout, "yes\n", m.Enter("sh", "-ec", "exec 2>&1; "+script)...)
	if err != nil {
		m.t.Fatalf("%s# %s: %v", m.Name, script, err)
	}
	return out.Stdout + out.Stderr, out.Status
}

// Sh is TrySh for a script that has to succeed.
func (m *Machine) Sh(script string) string {
	m.t.Helper()
	text, status := m.TrySh(script)
	if status != 0 {
		m.t.Fatalf("%s# %s: exit status %d\n%s", m.Name, script, status, text)
	}
	return text
}

// Put writes a file below /etc, which outlasts a power cut.
func (m *Machine) Put(path, text string) {
	m.t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(m.Root(path)), 0o755), os.WriteFile(m.Root(path), []byte(text), 0o644)); err != nil {
		m.t.Fatal(err)
	}
}

// PutUnit installs a unit, as a package does.
func (m *Machine) PutUnit(name, text string) { m.Put(filepath.Join(units, name), text) }
