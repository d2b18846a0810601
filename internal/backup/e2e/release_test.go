package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/urbd/urbd/scripts/gotool"
	"github.com/urbd/urbd/scripts/test/native"
)

func TestStoredBy04(t *testing.T) { openFolderOf(t, gotool.Release04) }

func TestStoredBy05(t *testing.T) { openFolderOf(t, gotool.Release05) }

// A folder that an old release has filled is listed, checked, restored from and added to. Its programs are refused.
func openFolderOf(t *testing.T, commit string) {
	released := native.Release(t, commit)
	c, folder := native.New(t, native.Options{DiskMB: 16, Program: filepath.Join(released, "urbd")}), t.TempDir()+"/r0"
	alpha, file := c.Nodes[0], t.TempDir()+"/image"
	alpha.Run("urbdadm", "primary", r0)
	var states [2][]byte
	for i := range states {
		write(t, c, 0, int64(i)*mib+3*block, noise(byte(i), 2*mib))
		states[i] = contentOf(t, c, 0)
		alpha.Run(filepath.Join(released, "urbdadm"), "backup", r0, folder)
	}
	old := filepath.Join(released, "urbdadm")
	adm(t, alpha, "", "backup r0 "+t.TempDir()+"/r0", 4, "the daemon"+tooOld)
	for _, n := range c.Nodes {
		n.Run("urbdadm", "down", r0)
		n.Program = ""
		n.Restart()
	}
	c.Each(func(n *native.Node) { n.Run("urbdadm", "up", r0) })
	c.InSync()
	alpha.Run("urbdadm", "primary", r0)

	listed := statesIn(t, alpha, folder)
	if len(listed) != len(states) {
		t.Fatalf("the folder has the states %v", listed)
	}
	adm(t, alpha, "", "backup --check "+folder, 0)
	for i, state := range listed {
		adm(t, alpha, "", "restore "+folder+" --state "+state.Name+" "+file+" --yes", 0)
		expectStart(t, file, states[i])
	}
	write(t, c, 0, 9*mib, noise(7, mib))
	adm(t, alpha, "", "backup r0 "+folder, 0)
	expectNewest(t, alpha, folder, contentOf(t, c, 0))

	other := t.TempDir() + "/r0"
	refusals := [][2]string{
		{old + " backup r0 " + other, "the program that asks for the view" + tooOld},
		{throughSSH(t, old) + "urbdadm backup r0 vault:" + other, "the backup's receiver" + tooOld},
		{throughSSH(t, old) + "urbdadm backup --list vault:" + other, "the backup's receiver" + tooOld},
	}
	if commit == gotool.Release04 {
		refusals = append(refusals, [2]string{old + " backup --list " + folder, "the folder has format 2"})
	}
	for _, c := range refusals {
		if said := alpha.Fails("sh", "-c", c[0]).Stderr; !strings.Contains(said, c[1]) {
			t.Errorf("%s says: %s", c[0], said)
		}
	}
}

const tooOld = " runs urbd 0.5 or older"

// throughSSH returns the start of a command line whose ssh leads to a receiver on the same machine.
func throughSSH(t *testing.T, receiver string) string {
	dir := t.TempDir()
	check(t, os.WriteFile(dir+"/ssh", []byte("#!/bin/sh\nexec "+receiver+" backup-node\n"), 0o755))
	return "PATH=" + dir + ":$PATH "
}

// The last release and this tree take turns in one folder: as the daemon, as the owner of the view, and as either end of a link.
func TestBesideLastRelease(t *testing.T) {
	released := native.Release(t, gotool.Upgradable[0])
	c, folder := native.New(t, native.Options{DiskMB: 16, Checksums: true, Program: filepath.Join(released, "urbd")}), t.TempDir()+"/r0"
	alpha, old, file := c.Nodes[0], filepath.Join(released, "urbdadm"), t.TempDir()+"/image"
	alpha.Run("urbdadm", "primary", r0)
	adm(t, alpha, "", "backup r0 "+folder+" --keep-last 1", 0)
	adm(t, alpha, "", "backup --pin 1 "+folder, 0)
	for round := range 2 {
		for i, tool := range []string{throughSSH(t, old) + "urbdadm", throughSSH(t, "urbdadm") + old} {
			write(t, c, 0, int64(i)*mib, noise(byte(1+2*round+i), block))
			alpha.Shell(tool + " backup r0 vault:" + folder)
			if len(statesIn(t, alpha, folder)) != 2 {
				t.Fatalf("%s has not kept just the pin and the newest state", tool)
			}
			alpha.Shell(tool + " backup --check vault:" + folder + "; " + tool + " restore vault:" + folder + " " + file + " --yes")
			expectStart(t, file, contentOf(t, c, 0))
		}
		if round == 0 {
			alpha.Upgrade()
			c.InSync()
		}
	}
}
