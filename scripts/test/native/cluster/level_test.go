package cluster

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/gotool"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// The nodes connect by themselves once the older one has been upgraded.
func TestPeerOf05IsRefusedByName(t *testing.T) {
	c, old, ours := two(t, native.Options{Down: true})
	old.Program = versionIn(native.Release(t, gotool.Release05)).daemon
	tools := native.Release(t, gotool.Release05)
	old.Restart()
	old.Run(tools+"/urbdadm", "up", r0)
	ours.Run("urbdadm", "up", r0)
	lab.Eventually(t, time.Minute, "the refusal", func() error {
		if text := healthText(ours); !strings.Contains(text, "the peer runs urbd 0.5 or older") {
			return fmt.Errorf("%s", text)
		}
		return nil
	})
	old.Run(tools+"/urbdadm", "down", r0)
	old.Program = versionIn(native.Release(t, gotool.Release06)).daemon
	old.Restart()
	old.Run("urbdadm", "up", r0)
	lab.Eventually(t, time.Minute, "the connection", func() error {
		if !ours.Status().Connected() {
			return fmt.Errorf("%s", healthText(c.Nodes[1]))
		}
		return nil
	})
}
