package scenario

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/interop/pair"
)

// A disk with checksums goes to kernel DRBD, is written there, and comes back without a false alarm. DRBD 8.4 reads only
// meta data of version 8, so they are converted on both ways.
func TestKernel_DiskWithChecksums(t *testing.T) {
	l := lab.New(t, lab.Options{Nodes: []string{"uu-a", "uu-b"}, Root: []string{"kk-a"}, DiskMB: 16, Flakey: true, Modules: []string{"ublk_drv", "drbd"}})
	must(t, os.WriteFile("/sys/module/drbd/parameters/usermode_helper", []byte("disabled"), 0))
	must(t, pair.LoadPrograms(os.Getenv("URBD_BIN")))
	p := pair.New(l, "uu", 1)
	t.Cleanup(func() { must(t, p.Down()) })
	a := p.A
	createMD := func(n *pair.Node, version string, args ...string) {
		n.Run(append([]string{filepath.Join(os.Getenv("URBD_BIN"), "urbdmeta"), "--force", strconv.Itoa(n.Minor), version, n.Lower().Path, "internal", "create-md"}, args...)...)
	}
	steps := func(n *pair.Node, verbs ...string) {
		for _, verb := range verbs {
			must(t, n.Do(verb))
		}
	}
	const at, length = 1 << 20, 64 << 10
	write := func(fill byte) (digest string) {
		data := pair.Aligned(length)
		copy(data, bytes.Repeat([]byte{fill}, length))
		steps(a, "primary")
		must(t, a.Write(at, data))
		digest, err := a.Read(pair.Span{From: at, Length: length})
		must(t, err)
		steps(a, "secondary")
		inSync(t, p)
		return digest
	}

	for _, n := range []*pair.Node{p.A, p.B} {
		createMD(n, "v09", "1", "--checksums")
		steps(n, "new", "attach", "connect")
	}
	must(t, p.Await(time.Minute, "connection", func(a, b pair.State) bool { return a.Linked() && b.Linked() }))
	must(t, a.Do("new-current-uuid", "--clear-bitmap"))
	inSync(t, p)
	write(1)
	before := sealOn(t, a)

	steps(a, "down")
	a.Run(filepath.Join(os.Getenv("URBD_BIN"), "urbdmeta"), "--force", strconv.Itoa(a.Minor), "v09", a.Lower().Path, "internal", "apply-al")
	createMD(a, "v08")
	steps(a, "new", "attach", "connect")
	inSync(t, p)
	must(t, a.Migrate(l.Node("kk-a")))
	inSync(t, p)
	written := write(2)
	must(t, a.Migrate(l.Node("uu-a")))
	inSync(t, p)

	steps(p.B, "down") // No peer can hide a false alarm.
	steps(a, "down")
	a.Run(filepath.Join(os.Getenv("URBD_BIN"), "urbdmeta"), "--force", strconv.Itoa(a.Minor), "v08", a.Lower().Path, "internal", "apply-al")
	createMD(a, "v09", "1", "--node-id="+strconv.Itoa(p.B.ID))
	steps(a, "new", "attach")
	must(t, a.Do("primary", "--force"))
	read, err := a.Read(pair.Span{From: at, Length: length})
	if after := sealOn(t, a); err != nil || read != written || !before.IsActive() || !after.IsActive() || after == before {
		t.Errorf("read %s, %v, and the kernel has written %s. The seal %x has become %x", read, err, written, before, after)
	}
}

func sealOn(t *testing.T, n *pair.Node) md.ChecksumEpoch {
	t.Helper()
	f, err := n.Lower().Store()
	must(t, err)
	defer f.Close()
	size, err := f.Seek(0, io.SeekEnd)
	must(t, err)
	meta, err := mdfile.Open(mdfile.Location{Device: f, Placement: md.Internal, Capacity: uint64(size)})
	must(t, err)
	return meta.Super.ChecksumEpoch
}
