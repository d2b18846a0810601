package cluster

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

func TestScenario_invalid_names(t *testing.T) {
	n := unconnected(t, 2, native.Options{}).Nodes[0]
	n.Run("urbdsetup", "new-resource", r0, "0")
	before := n.Run("urbdsetup", "show")
	for _, name := range []string{"", "a/b", "a b", "a\tb", "a\nb", "a\x1bb"} {
		refuses(t, n, "name", "urbdsetup", "new-resource", name, "0")
		refuses(t, n, "name", "urbdsetup", "rename-resource", r0, name)
	}
	if after := n.Run("urbdsetup", "show"); after != before {
		t.Errorf("before:\n%s\nafter:\n%s", before, after)
	}
}

// A Primary in use is renamed twice, and a new daemon knows it by the last name.
func TestScenario_rename(t *testing.T) {
	c, a, _ := two(t, native.Options{})
	a.Run("urbdadm", "primary", r0)
	var load native.Load
	load.Start(a, native.Minor(0, 0), 1)
	events := a.Start("events", "urbdsetup", "events2")
	told := func(line string) {
		t.Helper()
		lab.Eventually(t, 30*time.Second, line, func() error {
			if log := events.Log(); !strings.Contains(log, line) {
				return errors.New(log)
			}
			return nil
		})
	}
	told("exists -")
	name := r0
	for _, to := range []string{"one", "two"} {
		a.Run("urbdsetup", "rename-resource", name, to)
		told("rename resource name:" + name + " new_name:" + to)
		a.Fails("urbdsetup", "status", name)
		a.Run("test", "-S", "/run/urbd/nbd/by-res/"+to+"/0", "-a", "!", "-e", "/run/urbd/nbd/by-res/"+name)
		load.Await(t)
		name = to
	}
	load.End(t)
	a.Run("urbdsetup", "secondary", name)
	told("change resource name:two role:Secondary")
	if log := events.Log(); strings.Contains(log, "create ") || strings.Contains(log, "destroy ") {
		t.Errorf("objects came or went:\n%s", log)
	}
	events.Kill()
	a.Kill()
	a.Boot()
	a.Run("urbdsetup", "rename-resource", name, r0)
	c.Compare(&load, nil, native.Minor(0, 0))
}

// holdings are the kinds of files that a daemon has open, and those in its run directory, but
// for the links to configuration files, the lock of adjust and the note of absent handlers, which are urbdadm's.
func holdings(n *native.Node) []string {
	all := strings.Fields(n.Run("find", "/run/urbd", "!", "-type", "d", "!", "-name", "drbd-*.conf", "!", "-name", "adjust.lock", "!", "-name", "absent-handlers.json"))
	dir := fmt.Sprintf("/proc/%d/fd/", n.Daemon().Pid())
	fds, _ := os.ReadDir(dir) // of a daemon that has ended there are none, which is a difference
	for _, fd := range fds {
		if to, err := os.Readlink(dir + fd.Name()); err == nil {
			all = append(all, strings.TrimRight(to, "[0123456789]"))
		}
	}
	slices.Sort(all)
	return all
}

func TestScenario_ref_count(t *testing.T) {
	c := unconnected(t, 2, native.Options{})
	c.Configure(withPaths(c, v4, v6))
	before := map[*native.Node][]string{}
	for _, n := range c.Nodes {
		before[n] = holdings(n)
	}
	everywhere(c, "up", r0)
	meshed(c)
	c.Nodes[0].Run("urbdadm", "primary", "--force", r0)
	replicates(t, c, 0)
	for _, n := range c.Nodes {
		n.Run("urbdadm", "down", r0)
		lab.Eventually(t, 10*time.Second, n.Name+": nothing left", func() error {
			if now := holdings(n); !slices.Equal(now, before[n]) {
				return fmt.Errorf("it has %v, and had %v", now, before[n])
			}
			return nil
		})
	}
}

// A daemon, its tools and its connections are those of one network namespace.
func TestScenario_net_namespaces(t *testing.T) {
	c, _, _ := two(t, native.Options{})
	replicates(t, c, 0)
	const streams = `[ "$(ss -Htn state established | grep -c :7789)" = %d ]`
	c.Each(func(n *native.Node) { n.Shell(fmt.Sprintf(streams, 2)) })
	if err := c.TryRoot("sh", "-c", fmt.Sprintf(streams, 0)); err != nil {
		t.Errorf("streams outside of the nodes: %v", err)
	}
	if c.TryRoot("urbdsetup", "status", r0) == nil {
		t.Error("the resource is seen outside of the nodes")
	}
}

// A connection refuses a path from a second namespace, and goes on as it was, also after a restart of the
// daemon. It is lost when its interface is moved out of the daemon's namespace.
func TestScenario_net_namespaces_config_change(t *testing.T) {
	c, a, b := two(t, native.Options{})
	before := a.Run("urbdsetup", "show")
	_, err := a.Try("unshare", "--net", "urbdsetup", "new-path", r0, "1", v6(a), v6(b))
	if err == nil || !strings.Contains(err.Error(), "from one namespace") {
		t.Errorf("a path from another namespace: %v", err)
	}
	a.Restart()
	c.InSync()
	if after := a.Run("urbdsetup", "show"); after != before {
		t.Errorf("before:\n%s\nafter:\n%s", before, after)
	}
	a.Run("ip", "link", "set", "eth0", "netns", fmt.Sprint(os.Getpid()))
	c.Each(func(n *native.Node) { n.Await("loss of the peer", (*native.Status).Alone) })
	everywhere(c, "down", r0)
}

// Sections "floating" find their node by its address.
func TestFloating(t *testing.T) {
	c := unconnected(t, 3, native.Options{})
	text, mesh := "", ""
	for i, n := range c.Nodes {
		text += fmt.Sprintf("floating %s:7789 { node-id %d; device minor %d; disk %s; meta-disk internal; }\n", n.Addr, i, native.Minor(i, 0), n.Disk(0).Path)
		for _, o := range c.Nodes[:i] {
			mesh += fmt.Sprintf("connection { address %s:7789; address %s:7789; }\n", o.Addr, n.Addr)
		}
	}
	c.Each(func(n *native.Node) { n.WriteFile("/etc/urbd.conf", "resource r0 {\n"+text+mesh+"}\n") })
	c.Nodes[1].WriteFile("/etc/urbd.conf", c.Nodes[1].Run("urbdadm", "dump", r0))
	everywhere(c, "up", r0)
	meshed(c)
	c.Nodes[2].Run("urbdadm", "primary", "--force", r0)
	replicates(t, c, 2)
	if plan := c.Nodes[0].Run("urbdadm", "--dry-run", "adjust", r0); plan != "" {
		t.Errorf("adjust would do\n%s", plan)
	}
}
