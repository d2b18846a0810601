package container

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

func TestMain(m *testing.M) { native.Main(m) }

const (
	r0      = native.Resource
	timeout = 30 * time.Second
)

// Commands that start a program as a container would.
var (
	ownNetwork = []string{"unshare", "--net"}
	ownPIDs    = []string{"unshare", "--pid", "--fork", "--mount-proc"}
	ownUsers   = []string{"unshare", "--user", "--map-root-user"}
	noRights   = []string{"setpriv", "--bounding-set=-all", "--inh-caps=-all"}
	notRoot    = []string{"setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"}
)

// daemonBelow returns a program that starts the daemon by way of a command.
func daemonBelow(t *testing.T, starter ...string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "urbd")
	if err := os.WriteFile(path, []byte("#!/bin/sh\nexec "+strings.Join(starter, " ")+` urbd "$@"`+"\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	return path
}

// children returns the processes that one has started or adopted, also those that have ended.
func children(pid int) (all []int) {
	lists, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid))
	for _, list := range lists {
		text, _ := os.ReadFile(list)
		for word := range strings.FieldsSeq(string(text)) {
			child, _ := strconv.Atoi(word)
			all = append(all, child)
		}
	}
	return all
}

// onlyChild waits until a process has one child, which is not the one named by but.
func onlyChild(t *testing.T, pid, but int) (child int) {
	t.Helper()
	lab.Eventually(t, timeout, fmt.Sprint("one child of process ", pid), func() error {
		all := children(pid)
		if len(all) != 1 || all[0] == but {
			return fmt.Errorf("it has %v", all)
		}
		child = all[0]
		return nil
	})
	return child
}

func succeeds(t *testing.T, n *native.Node, args ...string) {
	t.Helper()
	lab.Eventually(t, timeout, strings.Join(args, " "), func() error { _, err := n.Try(args...); return err })
}

func says(t *testing.T, p *lab.Proc, text string, times int) {
	t.Helper()
	lab.Eventually(t, timeout, fmt.Sprintf("%d times %q", times, text), func() error {
		if log := p.Log(); strings.Count(log, text) != times {
			return fmt.Errorf("%s", log)
		}
		return nil
	})
}

// From another network namespace a tool has the rights that it has in the daemon's, and so has
// "urbd upgrade". It never reaches the daemon of another node.
func TestToolsInContainers(t *testing.T) {
	c := native.New(t, native.Options{Net: `cram-hmac-alg sha1; shared-secret "sesame";`})
	a := c.Nodes[0]
	for _, x := range []struct {
		name    string
		starter []string
		may     bool
	}{
		{"root", ownPIDs, true},
		{"root without capabilities, as process 1", slices.Concat(ownPIDs, noRights), false},
		{"root of a user namespace", slices.Concat(ownUsers, ownNetwork), false},
		{"another user", notRoot, false},
	} {
		run := func(args ...string) (string, error) { return a.Try(slices.Concat(ownNetwork, x.starter, args)...) }
		if text, err := run("urbdsetup", "show", r0); err != nil || !strings.Contains(text, "resource") || strings.Contains(text, "sesame") != x.may {
			t.Errorf("%s looks: %v\n%s", x.name, err, text)
		}
		if _, err := run("urbdsetup", "secondary", r0); (err == nil) != x.may {
			t.Errorf("%s changes: %v", x.name, err)
		}
		// The daemon checks the sender first, and then finds that the program is not urbd.
		if _, err := run("urbd", "upgrade", "/bin/false"); err == nil || strings.Contains(err.Error(), "not upgraded") != x.may {
			t.Errorf("%s upgrades: %v", x.name, err)
		}
	}
	a.Fails("env", "URBD_RUN_DIR=none", "unshare", "--net", "urbdsetup", "status")
	a.Kill()
	if o := a.Fails("urbdsetup", "status"); !strings.Contains(o.Stderr, "no urbd is running") {
		t.Errorf("without its daemon: %s", o.Stderr)
	}
	// The next daemon will bring the resource back, so none of these may claim to be done.
	for _, verb := range []string{"secondary", "disconnect", "detach", "down"} {
		if o := a.Fails("unshare", "--net", "urbdadm", verb, r0); !strings.Contains(o.Stderr, "r0 is still up") {
			t.Errorf("%s without a daemon: %s", verb, o.Stderr)
		}
	}
	a.Boot()
	a.Run("urbdadm", "down", r0)
	a.Kill()
	a.Run("urbdadm", "down", r0)
}

// During an upgrade a tool in another network namespace waits for the next daemon.
func TestToolsDuringUpgrades(t *testing.T) {
	a := native.New(t, native.Options{Nodes: []string{"alpha"}}).Nodes[0]
	tools := a.Start("tools", "unshare", "--net", "sh", "-c", "until [ -e /run/enough ]; do urbdsetup role r0; done; true")
	lab.Eventually(t, timeout, "the first answer", func() error {
		if tools.Log() == "" {
			return os.ErrNotExist
		}
		return nil
	})
	for range 3 {
		a.Upgrade()
	}
	a.Run("touch", "/run/enough")
	tools.Done(timeout)
	says(t, tools, "Could not connect", 0) // On a busy machine a dump may be told to ask again.
}

// A daemon without any network connects in the namespace of the tool that has added the path, and so
// do the daemons after it.
func TestConnectionsInTheCallersNetwork(t *testing.T) {
	c := native.New(t, native.Options{Down: true})
	a, b := c.Nodes[0], c.Nodes[1]
	a.Program = daemonBelow(t, ownNetwork...)
	a.Restart()
	t.Cleanup(func() { a.Daemon().End() }) // The lab finds a node's processes by their network namespace.
	c.Each(func(n *native.Node) { n.Run("urbdadm", "up", r0) })
	b.Await("the connection", (*native.Status).Met)
	b.Run("urbdadm", "new-current-uuid", "--clear-bitmap", r0+"/0")
	for _, replace := range []func(){func() {}, func() { a.Upgrade() }, func() { a.Kill(); a.Boot() }} {
		replace()
		c.InSync()
	}
	a.Run("urbdadm", "down", r0)
}

// events2 goes on with every next daemon, and reports changes that follow the replacement at once.
func TestEventsGoOn(t *testing.T) {
	c := native.New(t, native.Options{})
	a := c.Nodes[0]
	a.Run("urbdadm", "primary", r0)
	listeners := []*lab.Proc{a.Start("events", "urbdsetup", "events2"),
		a.Start("far-events", slices.Concat(ownPIDs, []string{"--kill-child"}, ownNetwork, []string{"urbdsetup", "events2"})...)}
	brief := a.Start("brief-events", "env", "URBD_EVENTS_PATIENCE=0", "urbdsetup", "events2")
	for _, l := range append(listeners, brief) {
		says(t, l, "exists -", 1)
	}
	for i, replace := range []func(){func() { a.Upgrade() }, a.Restart, func() { a.Kill(); a.Boot() }} {
		replace()
		succeeds(t, a, "urbd", "probe", "ready")
		a.Shell("urbdsetup secondary r0; urbdsetup primary r0")
		for _, l := range listeners {
			says(t, l, "change resource name:r0 role:Primary", i+1)
			says(t, l, "change resource name:r0 role:Secondary", i+1)
		}
	}
	for _, l := range listeners {
		for _, wrong := range []string{"destroy", "create", " disk:Diskless", "StandAlone", "lost"} {
			says(t, l, wrong, 0)
		}
	}
	if code := brief.Wait(timeout); code != 121 {
		t.Errorf("without a timeout: exit code %d", code)
	}

	// A daemon that has nothing to take over sends no event by which it could be noticed.
	a.Kill()
	a.Shell("rm -rf /run/urbd/*")
	a.Boot()
	for _, l := range listeners {
		says(t, l, "destroy resource name:r0", 1)
		l.End()
	}
}

// As process 1, urbd stays through an upgrade and a crash, leaves no zombie, and obeys SIGTERM.
func TestFirstProcess(t *testing.T) {
	c := native.New(t, native.Options{Nodes: []string{"alpha"}, Program: daemonBelow(t, ownPIDs...)})
	a := c.Nodes[0]
	a.Run("urbdadm", "primary", r0)
	first := onlyChild(t, a.Daemon().Pid(), 0)
	daemon := onlyChild(t, first, 0)
	var load native.Load
	load.Start(a, native.Minor(0, 0), 1)
	load.Await(t)

	a.Run("urbd", "upgrade") // The daemon cannot see this process.
	daemon = onlyChild(t, first, daemon)
	load.Await(t)
	load.End(t)

	if err := syscall.Kill(daemon, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	onlyChild(t, first, daemon)
	succeeds(t, a, "urbd", "probe", "ready")
	if role := a.Run("urbdadm", "role", r0); role != "Primary\n" {
		t.Errorf("after a crash: %s", role)
	}

	if err := syscall.Kill(first, syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	a.Daemon().Done(timeout)
	says(t, a.Daemon(), "all is closed", 2)
	a.Fails("urbd", "probe", "live")

	// The next container would not find what this one has served.
	o := a.Fails("urbd", "supervise", "--run-dir", "/etc/urbd-run") // The cell's /etc is an overlay.
	if !strings.Contains(o.Stderr, "would end with this container") {
		t.Errorf("a run directory in the image: %s", o.Stderr)
	}
}

// A new daemon is ready when the connections that were up are back. Later losses, and peers that
// were away before, do not count. It is live all the time.
func TestProbes(t *testing.T) {
	c := native.New(t, native.Options{})
	a, b := c.Nodes[0], c.Nodes[1]
	waits := func() {
		t.Helper()
		a.Run("urbd", "probe", "live")
		if o := a.Fails("urbd", "probe", "ready"); !strings.Contains(o.Stderr, b.Name+" was connected") {
			t.Fatalf("%s", o.Stderr)
		}
	}
	a.Run("urbd", "probe", "ready")
	a.Kill()
	b.Run("urbdadm", "disconnect", "--force", r0)
	a.Boot()
	waits()
	a.Restart()
	waits()
	b.Run("urbdadm", "connect", r0)
	succeeds(t, a, "urbd", "probe", "ready")

	b.Kill()
	a.Await("the loss of the peer", func(s *native.Status) bool { return !s.Connected() })
	a.Run("urbd", "probe", "ready")
	a.Restart()
	succeeds(t, a, "urbd", "probe", "ready")
}

// With handlers switched off, a resync does not ask them.
func TestHandlersDisabled(t *testing.T) {
	c := native.New(t, native.Options{DiskMB: 8, Program: daemonBelow(t, "env", "URBD_USERMODE_HELPER=disabled"),
		Disk: "resync-rate 100M;", More: `handlers { before-resync-target "false"; }`})
	b := c.Nodes[1]
	events := b.Start("events", "urbdsetup", "events2")
	says(t, events, "exists -", 1)
	b.Run("urbdadm", "invalidate", r0)
	lab.Eventually(t, timeout, "the resync", func() error {
		if log := events.Log(); !strings.Contains(log, "replication:SyncTarget") {
			return fmt.Errorf("%s", log)
		}
		return nil
	})
	c.InSync()
	says(t, events, "helper", 0)
}

// The chart's pod is ready on a node without ublk, and serves no socket in place of a block device.
func TestBlockDevicesOnly(t *testing.T) {
	c := native.New(t, native.Options{Nodes: []string{"alpha"}, DiskMB: 8, Down: true, Program: daemonBelow(t, "env", "URBD_BLOCK_DEVICES_ONLY=1")})
	a := c.Nodes[0]
	succeeds(t, a, "urbd", "probe", "ready")
	a.Run("urbdadm", "up", r0)
	if o := a.Fails("urbdadm", "primary", "--force", r0); !strings.Contains(o.Stderr, "modprobe ublk_drv") {
		t.Errorf("primary says %q", o.Stderr)
	}
	succeeds(t, a, "urbd", "probe", "ready")
	a.Fails("test", "-e", fmt.Sprintf("/run/urbd/nbd/%d.sock", native.Minor(0, 0)))
}

// The copied tools work under DRBD's names, also when they are copied again while one of them runs.
func TestCopyTools(t *testing.T) {
	a := native.New(t, native.Options{Nodes: []string{"alpha"}}).Nodes[0]
	a.Run("urbd", "copy-tools", "/var/lib/urbd/bin")
	says(t, a.Start("events", "/var/lib/urbd/bin/drbdsetup", "events2"), "exists -", 1)
	a.Run("urbd", "copy-tools", "/var/lib/urbd/bin")
	if role := a.Run("env", "PATH=/var/lib/urbd/bin", "drbdadm", "role", r0); role != "Secondary\n" {
		t.Errorf("role %q", role)
	}

	// A full disk does not fail the copy, on which the start of the daemon depends.
	a.Shell("mkdir /run/full; mount -t tmpfs -o size=4k full /run/full; urbd copy-tools /run/full 2>/run/said; grep -q 'Make room' /run/said")
	a.Shell(`mount -o remount,size=1g /run/full; urbd copy-tools /run/full; mount -o remount,size=$(du -sk /run/full | cut -f1)k /run/full
		urbd copy-tools /run/full 2>/run/said; test ! -s /run/said`)
}

// A connection has all its paths in one network namespace. When that namespace has lost its last process,
// the daemon lets go of it, and the connection can be made anew from another one.
func TestAbandonedNetwork(t *testing.T) {
	c := native.New(t, native.Options{Down: true})
	a := c.Nodes[0]
	a.Run("urbdsetup", "new-resource", r0, "0")
	a.Run("urbdsetup", "new-peer", r0, "9", "--_name=pod")
	pod := a.Start("pod", "unshare", "--net", "sh", "-c", "ip link set lo up && urbdsetup new-path "+r0+" 9 127.0.0.1:7001 127.0.0.1:7002 && "+
		"urbdsetup connect "+r0+" 9 && echo ready && exec sleep infinity")
	says(t, pod, "ready", 1)
	second := []string{"urbdsetup", "new-path", r0, "9", "127.0.0.1:7003", "127.0.0.1:7004"}
	if out, err := a.Try(second...); err == nil || !strings.Contains(out+err.Error(), "from one namespace") {
		t.Fatalf("a path from another namespace: %v: %s", err, out)
	}
	pod.End()
	lab.Eventually(t, timeout, "the path is removed", func() error {
		if out := a.Run("urbdsetup", "events2", "--now", r0); strings.Contains(out, ":7001") || !strings.Contains(out, "conn-name:pod connection:StandAlone") {
			return fmt.Errorf("%s", out)
		}
		return nil
	})
	a.Run(second...)
}
