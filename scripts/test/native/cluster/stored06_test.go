package cluster

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/urbd/urbd/scripts/gotool"
	"github.com/urbd/urbd/scripts/test/native"
)

// The programs of 0.6 store checksums, a snapshot and the keys of the peers. This tree goes by all of them after a
// restart. The packages restic and notifyfile have samples of what 0.6 stores there.
func TestStoredBy06(t *testing.T) {
	dir := native.Release(t, gotool.Release06)
	released, noSSH := versionIn(dir), t.TempDir()
	c, a, b := two(t, native.Options{Program: released.daemon, LastingVotes: true, Down: true})
	c.Each(func(n *native.Node) { n.Run(released.adm, "create-md", "--force", r0) })
	c.Up()
	a.Shell("printf '#!/bin/sh\\nexit 255\\n' >" + noSSH + "/ssh; chmod +x " + noSSH + "/ssh")
	alone := "PATH=" + noSSH + ":$PATH "
	mustPromoteAndWrite(t, c, 0, 0x11)
	a.Shell(alone + released.adm + " snapshot r0 first --to " + filepath.Join(t.TempDir(), r0))
	mustPromoteAndWrite(t, c, 0, 0x22)
	awaitRemembered(t, c)
	keys := a.Run("cat", nodeKey, knownPeers)
	restartAsThisTree(c)

	c.Each(func(n *native.Node) { n.Run("urbdadm", "up", r0) })
	c.InSync()
	(&rolling{Cluster: c, t: t}).promote(0)
	writeBehindDaemon(t, a, filledBlock(0x33), 0)
	block := make([]byte, 4096)
	if err := onFirstBlock(c, 0, native.Read, block); err != nil || block[0] != 0x22 {
		t.Errorf("the checksum has not caught the corrupt block: %#x, %v", block[0], err)
	}
	a.Shell(alone + "urbdadm rollback r0 first --yes")
	bothDisksHold(t, c, 0x11)
	if now := a.Run("cat", nodeKey, knownPeers); now != keys {
		t.Errorf("the keys were\n%s\nand are\n%s", keys, now)
	}

	t.Log("A file of peers that is missing at the start comes back, and excuses no secret.")
	b.Run("urbdadm", "down", r0)
	b.Kill()
	b.Run("rm", knownPeers)
	b.Boot()
	b.Run("urbdadm", "up", r0)
	awaitRemembered(t, c)
	if text := b.Run("cat", knownPeers); strings.Contains(text, "excuses_secret") {
		t.Errorf("the file has %s", text)
	}
}
