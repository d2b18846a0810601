package scenario

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/interop/pair"
)

// mixed is a pair of a kernel node and one of urbd, with new meta data, connected.
func mixed(t *testing.T, name string) *pair.Pair {
	t.Helper()
	spaces, root := pair.Hosts(name)
	l := lab.New(t, lab.Options{Nodes: spaces, Root: root, DiskMB: 16, Flakey: true, Modules: []string{"ublk_drv", "drbd"}})
	if err := os.WriteFile("/sys/module/drbd/parameters/usermode_helper", []byte("disabled"), 0); err != nil {
		t.Fatal(err)
	}
	must(t, pair.LoadPrograms(os.Getenv("URBD_BIN")))
	p := pair.New(l, name, 1)
	t.Cleanup(func() {
		if err := p.Down(); err != nil {
			t.Error(err)
		}
	})
	must(t, p.Each((*pair.Node).Wipe))
	for _, verb := range []string{"new", "attach", "connect"} {
		do(t, p, verb)
	}
	must(t, p.Await(30*time.Second, "connection", func(a, b pair.State) bool { return a.Conn == "Connected" && b.Conn == "Connected" }))
	return p
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// do runs a command on both nodes.
func do(t *testing.T, p *pair.Pair, verb string) {
	t.Helper()
	must(t, p.Each(func(n *pair.Node) error { return n.Do(verb) }))
}

// A kernel node and one of urbd, in both roles: initial sync, writes, what was written
// alone is copied, all is equal in the end.
func TestKernel_MixedPair(t *testing.T) {
	for _, name := range []string{"ku", "uk"} {
		t.Run(name, func(t *testing.T) {
			p := mixed(t, name)
			must(t, p.A.Do("primary", "--force"))
			load := lab.Fio{Target: p.A.Device(), Size: "4m", Depth: 16, Extra: []string{"--bsrange=4k-64k"}}
			p.A.Fio(load) // beside the initial sync
			inSync(t, p)
			must(t, p.A.Do("secondary"))
			same(t, p)

			must(t, p.B.Do("primary"))
			must(t, p.A.Do("disconnect"))
			load.Target, load.Seed = p.B.Device(), 1
			p.B.Fio(load)
			must(t, p.A.Do("connect"))
			load.Verify = true
			p.B.Fio(load)
			inSync(t, p)
			must(t, p.B.Do("secondary"))
			same(t, p)

			must(t, p.A.Do("primary"))
			load.Target, load.Verify, load.Seed = p.A.Device(), false, 2
			background := p.A.StartFio("load", load)
			p.Cut()
			must(t, p.Await(30*time.Second, "loss of the peer", func(a, b pair.State) bool { return !a.Linked() && !b.Linked() }))
			p.Reconnect()
			background.Done(60 * time.Second)
			inSync(t, p)
			must(t, p.A.Do("secondary"))
			same(t, p)
		})
	}
}

func inSync(t *testing.T, p *pair.Pair) {
	t.Helper()
	must(t, p.InSync(30*time.Second))
}

// same compares what lies on the lower disks.
func same(t *testing.T, p *pair.Pair) {
	t.Helper()
	var sums []string
	for _, n := range p.Both() {
		sum, err := n.Digest([]pair.Span{{Length: pair.WholeDisk}})
		must(t, err)
		sums = append(sums, sum)
	}
	if sums[0] != sums[1] || strings.Trim(sums[0], "0") == "" {
		t.Errorf("the disks differ: %v", sums)
	}
}
