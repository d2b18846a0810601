package cluster

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/gotool"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// 0.5 goes by feature flags, and would give up checksums and guesses beside a peer that lacks some. Whoever connects
// first, and however the connection is protected, it never gets through a handshake without all of them.
func TestPeerOf05AgreesOnAllItsFeatures(t *testing.T) {
	const all, allAtLevel101 = 0x479e382f, 0x0010380f
	released := versionIn(native.Release(t, gotool.Release05)).daemon
	agreement := regexp.MustCompile(`Handshake successful.*features=(\d+)`)
	for _, c := range []struct {
		name, net, pairLevel string
		want                 uint64
	}{
		{"encrypted", checkedSecret, "", all},
		{"in clear", "tls no;", "", all},
		{"in clear with a secret", "tls no;" + checkedSecret, "", all},
		{"held back", "tls no;", "101", allAtLevel101},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Setenv("URBD_PAIR_LEVEL", c.pairLevel)
			cluster, old, ours := two(t, native.Options{Program: released, Net: c.net, Disk: resyncNeverYields, Checksums: true})
			size := old.Figures(0).Size
			old.Run("urbdadm", "primary", r0)
			var load native.Load
			load.Start(old, native.Minor(0, 0), 1)
			ours.Program = thisVersion
			ours.Upgrade()
			cluster.InSync()
			for _, n := range []*native.Node{ours, old} {
				n.Run("urbdadm", "disconnect", r0)
				n.Run("urbdadm", "connect", r0)
				cluster.InSync()
			}
			load.End(t)
			cluster.Compare(&load, old, native.Minor(0, 0))
			if now := ours.Figures(0).Size; now != size {
				t.Errorf("the volume has gone from %d to %d KiB", size, now)
			}
			agreed := agreement.FindAllStringSubmatch(old.Daemon().Log(), -1)
			if len(agreed) < 4 {
				t.Fatalf("0.5 has logged %d handshakes:\n%s", len(agreed), old.Daemon().Log())
			}
			for _, line := range agreed {
				if got, _ := strconv.ParseUint(line[1], 10, 32); got != c.want {
					t.Errorf("0.5 has agreed on the features %#x, want %#x", got, c.want)
				}
			}
		})
	}
}

// The nodes connect by themselves once the older one has been upgraded.
func TestPeerOf04IsRefusedByName(t *testing.T) {
	c, old, ours := two(t, native.Options{Down: true})
	old.Program = versionIn(native.Release(t, gotool.Release04)).daemon
	tools := native.Release(t, gotool.Release04)
	old.Restart()
	old.Run(tools+"/urbdadm", "up", r0)
	ours.Run("urbdadm", "up", r0)
	lab.Eventually(t, time.Minute, "the refusal", func() error {
		if text := healthText(ours); !strings.Contains(text, "the peer runs urbd 0.4 or older") {
			return fmt.Errorf("%s", text)
		}
		return nil
	})
	old.Run(tools+"/urbdadm", "down", r0)
	old.Program = versionIn(native.Release(t, gotool.Release05)).daemon
	old.Restart()
	old.Run("urbdadm", "up", r0)
	lab.Eventually(t, time.Minute, "the connection", func() error {
		if !ours.Status().Connected() {
			return fmt.Errorf("%s", healthText(c.Nodes[1]))
		}
		return nil
	})
}
