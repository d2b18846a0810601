//go:build ecosystem

package ecosystem

import (
	"os/exec"
	"regexp"
	"syscall"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

const reactorConf = `statistics-poll-interval = 1
[[log]]
level = "debug"
[[prometheus]]
enums = true
address = "127.0.0.1:9942"
[[promoter]]
[promoter.resources.r0]
runner = "shell"
start = ["drbdsetup primary r0", "touch /run/the-service"]
stop = ["rm -f /run/the-service", "drbdsetup secondary --force r0"]
`

// drbd-reactor itself starts a service, leaves it alone while daemons are replaced, and moves it
// from a node that is cut off.
func TestReactor_Itself(t *testing.T) {
	if _, err := exec.LookPath("drbd-reactor"); err != nil {
		t.Skip("no drbd-reactor in PATH, and Debian has none: TestReactor_Questions stands in")
	}
	o := forPromoter
	o.PingInt = 10
	c := cluster(t, o)
	a, b := c.Nodes[0], c.Nodes[1]
	var reactors []*lab.Proc
	for _, n := range []*native.Node{a, b} {
		n.WriteFile("/run/reactor.toml", reactorConf)
		// The nodes have no systemd. It is asked to reload, and whether the service runs.
		n.Shell(`printf '#!/bin/sh\n[ -e /run/the-service ] && echo ActiveState=active || echo ActiveState=inactive' >/usr/sbin/systemctl; chmod +x /usr/sbin/systemctl`)
		reactors = append(reactors, n.Start("reactor", "drbd-reactor", "--config", "/run/reactor.toml"))
		says(t, a, "the-service", true, "ls", "/run")
	}
	metric := func(n *native.Node, text string) {
		t.Helper()
		says(t, n, text, true, fetch("9942/metrics")...)
	}
	metric(b, `drbd_version{kmod="9.`)
	metric(a, `drbd_resource_role="Primary"} 1`)

	a.Daemon().Signal(syscall.SIGTERM)
	a.Daemon().Done(timeout)
	lab.Stays(t, 3*time.Second, "the peer waits for the next daemon", func() error {
		_, err := b.Try("test", "!", "-e", "/run/the-service")
		return err
	})
	a.Boot()
	c.InSync()
	b.Upgrade()
	c.InSync()
	a.Upgrade()
	c.InSync()
	write(t, a, native.Minor(0, 0), 0, "before")
	metric(a, `drbd_device_written_bytes_total{name="r0",volume="0",minor="10"} 4096`)
	a.Run("test", "-e", "/run/the-service")

	a.Cut()
	says(t, b, "the-service", true, "ls", "/run")
	says(t, a, "the-service", false, "ls", "/run")
	holds(t, b, native.Minor(1, 0), 0, "before")
	write(t, b, native.Minor(1, 0), 0, "after")
	a.Reconnect()
	c.InSync()

	reactors[1].Signal(syscall.SIGTERM)
	reactors[1].Done(timeout)
	b.Run("drbdsetup", "secondary", "r0")
	says(t, a, "the-service", true, "ls", "/run")
	holds(t, a, native.Minor(0, 0), 0, "after")
	for _, r := range reactors {
		if line := regexp.MustCompile(`.*(could not parse line '(exists|create|change|destroy)|IGNORING).*`).FindString(r.Log()); line != "" {
			t.Error(line)
		}
	}
}
