package native

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/urbd/urbd/scripts/lab"
)

// Writes that need several seconds on their link are waited for. An upgrade that left them would be a crash of the Primary,
// after which the peer is Inconsistent until all extents of the activity log are copied.
func TestUpgradeBehindASlowLink(t *testing.T) {
	const writes, length = 6, 1 << 20
	c := New(t, Options{DiskMB: 16, Faults: true, NoTimeouts: true})
	a, b := c.Nodes[0], c.Nodes[1]
	a.Run("urbdadm", "primary", Resource)
	client, err := Dial(a.Socket(Minor(0, 0)))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	a.Degrade(lab.Netem{MBit: 8})
	var writers errgroup.Group
	for i := range writes {
		writers.Go(func() error { return client.Do(Write, 0, int64(i)*length, bytes.Repeat([]byte{1}, length)) })
	}
	lab.Eventually(t, time.Minute, "all writes under way", func() error {
		if n := a.Figures(0).Requests; n < writes-1 {
			return fmt.Errorf("there are %d", n)
		}
		return nil
	})
	b.Watch(func(s *Status) {
		if disk := s.Disks["0"]; disk == "Inconsistent" {
			t.Errorf("the peer's disk is %s", disk)
		}
	})
	a.Upgrade()
	a.Mend()
	if err := writers.Wait(); err != nil {
		t.Fatal(err)
	}
	c.InSync()
}
