package e2e

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

func TestMain(m *testing.M) { native.Main(m) }

const (
	r0       = native.Resource
	block    = 4096
	mib      = 1 << 20
	majority = "options { quorum majority; on-no-quorum io-error; }"
	timeout  = time.Minute
)

var threeNodes = []string{"alpha", "beta", "gamma"}

// pattern is what fill writes at an offset.
func pattern(at int64, n int) []byte {
	data := make([]byte, n)
	for i := range data {
		data[i] = byte((at+int64(i))/block%251 + 1)
	}
	return data
}

// open returns a client of the first volume on node i. It is closed when the test ends.
func open(t testing.TB, c *native.Cluster, i int) *native.Client {
	t.Helper()
	volume, err := native.Dial(c.Nodes[i].Socket(native.Minor(i, 0)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { volume.Close() })
	return volume
}

// fill promotes the first node, and writes the pattern to the first MiBs of its volume.
func fill(t testing.TB, c *native.Cluster, mibs int64) *native.Client {
	t.Helper()
	c.Nodes[0].Run("urbdadm", "primary", r0)
	volume := open(t, c, 0)
	for at := int64(0); at < mibs*mib; at += mib {
		if err := volume.Do(native.Write, 0, at, pattern(at, mib)); err != nil {
			t.Fatal(err)
		}
	}
	if err := volume.Do(native.Flush, 0, 0, nil); err != nil {
		t.Fatal(err)
	}
	return volume
}

func corrupt(fill byte) []byte { return bytes.Repeat([]byte{0, fill}, block/2) }

// put writes to a lower disk behind the daemon's back.
func put(t testing.TB, d *lab.Disk, data []byte, offsets ...int64) {
	t.Helper()
	f, err := os.OpenFile(d.Path, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for _, at := range offsets {
		if _, err := f.WriteAt(data, at); err != nil {
			t.Fatal(err)
		}
	}
	if err := f.Sync(); err != nil {
		t.Fatal(err)
	}
}

// diskHas checks what the first lower disk of each node has at an offset.
func diskHas(t *testing.T, at int64, want []byte, nodes ...*native.Node) {
	t.Helper()
	for _, n := range nodes {
		if err := compareDisk(n, at, want); err != nil {
			t.Fatal(err)
		}
	}
}

func compareDisk(n *native.Node, at int64, want []byte) error {
	f, err := n.Disk(0).Store()
	if err != nil {
		return err
	}
	defer f.Close()
	got := make([]byte, len(want))
	if _, err = f.ReadAt(got, at); err != nil || !bytes.Equal(got, want) {
		return fmt.Errorf("the disk of %s has %x… at offset %d, and not %x… (%v)", n.Name, got[:4], at, want[:4], err)
	}
	return nil
}

// scrub runs "urbdadm scrub" with some arguments, and checks its exit code and that it says some texts.
func scrub(t testing.TB, n *native.Node, args string, code int, texts ...string) {
	t.Helper()
	out, err := n.Exec(10*timeout, "", append([]string{"urbdadm", "scrub"}, strings.Fields(args)...)...)
	said := out.Stdout + out.Stderr
	if err != nil || out.Status != code {
		t.Fatalf("%s: scrub %s ended with %d, and not with %d (%v):\n%s\n%s", n.Name, args, out.Status, code, err, said, n.Daemon().Log())
	}
	if _, isTest := t.(*testing.T); isTest {
		t.Logf("%s# urbdadm scrub %s\n%s", n.Name, args, said)
	}
	for _, text := range texts {
		if !strings.Contains(said, text) {
			t.Fatalf("%s: scrub %s does not say %q", n.Name, args, text)
		}
	}
}

// record returns what a node knows of the scrubs.
func record(n *native.Node) (control.Scrubs, error) {
	var all map[string]control.Scrubs
	out, err := n.Exec(timeout, "", "urbdadm", "scrub", r0, "--status", "--json")
	if err == nil {
		err = json.Unmarshal([]byte(out.Stdout), &all)
	}
	return all[r0], err
}

// awaitLatest waits until the latest scrub that a node knows of meets a condition.
func awaitLatest(t testing.TB, n *native.Node, what string, meets func(*control.Scrub) bool) (s *control.Scrub) {
	t.Helper()
	lab.Eventually(t, timeout, n.Name+" knows that "+what, func() error {
		all, err := record(n)
		if s = all.Latest; err == nil && (s == nil || !meets(s)) {
			return fmt.Errorf("it knows %+v", s)
		}
		return err
	})
	return s
}

func isFinished(s *control.Scrub) bool { return s.State == control.ScrubFinished }
