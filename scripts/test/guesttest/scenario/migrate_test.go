package scenario

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/interop/pair"
)

// migration is a pair of nodes under a file system that is in use, whose nodes change
// between kernel DRBD and urbd one by one.
type migration struct {
	*pair.Pair
	t     *testing.T
	l     *lab.Lab
	where *pair.Node // has the file system mounted
	load  *lab.Proc
	loads int
}

const migrateMount = "/mnt/migrate"

// A running pair of kernel nodes becomes one of urbd, node by node, and one of the
// kernel again. The lower disks and their meta data stay what they are, and only what
// was written meanwhile is copied.
func TestKernel_Migration(t *testing.T) {
	l := lab.New(t, lab.Options{Nodes: []string{"uu-a", "uu-b"}, Root: []string{"kk-a", "kk-b"}, DiskMB: 48, Flakey: true,
		Modules: []string{"ublk_drv", "drbd", "ext4"}})
	must(t, os.WriteFile("/sys/module/drbd/parameters/usermode_helper", []byte("disabled"), 0))
	must(t, pair.LoadPrograms(os.Getenv("URBD_BIN")))
	m := &migration{Pair: pair.New(l, "kk", 1), t: t, l: l}
	t.Cleanup(m.end)
	must(t, m.Each((*pair.Node).Wipe))
	for _, verb := range []string{"new", "attach", "connect"} {
		do(t, m.Pair, verb)
	}
	must(t, m.Await(30*time.Second, "connection", func(a, b pair.State) bool { return a.Linked() && b.Linked() }))
	must(t, m.A.Do("new-current-uuid", "--clear-bitmap"))
	must(t, m.A.Do("primary"))
	must(t, lab.Here("mkfs.ext4", "-q", "-F", m.A.Device()))
	m.mount(m.A)

	m.migrate(m.B, "uu-b")
	m.fail(m.A, m.B)
	m.migrate(m.A, "uu-a")
	m.fail(m.B, m.A)
	m.migrate(m.B, "kk-b")
	m.fail(m.A, m.B)
	m.migrate(m.A, "kk-a")
	m.umount()
	must(t, lab.Here("fsck.ext4", "-f", "-n", m.B.Device()))
	must(t, m.B.Do("secondary"))
	inSync(t, m.Pair)
	same(t, m.Pair)
}

// mount mounts the file system on n and starts a load in it, whose files are written
// and read back.
func (m *migration) mount(n *pair.Node) {
	m.t.Helper()
	must(m.t, lab.Here("mkdir", "-p", migrateMount))
	must(m.t, lab.Here("mount", n.Device(), migrateMount))
	m.where = n
	m.loads++
	m.load = m.l.StartRoot(fmt.Sprintf("fio-%d", m.loads), "fio", "--name=load", fmt.Sprintf("--filename=%s/file%d", migrateMount, m.loads),
		"--rw=randwrite", "--bs=4k", "--size=3m", "--io_size=5m", "--rate=,1m", "--ioengine=psync", "--fsync=32", "--norandommap=0",
		"--verify=crc32c", "--verify_fatal=1", "--verify_state_save=0", "--minimal")
}

// umount waits for the load to have verified all it wrote.
func (m *migration) umount() {
	m.t.Helper()
	if status := m.load.Wait(120 * time.Second); status != 0 {
		m.t.Fatalf("fio: status %d\n%s", status, m.load.Log())
	}
	must(m.t, lab.Here("umount", migrateMount))
	m.where = nil
}

// migrate makes n a node of the other kind while its peer is in use.
func (m *migration) migrate(n *pair.Node, to string) {
	m.t.Helper()
	must(m.t, n.Migrate(m.l.Node(to)))
	full := int64(40 << 10) // KiB
	must(m.t, m.Await(30*time.Second, "connection", func(a, b pair.State) bool {
		if max(a.OutOfSync, b.OutOfSync) >= full {
			m.t.Fatalf("a full sync: A %v, B %v", a, b)
		}
		return a.Linked() && b.Linked()
	}))
	if m.A.Kind == pair.Kernel && m.B.Kind == pair.Kernel {
		m.freeStuckSource(n)
	}
	inSync(m.t, m.Pair)
	if !m.load.Running() {
		m.t.Logf("%s: the load had ended before the migration", to)
	}
}

// freeStuckSource waits for a resync between two kernels, whose target is n. When the end of a resync
// overtakes its last ack, DRBD 8.4's source stays SyncSource with nothing left to do. Only a new connection
// helps then. urbd has no part in this, and gets no such help.
func (m *migration) freeStuckSource(n *pair.Node) {
	m.t.Helper()
	err := m.InSync(30 * time.Second)
	target, errTarget := n.State()
	source, errSource := m.where.State()
	must(m.t, errors.Join(errTarget, errSource))
	if err != nil && target.InSync() && source.Conn == "SyncSource" && source.OutOfSync == 0 {
		m.t.Logf("the kernel's source has missed the end of the resync: %v", err)
		do(m.t, m.Pair, "disconnect")
		do(m.t, m.Pair, "connect")
	}
}

// fail moves the file system from one node to the other.
func (m *migration) fail(from, to *pair.Node) {
	m.t.Helper()
	m.umount()
	must(m.t, from.Do("secondary"))
	must(m.t, to.Do("primary"))
	m.mount(to)
}

// end leaves nothing mounted and nothing configured.
func (m *migration) end() {
	if m.load != nil {
		m.load.End()
	}
	if text, _ := os.ReadFile("/proc/mounts"); strings.Contains(string(text), migrateMount) {
		if err := lab.Here("umount", migrateMount); err != nil {
			m.t.Error(err)
		}
	}
	if err := m.Down(); err != nil {
		m.t.Error(err)
	}
}
