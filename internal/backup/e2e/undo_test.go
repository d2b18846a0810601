package e2e

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/urbd/urbd/scripts/gotool"
	"github.com/urbd/urbd/scripts/test/native"
)

//urbd:short
func TestRestore_WritesOnlyWhatDiffers(t *testing.T) {
	c, folder := native.New(t, native.Options{Volumes: 2, DiskMB: 16}), t.TempDir()+"/r0"
	alpha := c.Nodes[0]
	alpha.Run("urbdadm", "primary", r0)
	write(t, c, 0, 0, noise(0, 3*mib))
	write(t, c, 1, mib, noise(1, 3*mib))
	want := [2][]byte{contentOf(t, c, 0), contentOf(t, c, 1)}
	adm(t, c.Nodes[1], "", "backup r0 "+folder, 0)
	change := func() {
		write(t, c, 0, 5*block, noise(2, block))
		write(t, c, 1, 9*mib, noise(3, 2*block)) // The backup has zeroes there.
	}
	restore := "urbdadm restore vault:" + folder + " r0 --yes"
	for line, written := range map[string]string{
		throughSSH(t, "urbdadm") + restore:                                                         "12",
		throughSSH(t, "urbdadm") + restore + " --full":                                             "31",
		throughSSH(t, filepath.Join(native.Release(t, gotool.Upgradable[0]), "urbdadm")) + restore: "12",
	} {
		change()
		if said := alpha.Run("sh", "-c", line); !strings.Contains(said, "\n"+written) {
			t.Errorf("%s says: %s", line, said)
		}
		expectVolumes(t, c, want)
	}

	// The disks of a new resource may differ where nothing has been written, so it gets every block.
	c.Each(func(n *native.Node) { n.Shell("urbdadm down r0; urbdadm create-md --force r0") })
	c.Each(func(n *native.Node) { n.Run("urbdadm", "up", r0) })
	alpha.Shell("urbdadm wait-connect r0; urbdadm new-current-uuid --clear-bitmap r0/0 r0/1")
	c.InSync()
	alpha.Run("urbdadm", "primary", r0)
	adm(t, alpha, "", "restore "+folder+" r0 --yes", 0, "\n31")
	expectVolumes(t, c, want)
}

func TestRestore_DoesNotCountLongHolesAsWritten(t *testing.T) {
	c, folder := native.New(t, native.Options{DiskMB: 144}), t.TempDir()+"/r0"
	alpha := c.Nodes[0]
	alpha.Run("urbdadm", "primary", r0)
	write(t, c, 0, 130*mib, noise(0, block))
	adm(t, alpha, "", "backup r0 "+folder, 0)
	write(t, c, 0, 130*mib, noise(1, 3*block))
	write(t, c, 0, mib, noise(2, block))
	adm(t, alpha, "", "restore "+folder+" r0 --yes", 0, "\n12", "has 130", "long holes")
	expectNewest(t, alpha, folder, contentOf(t, c, 0))
}

// The last release prunes no snapshot of this tree. The Primary takes one also if ssh leads to no other node.
func TestSnapshot_OutlastsTheRetentionOfTheLastRelease(t *testing.T) {
	c, folder, noSSH := native.New(t, native.Options{DiskMB: 16}), t.TempDir()+"/r0", t.TempDir()
	alpha, old := c.Nodes[0], filepath.Join(native.Release(t, gotool.Upgradable[0]), "urbdadm")
	check(t, os.WriteFile(noSSH+"/ssh", []byte("#!/bin/sh\nexit 255\n"), 0o755))
	alone := "PATH=" + noSSH + ":$PATH urbdadm "
	alpha.Run("urbdadm", "primary", r0)
	write(t, c, 0, 0, noise(0, mib))
	want := contentOf(t, c, 0)
	alpha.Shell(alone + "snapshot r0 first --to " + folder)
	for i := range 3 {
		write(t, c, 0, 0, noise(byte(1+i), 2*block))
		alpha.Run(old, "backup", r0, folder, "--keep-last", "1", "--yes")
	}
	alpha.Shell(old + " backup --prune " + folder + "; rm " + folder + "/catalog.json; " + old + " backup --repair r0 " + folder)
	if states := statesIn(t, alpha, r0); len(states) != 2 {
		t.Errorf("the folder has the states %v", states)
	}
	if said := alpha.Run("sh", "-c", alone+"rollback r0 first --yes"); !strings.Contains(said, ". 8") {
		t.Errorf("the rollback says: %s", said)
	}
	if !bytes.Equal(contentOf(t, c, 0), want) {
		t.Error("the volume does not have the snapshot")
	}

	// A Secondary cannot have the Primary flush without ssh, or through an agent that is refused.
	beta, refused := c.Nodes[1], filepath.Join(native.Release(t, gotool.Release05), "urbdadm")
	check(t, os.WriteFile(noSSH+"/old", []byte("#!/bin/sh\nexec "+refused+" init-node\n"), 0o755))
	for relay, said := range map[string]string{"": "ssh has failed", "cp " + noSSH + "/old " + noSSH + "/ssh; ": tooOld} {
		check(t, os.WriteFile(noSSH+"/ssh", []byte("#!/bin/sh\nexit 255\n"), 0o755))
		if out := beta.Fails("sh", "-c", relay+alone+"snapshot r0 second --to "+folder); !strings.Contains(out.Stderr, "the Primary has to take part") || !strings.Contains(out.Stderr, said) {
			t.Errorf("%+v", out)
		}
	}
}
