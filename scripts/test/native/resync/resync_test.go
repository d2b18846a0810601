package resync

import (
	"bytes"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

func TestMain(m *testing.M) { native.Main(m) }

const (
	r0  = native.Resource
	mib = 1 << 20
)

// put writes data to the lower disk of a node whose resource is down.
func put(t testing.TB, n *native.Node, at int64, data []byte) {
	t.Helper()
	f, err := os.OpenFile(n.Disk(0).Path, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt(data, at); err != nil {
		t.Fatal(err)
	}
	if err := f.Sync(); err != nil {
		t.Fatal(err)
	}
}

func noise(n int) []byte {
	data := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data) // It never fails.
	return data
}

// allocated returns how many bytes the file behind a node's lower disk takes.
func allocated(t testing.TB, n *native.Node) int64 {
	t.Helper()
	f, err := n.Disk(0).Store()
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	var st unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &st); err != nil {
		t.Fatal(err)
	}
	return st.Blocks * 512
}

// sent returns how many bytes have left a node's network device.
func sent(t testing.TB, n *native.Node) int64 {
	t.Helper()
	_, line, _ := strings.Cut(n.Run("cat", "/proc/net/dev"), "eth0:")
	fields := strings.Fields(line)
	if len(fields) < 9 {
		t.Fatalf("%s has no eth0", n.Name)
	}
	count, err := strconv.ParseInt(fields[8], 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	return count
}

// meet brings the resource up on all nodes, with disks that are still Inconsistent.
func meet(c *native.Cluster) {
	c.Each(func(n *native.Node) { n.Run("urbdadm", "up", r0) })
	c.Each(func(n *native.Node) { n.Await("connections", (*native.Status).Met) })
}

// The first resync sends neither holes nor zeroes. Afterwards all targets equal the source: the empty one
// is still thin, the sparse one with old data has given their space back, and the full one is still full.
func TestFirstResync(t *testing.T) {
	const size = 64 * mib
	c := native.New(t, native.Options{Nodes: []string{"source", "empty", "used", "full"}, DiskMB: size / mib, Down: true})
	source, empty, used, full := c.Nodes[0], c.Nodes[1], c.Nodes[2], c.Nodes[3]
	for at := int64(12288); at < 60*mib; at += 5 * mib {
		put(t, source, at, noise(4096))
	}
	put(t, source, 31*mib, noise(mib))
	put(t, source, 41*mib, make([]byte, 3*mib))
	put(t, used, 0, bytes.Repeat([]byte{0xa5}, 60*mib))
	put(t, full, 0, bytes.Repeat([]byte{0xa5}, size))
	full.Run("urbdadm", "create-md", "--force", "--no-checksums", r0)
	wasFull := allocated(t, full)

	meet(c)
	source.Run("urbdadm", "primary", "--force", r0)
	c.InSync()
	source.Run("urbdadm", "secondary", r0)
	var all int64
	for _, n := range c.Nodes {
		lab.SameData(t, source.Disk(0), n.Disk(0), source.Figures(0).Size<<10)
		all += sent(t, n)
	}
	if all > 8*mib {
		t.Errorf("%d bytes were sent for three times 1 MiB of data", all)
	}
	if got := allocated(t, empty); got > 2*mib {
		t.Errorf("the empty target has %d bytes allocated", got)
	}
	if got := allocated(t, used); got > size/3 {
		t.Errorf("the used target has %d bytes allocated", got)
	}
	if got := allocated(t, full); got < wasFull {
		t.Errorf("the full target has only %d bytes allocated", got)
	}
}

// Applications write all over a volume of holes while it is resynchronised onto old data. No write is
// lost to a range that was found to be a hole.
func TestWritesBesideHoles(t *testing.T) {
	c := native.New(t, native.Options{DiskMB: 64, Down: true, Disk: "c-min-rate 0; c-max-rate 40M;"})
	a, b := c.Nodes[0], c.Nodes[1]
	put(t, b, 0, bytes.Repeat([]byte{0xa5}, 60*mib))
	meet(c)
	b.Run("urbdadm", "pause-sync", r0)
	a.Run("urbdadm", "primary", "--force", r0)
	load := native.Load{Tireless: true}
	load.Start(a, native.Minor(0, 0), 1)
	load.Await(t)
	b.Run("urbdadm", "resume-sync", r0)
	c.InSync()
	load.End(t)
	c.Compare(&load, a, native.Minor(0, 0))
}

// c-max-rate limits a resync also if it is written down with DRBD's default value. So show, adjust and
// the journal all have to tell that from a configuration without the option.
func TestNamedDefaultRate(t *testing.T) {
	c := native.New(t, native.Options{DiskMB: 16})
	a := c.Nodes[0]
	check := func(named bool) {
		t.Helper()
		if text := a.Run("urbdsetup", "show", r0); strings.Contains(text, "c-max-rate") != named {
			t.Fatalf("c-max-rate is named: %v, and show says\n%s", named, text)
		}
		if text := a.Run("urbdadm", "--dry-run", "adjust", r0); strings.Contains(text, "peer-device-options") {
			t.Fatalf("adjust wants to do\n%s", text)
		}
	}
	check(false)
	c.Adjust(func(o *native.Options) { o.Disk = "c-max-rate 100M;" })
	check(true)
	a.Upgrade()
	check(true)
	c.Adjust(func(o *native.Options) { o.Disk = "" })
	check(false)
}
