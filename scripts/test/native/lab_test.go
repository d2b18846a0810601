package native

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
)

// These tests check the lab itself, without urbd.

func TestLab_NodesAreApart(t *testing.T) {
	NeedCell(t)
	l := lab.New(t, lab.Options{Config: "# ${0.host} has ${0.addr} and ${0.disk0}\n"})
	a, b := l.Pair()
	if got := a.Run("hostname") + b.Run("hostname"); got != "alice\nbob\n" {
		t.Errorf("host names %q", got)
	}
	b.WriteFile("/etc/urbd.conf", "bob's own\n")
	b.WriteFile("/run/drbd.d/r0.res", "new folder\n")
	a.Run("touch", "/run/here")
	if o := b.Fails("cat", "/run/here"); !strings.Contains(o.Stderr, "No such file") {
		t.Errorf("/run is shared: %q", o.Stderr)
	}
	if got := a.Run("cat", "/etc/urbd.conf"); got != "# alice has 10.77.0.1 and "+a.Disk(0).Path+"\n" {
		t.Errorf("alice's configuration is %q", got)
	}
	if got := b.Run("cat", "/etc/urbd.conf", "/run/drbd.d/r0.res"); got != "bob's own\nnew folder\n" {
		t.Errorf("bob's files are %q", got)
	}
}

func TestLab_Daemons(t *testing.T) {
	NeedCell(t)
	l := lab.New(t, lab.Options{Nodes: []string{"one", "two", "three"}, Disks: -1})
	n := l.Node("three")
	p := n.StartDaemon(30*time.Second, "ready", "bash", "-c", "echo starting; systemd-notify --ready; exec sleep 1000")
	if !p.Running() || !strings.Contains(p.Log(), "starting") {
		t.Fatalf("running %v, log %q", p.Running(), p.Log())
	}
	p.Kill()
	if s := p.Status(); s != 128+int(syscall.SIGKILL) {
		t.Errorf("status after kill -9: %d", s)
	}
	q := n.Start("short", "sh", "-c", "exit 4")
	if s := q.Wait(10 * time.Second); s != 4 {
		t.Errorf("status %d, want 4", s)
	}
	n.Start("left", "sleep", "1000") // the lab ends it
}
