// Package clients has tests of programs that use a volume's NBD socket while its daemon
// ends and another one comes.
package clients

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

func TestMain(m *testing.M) { native.Main(m) }

const timeout = 60 * time.Second

// deserter says that it is ready to take over, and ends when it has to.
const deserter = `#!/bin/bash
echo '{"Version":"deserter","Level":6}' >&3
read -t 1 -u 3
exit 5
`

// A daemon is replaced under clients that notice nothing: by a restart, by an upgrade, and
// by one that fails.
//
//urbd:short
func TestReplaced(t *testing.T) {
	c := native.New(t, native.Options{})
	a, b := c.Nodes[0], c.Nodes[1]
	a.Run("urbdadm", "primary", native.Resource)
	if text := a.Run("urbdadm", "status", "--json"); !strings.Contains(text, `"socket": "/run/urbd/nbd/10.sock"`) {
		t.Errorf("status does not name the socket:\n%s", text)
	}
	uri := a.URI(native.Minor(0, 0))
	idle := a.Start("qemu-io", "qemu-io", "-f", "raw", "-c", "write -P 7 41M 1M", "-c", "sleep 4000", "-c", "read -P 7 41M 1M", uri)
	a.WriteFile("/etc/deserter", deserter)
	a.Run("chmod", "755", "/etc/deserter")
	fails := func() { a.Fails("urbd", "upgrade", "/etc/deserter") }
	upgrade := func() { t.Log(strings.TrimSpace(a.Run("urbd", "upgrade"))) }
	// A load takes 5 s. A step that it did not outlast is taken again, under the next one.
	for steps := []func(){a.Restart, a.Restart, a.Restart, fails, upgrade, upgrade, upgrade}; len(steps) > 0; {
		load := a.Start("fio", "fio", "--name=load", "--ioengine=nbd", "--uri="+uri, "--rw=randwrite", "--bsrange=4k-64k", "--iodepth=16",
			"--size=40M", "--rate=,8m", "--verify=crc32c", "--verify_fatal=1", "--verify_state_save=0")
		for len(steps) > 0 && load.Running() {
			steps[0]()
			if load.Running() {
				steps = steps[1:]
			}
		}
		load.Done(timeout)
	}
	idle.Done(timeout)
	if strings.Contains(idle.Log(), "failed") {
		t.Error(idle.Log())
	}
	b.Await("equal disks", (*native.Status).Synced)
	a.Run("urbdadm", "secondary", native.Resource)
}

// QEMU connects again to the daemon that comes after a crash, and repeats what was not
// answered.
func TestCrash(t *testing.T) {
	c := native.New(t, native.Options{})
	a := c.Nodes[0]
	a.Run("urbdadm", "primary", native.Resource)
	qemu := a.Start("qemu-io", "qemu-io", "--image-opts", "driver=nbd,reconnect-delay=30,server.type=unix,server.path=/run/urbd/nbd/by-res/"+native.Resource+"/0",
		"-c", "write -P 7 0 1M", "-c", "sleep 1000", "-c", "read -P 7 0 1M", "-c", "write -P 8 1M 1M")
	lab.Eventually(t, timeout, "a client", func() error {
		if text := a.Run("urbdadm", "status", native.Resource); !strings.Contains(text, "open:yes") {
			return errors.New(text)
		}
		return nil
	})
	a.Kill()
	a.Boot()
	qemu.Done(timeout)
	if strings.Contains(qemu.Log(), "failed") {
		t.Error(qemu.Log())
	}
}
