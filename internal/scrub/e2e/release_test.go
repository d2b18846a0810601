package e2e

import (
	"encoding/json"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/scripts/gotool"
	"github.com/urbd/urbd/scripts/test/native"
)

// The record of a repair by 0.4 is known after a reboot with this tree, and the blocks that it has saved undo it.
func TestStoredBy04(t *testing.T) {
	released := native.Release(t, gotool.Release04)
	c := native.New(t, native.Options{DiskMB: 16, NoTimeouts: true, Program: filepath.Join(released, "urbd")})
	alpha, beta := c.Nodes[0], c.Nodes[1]
	fill(t, c, 2).Close()
	put(t, beta.Disk(0), corrupt(1), mib)
	alpha.Run(filepath.Join(released, "urbdadm"), "scrub", r0, "--keep", alpha.Name)
	diskHas(t, 0, pattern(0, 2*mib), beta)
	var all map[string]control.Scrubs // This tree's urbdadm does not ask a daemon of 0.4.
	text := alpha.Run(filepath.Join(released, "urbdadm"), "scrub", r0, "--status", "--json")
	if err := json.Unmarshal([]byte(text), &all); err != nil || all[r0].Latest == nil || !isFinished(all[r0].Latest) {
		t.Fatalf("0.4 has not finished its scrub (%v): %s", err, text)
	}
	stored := all[r0].Latest
	for _, n := range c.Nodes {
		n.Run("urbdadm", "down", r0)
		n.Program = ""
		n.Restart()
	}

	alpha.Run("urbdadm", "up", r0) // Its peer is still down, and cannot tell it the record.
	if opened := awaitLatest(t, alpha, "it has ended", isFinished); stored.Repaired != 1 || !reflect.DeepEqual(opened, stored) {
		t.Errorf("0.4 has stored %+v, and this tree reads %+v", stored, opened)
	}
	beta.Run("urbdadm", "up", r0)
	c.InSync()
	alpha.Run("urbdadm", "primary", r0)
	scrub(t, alpha, "r0 --list-saved -v", 0, "has saved 1 block", "at offset 1048576 of volume 0, from beta")
	scrub(t, alpha, "r0 --undo", 0, "undone: 1 block")
	diskHas(t, mib, corrupt(1), alpha, beta)
}

// A node of the last release and one of this tree tell each other of the scrubs that they run.
func TestBesideLastRelease(t *testing.T) {
	released := native.Release(t, gotool.Upgradable[0])
	c := native.New(t, native.Options{DiskMB: 16, NoTimeouts: true})
	alpha, beta := c.Nodes[0], c.Nodes[1]
	beta.Run("urbdadm", "down", r0)
	beta.Program = filepath.Join(released, "urbd")
	beta.Restart()
	beta.Run(filepath.Join(released, "urbdadm"), "up", r0)
	c.InSync()
	var last uint64
	for _, pair := range [][2]*native.Node{{alpha, beta}, {beta, alpha}} {
		runner, listener := pair[0], pair[1]
		runner.Run("urbdadm", "scrub", r0)
		last = awaitLatest(t, listener, "the scrub of "+runner.Name+" has ended", func(s *control.Scrub) bool { return isFinished(s) && s.ID > last }).ID
	}
}
