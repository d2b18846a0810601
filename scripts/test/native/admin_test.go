package native

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
)

// Who is not root may look and nothing else.
func TestUnprivilegedUser(t *testing.T) {
	c := New(t, Options{})
	a := c.Nodes[0]
	nobody := []string{"setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", "urbdsetup"}
	for _, args := range [][]string{{"primary", "r0"}, {"down", "r0"}, {"disconnect", "r0", "1"}, {"new-resource", "r1", "0"}} {
		o := a.Fails(append(nobody[:len(nobody):len(nobody)], args...)...)
		if text := o.Stderr + o.Stdout; !strings.Contains(text, "needs root, uid 65534 may only look") {
			t.Errorf("%v by nobody: status %d, %q", args, o.Status, text)
		}
	}
	if got := a.Run(append(nobody, "role", "r0")...); got != "Secondary\n" {
		t.Errorf("role as nobody sees it: %q", got)
	}
	c.InSync()
	if got := a.Run("urbdadm", "role", Resource); got != "Secondary\n" {
		t.Errorf("role %q", got)
	}

	// The netlink port has one owner, and the next daemon says who it is.
	o := a.Fails("urbd", "--run-dir", "/run/other")
	if want := fmt.Sprintf("process %d (urbd)", a.Daemon().Pid()); o.Status == 0 || !strings.Contains(o.Stderr, want) {
		t.Errorf("status %d, %q does not name %q", o.Status, o.Stderr, want)
	}
}

// A volume that the file has no more leaves a Primary, unless somebody has it open; the others stay
// in use.
func TestAdjustTakesVolumeOfPrimary(t *testing.T) {
	c := New(t, Options{Volumes: 2})
	a := c.Nodes[0]
	a.Run("urbdadm", "primary", Resource)
	user, err := Dial(a.Socket(Minor(0, 1)))
	if err != nil {
		t.Fatal(err)
	}
	fewer := c.o
	fewer.Volumes = 1
	c.configure(a, fewer)
	if o := a.Fails("urbdadm", "adjust", Resource); !strings.Contains(o.Stderr, "somebody has it open. Nothing was changed") {
		t.Errorf("status %d, %s", o.Status, o.Stderr)
	}
	if s := a.Status(); len(s.Disks) != 2 || !s.UpToDate() {
		t.Errorf("after a refusal: %v", s)
	}
	if err := user.Close(); err != nil {
		t.Fatal(err)
	}
	lab.Eventually(t, 10*time.Second, "adjust", func() error { // when the daemon has seen the end
		_, err := a.Try("urbdadm", "adjust", Resource)
		return err
	})
	c.Adjust(func(o *Options) { o.Volumes = 1 })
	if s := a.Status(); s.Role != "Primary" || len(s.Disks) != 1 {
		t.Errorf("after adjust: %v", s)
	}
}
