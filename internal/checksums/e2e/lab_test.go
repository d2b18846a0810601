package e2e

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/scripts/test/native"
)

func TestMain(m *testing.M) { native.Main(m) }

const (
	r0    = native.Resource
	block = 4096
	mib   = 1 << 20

	timeout = time.Minute
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// metaOf reads the meta data that are on the disk of a node.
func metaOf(t *testing.T, n *native.Node) *mdfile.File {
	t.Helper()
	f, err := n.Disk(0).Store()
	must(t, err)
	defer f.Close()
	size, err := f.Seek(0, io.SeekEnd)
	must(t, err)
	meta, err := mdfile.Open(mdfile.Location{Device: f, Placement: md.Internal, Capacity: uint64(size)})
	must(t, err)
	return meta
}

func sealOf(t *testing.T, n *native.Node) md.ChecksumEpoch {
	t.Helper()
	return metaOf(t, n).Super.ChecksumEpoch
}

// request reads or writes one block of the volume on a Primary.
func request(t *testing.T, n *native.Node, command uint16, at int64, data []byte) error {
	t.Helper()
	c, err := native.Dial(n.Socket(native.Minor(slices.Index([]string{"alpha", "beta"}, n.Name), 0)))
	must(t, err)
	defer c.Close()
	return c.Do(command, 0, at, data)
}

func write(t *testing.T, n *native.Node, at int64, fill byte) {
	t.Helper()
	must(t, request(t, n, native.Write, at, bytes.Repeat([]byte{fill}, block)))
}

// expect reads a block on a Primary.
func expect(t *testing.T, n *native.Node, at int64, fill byte) {
	t.Helper()
	data := make([]byte, block)
	must(t, request(t, n, native.Read, at, data))
	if bytes.Count(data, []byte{fill}) != block {
		t.Fatalf("%s reads %x... at byte %d, want all %x", n.Name, data[:8], at, fill)
	}
}

const corrupt = 0xee

// corruption changes a block on the disk of a node, behind the back of its daemon.
func corruption(t *testing.T, n *native.Node, at int64) {
	t.Helper()
	f, err := os.OpenFile(n.Disk(0).Path, os.O_WRONLY|unix.O_SYNC, 0)
	must(t, err)
	defer f.Close()
	_, err = f.WriteAt(bytes.Repeat([]byte{corrupt}, block), at)
	must(t, err)
}

// expectChecked shows that a Primary's disk keeps checksums: a block that becomes corrupt there is read from the peer.
func expectChecked(t *testing.T, n *native.Node, at int64) {
	t.Helper()
	write(t, n, at, 1)
	corruption(t, n, at)
	expect(t, n, at, 1)
}

func sectors(n unit.Sector) string { return fmt.Sprintf("%ds", n) }
