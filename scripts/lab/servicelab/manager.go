package servicelab

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/urbd/urbd/scripts/lab"
)

// ManagerLinks is the folder in which the systemd of StartManager makes the links to the units that are enabled.
const ManagerLinks = "/etc/manager/systemd/user"

// StartManager gives a node a real systemd that is not its process 1, for a test that starts and kills the node's
// daemons by itself. The programs of the node take it for the machine's. It knows only the given units, which find the
// programs under test in their PATH. The node needs an /etc of its own.
func StartManager(t testing.TB, n *lab.Node, unitFiles map[string]string) {
	t.Helper()
	m := &Machine{Node: n, t: t, cgroup: filepath.Join(ownGroup(t), "urbd-test-"+rand.Text())}
	m.Put(units+"/basic.target", "[Unit]\n")
	m.Put(units+"/service.d/path.conf", "[Service]\nEnvironment=PATH="+searchPath()+"\n")
	for name, text := range unitFiles {
		m.Put(units+"/"+name, text)
	}
	m.must(os.Mkdir(m.cgroup, 0o755))
	t.Cleanup(func() {
		if m.outer != nil && m.outer.Running() {
			m.must(syscall.Kill(m.outer.Pid(), syscall.SIGKILL))
			m.outer.Wait(timeout)
		}
		lab.Eventually(t, timeout, "the end of the control groups of "+n.Name, func() error { return removeGroups(m.cgroup) })
	})
	// A user's manager has its socket in $XDG_RUNTIME_DIR/systemd.
	m.outer = n.StartDaemon(timeout, "systemd", "sh", "-ec", `echo $$ >"$0/cgroup.procs"; mkdir -p /run/systemd/system
		exec env HOME=/run XDG_RUNTIME_DIR=/run XDG_CONFIG_HOME=/etc/manager SYSTEMD_UNIT_PATH=`+ManagerLinks+":"+units+` \
			SYSTEMD_GENERATOR_PATH=/etc/none SYSTEMD_ENVIRONMENT_GENERATOR_PATH=/etc/none \
			/lib/systemd/systemd --user --unit=basic.target --log-target=console`, m.cgroup)
}
