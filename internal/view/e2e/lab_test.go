package e2e

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/view"
	"github.com/urbd/urbd/scripts/test/native"
)

func TestMain(m *testing.M) { native.Main(m) }

const (
	r0       = native.Resource
	block    = 4096
	mib      = 1 << 20
	majority = "options { quorum majority; on-no-quorum io-error; auto-promote no; }"
	timeout  = time.Minute
)

var threeNodes = []string{"alpha", "beta", "gamma"}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// tryView opens a view on a node from the test's own process.
func tryView(t testing.TB, n *native.Node, o view.Options) (view.View, error) {
	t.Setenv("URBD_RUN_DIR", n.Root("/run/urbd"))
	o.Resource = r0
	return view.Open(o)
}

func openView(t testing.TB, n *native.Node, o view.Options) view.View {
	t.Helper()
	v, err := tryView(t, n, o)
	check(t, err)
	t.Cleanup(func() { _ = v.Close() }) // The test may have closed it.
	return v
}

// promote makes node i Primary, and returns a client of its first volume.
func promote(t testing.TB, c *native.Cluster, i int) *native.Client {
	t.Helper()
	c.Nodes[i].Run("urbdadm", "primary", r0)
	volume, err := native.Dial(c.Nodes[i].Socket(native.Minor(i, 0)))
	check(t, err)
	t.Cleanup(func() { volume.Close() })
	return volume
}

func filled(with byte, n int) []byte { return bytes.Repeat([]byte{with}, n) }

func write(t testing.TB, volume *native.Client, at int64, with byte, n int) {
	t.Helper()
	for ; n > 0; at, n = at+mib, n-mib {
		check(t, volume.Do(native.Write, 0, at, filled(with, min(n, mib))))
	}
}

func shows(t testing.TB, v view.View, at int64, with byte, n int) {
	t.Helper()
	got := make([]byte, n)
	if _, err := v.Volumes()[0].ReadAt(got, at); err != nil || !bytes.Equal(got, filled(with, n)) {
		t.Fatalf("the %d bytes at offset %d are not all %d, but %x… (%v)", n, at, with, got[:8], err)
	}
}

// fails waits until a view has failed, and checks the reason that a read gives.
func fails(t testing.TB, v view.View, why string) {
	t.Helper()
	select {
	case <-v.Broken():
	case <-time.After(timeout):
		t.Fatalf("the view has not failed: %s", why)
	}
	if _, err := v.Volumes()[0].ReadAt(make([]byte, block), 0); !errors.Is(err, view.ErrBroken) || !strings.Contains(err.Error(), why) {
		t.Fatalf("a read gives %q, and not %q", err, why)
	}
}
