package scenario

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
)

// A device in use stays, and the message says who uses it.
func TestAdmin_Refusals(t *testing.T) {
	c := newPair(t, resource{modules: []string{"ext4"}})
	c.a.adm("primary", "r0")
	dev := c.a.dev(0)
	refused := func(want string) {
		t.Helper()
		for _, command := range []string{"secondary", "down"} {
			o := c.a.admFails(command, "r0")
			if text := o.Stderr + o.Stdout; o.Status != 11 || !strings.Contains(text, "held open by someone") || !strings.Contains(text, want) {
				t.Errorf("%s: status %d, want 11 and %q:\n%s", command, o.Status, want, text)
			}
		}
		if s := c.a.status(); s.Role != "Primary" || !synced(s) {
			t.Errorf("after a refused demotion: %v", s)
		}
	}
	c.a.Shell("mkfs.ext4 -q " + dev + "; mkdir -p /mnt; mount " + dev + " /mnt")
	refused("mounted on /mnt")
	c.a.Run("umount", "/mnt")
	reader := c.a.Start("reader", "bash", "-c", "exec 3<"+dev+"; exec sleep 1000")
	lab.Eventually(t, 30*time.Second, "reader", func() error {
		if readFile(t, fmt.Sprintf("/proc/%d/comm", reader.Pid())) != "sleep\n" {
			return errNotYet
		}
		return nil
	})
	refused(fmt.Sprintf("opened by sleep (pid %d)", reader.Pid()))
	reader.Kill()
	c.a.adm("down", "r0")
}
