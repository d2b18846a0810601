// Package device has tests of what applications see of a volume, over disks of any kind and none.
package device

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

func TestMain(m *testing.M) { native.Main(m) }

const (
	r0       = native.Resource
	diskMB   = 16
	dataSize = (diskMB - 1) << 20 // at least
	timeout  = 30 * time.Second

	fastResync = "c-plan-ahead 0; resync-rate 200M; c-min-rate 0;"
)

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// withClient has some servers, and behind them a node without a disk.
func withClient(t *testing.T, servers int, o native.Options) (c *native.Cluster, client *native.Node) {
	t.Helper()
	o.Diskless, o.DiskMB = []string{"client"}, diskMB
	o.Nodes = slices.Concat([]string{"alpha", "beta", "gamma"}[:servers], o.Diskless)
	c = native.New(t, o)
	return c, c.Nodes[servers]
}

// shows waits until a node's volume is described with some words.
func shows(t *testing.T, c *native.Cluster, node int, words string) {
	t.Helper()
	n := c.Nodes[node]
	lab.Eventually(t, timeout, n.Name+": "+words, func() error {
		text, err := n.Try("nbdinfo", "--list", "--no-content", n.URI(native.Minor(node, 0)))
		if !strings.Contains(text, words) {
			return fmt.Errorf("%v: %s", err, text)
		}
		return nil
	})
}

// said waits until the output of a command has some words.
func said(t *testing.T, n *native.Node, words string, args ...string) {
	t.Helper()
	lab.Eventually(t, timeout, n.Name+": "+words, func() error {
		if text := n.Run(args...); !strings.Contains(text, words) {
			return errors.New(text)
		}
		return nil
	})
}
