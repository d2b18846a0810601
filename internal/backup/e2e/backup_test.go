package e2e

import (
	"os"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/scripts/test/native"
)

// Whatever the daemon remembers, only the differences are stored.
//
//urbd:short
func TestBackup_StoresOnlyChanges(t *testing.T) {
	c := native.New(t, native.Options{DiskMB: 16})
	alpha, beta, folder := c.Nodes[0], c.Nodes[1], t.TempDir()+"/r0"
	alpha.Run("urbdadm", "primary", r0)
	write(t, c, 0, 0, noise(0, 8*mib))
	adm(t, beta, "", "backup r0 "+folder, 0, "Read everything (8", "stored 8") // The rest is a hole below the loop device.
	for i, round := range []struct {
		before func()
		sender *native.Node
		read   string
	}{
		{func() {}, beta, "Read the changes (8"},
		{func() { beta.Upgrade() }, beta, "Read the changes (8"},
		{func() { beta.Kill(); beta.Boot() }, beta, "Read everything"},
		{func() {}, alpha, "Read everything"},
		{func() {}, beta, "Read everything"},
		{func() { beta.Shell("urbdadm down r0; urbdadm up r0") }, beta, "Read everything"},
	} {
		write(t, c, 0, int64(i)*mib, noise(byte(1+i), 2*block))
		round.before()
		c.InSync()
		adm(t, round.sender, "", "backup r0 "+folder, 0, round.read, "stored 8", "KiB. States")
		expectNewest(t, beta, folder, contentOf(t, c, 0))
	}
	adm(t, beta, "", "backup --check r0 "+folder+" --state 6", 0, "every block")
	adm(t, beta, "", "backup --list "+folder, 0, "Z-7  r0        beta", "--keep-last 3")
	// A new retention policy asks before it removes backups.
	before := statesIn(t, beta, folder)
	adm(t, beta, "", "--dry-run backup r0 "+folder+" --keep-monthly 12", 0, before[1].Name, before[2].Name)
	adm(t, beta, "no\n", "backup r0 "+folder+" --keep-monthly 12", 1, before[2].Name, "nothing was changed")
	adm(t, beta, "", "backup --pin 5 "+folder, 0, "is pinned")
	adm(t, beta, "yes\n", "backup --prune "+folder+" --keep-last 1", 0, before[1].Name, "States in the folder: 2.")
	// A damaged catalog is refused, and made again.
	beta.Run("sed", "-i", `s/"states"/"stater"/`, folder+"/catalog.json")
	adm(t, beta, "", "backup r0 "+folder, 2, "catalog.json cannot be used", "--repair")
	adm(t, beta, "", "backup --repair r0 "+folder, 0, "Z-5  r0        alpha", "pinned")
	beta.Run("mv", folder, folder+".away")
	adm(t, beta, "", "backup r0 "+folder, 1, "--anew")
	beta.Run("mv", folder+".away", folder)
	adm(t, beta, "", "backup r0 "+folder, 0)
	fillAndFree(t, c)
	// A terminal gets a bar.
	beta.Shell("mkdir -p /dev/pts; mount -t devpts -o newinstance own /dev/pts; ln -sf pts/ptmx /dev/ptmx")
	if out := beta.Run("script", "-qec", "urbdadm backup --check "+folder, "/dev/null"); !strings.Contains(out, "r0: checking [") {
		t.Errorf("a terminal shows %q", out)
	}
}

// fillAndFree backs up into a file system that has no room for any data twice, and that others fill to its last block.
func fillAndFree(t *testing.T, c *native.Cluster) {
	beta, disk := c.Nodes[1], t.TempDir()
	line := "backup r0 " + disk + "/r0"
	beta.Run("mount", "-t", "tmpfs", "-o", "size=17600k", "small", disk)
	adm(t, beta, "", line+" --keep-last 2", 0)
	write(t, c, 0, 8*mib, noise(20, 6*mib))
	for range 3 {
		adm(t, beta, "", line, 0)
	}
	write(t, c, 0, 0, noise(21, 2*mib))
	adm(t, beta, "", line, 0)
	write(t, c, 0, 2*mib, noise(22, 2*mib))
	adm(t, beta, "", line, 1, "no space left", "--prune")
	beta.Shell("! cat /dev/zero > " + disk + "/other")
	adm(t, beta, "", "backup --prune "+disk+"/r0 --keep-last 1 --yes", 0, "States in the folder: 1.")
	beta.Run("rm", disk+"/other")
	adm(t, beta, "", line, 0, "stored 2")
	adm(t, beta, "", "backup --check "+disk+"/r0", 0)
	beta.Run("umount", disk)
}

func TestBackup_Refusals(t *testing.T) {
	c := native.New(t, native.Options{Nodes: []string{"alpha", "beta", "gamma"}, Diskless: []string{"gamma"}, DiskMB: 16,
		More: "options { quorum majority; on-no-quorum io-error; }"})
	alpha, beta, gamma, folder := c.Nodes[0], c.Nodes[1], c.Nodes[2], t.TempDir()+"/r0"
	for line, said := range map[string]string{
		"r0": "give a resource and a folder", "all F": "one resource", "r0/0 F": "one resource", "r0 F --keep-daily x": "no number",
		"r0 F --keep-last 401": "at most 400", "r0 F --keep-last -1": "at most 400", "r0 F --state 1": "needs --check", "F --list --force": "does not go",
		"r0 F --scratch-limit x": "no size", "r0 a;b:F": "no name of a host", "--list F": "no such file", "r0 F/below/this": "no such file",
	} {
		adm(t, beta, "", "backup "+strings.ReplaceAll(line, "F", folder), 1, said)
	}
	adm(t, beta, "", "backup r1 "+folder, 4, "not up here")
	adm(t, beta, "", "--dry-run backup r0 "+folder, 0, "would be")
	beta.Run("test", "!", "-e", folder)
	adm(t, gamma, "", "backup r0 "+folder, 4)

	alpha.Run("urbdadm", "primary", r0)
	write(t, c, 0, 0, noise(1, mib))
	adm(t, beta, "", "backup r0 "+folder, 0)
	adm(t, beta, "", "backup --check r1 "+folder, 5)
	adm(t, beta, "", "backup --check "+folder+" --state 9", 1, "no backup or snapshot")

	lease := folder + "/sender-elsewhere-0"
	check(t, os.WriteFile(lease, nil, 0o600))
	adm(t, beta, "", "backup r0 "+folder, 3, "another backup is using")
	check(t, os.Remove(lease))

	beta.Cut()
	beta.Await("no quorum", func(s *native.Status) bool { return s.Quorum["0"] == "no" })
	adm(t, beta, "", "backup r0 "+folder+" --force", 4)

	beta.Run("qemu-io", "-c", "write 0 4k", folder+"/layers/1-0.qcow2")
	adm(t, alpha, "", "backup r0 "+folder, 2, "does not match its hash")
	adm(t, alpha, "", "backup --check "+folder, 2, "does not match its hash")
	write(t, c, 0, 0, noise(2, block)) // So the restore needs the damaged block.
	adm(t, alpha, "", "restore "+folder+" r0 --yes", 2, "Nothing was changed")
	adm(t, alpha, "", "backup r0 "+folder, 0, "intact again")
	adm(t, alpha, "", "backup --check "+folder, 0)
}

// Without quorum, only the generations tell that a node has been left behind, or has gone its own way.
func TestBackup_GoesByGenerations(t *testing.T) {
	c := native.New(t, native.Options{DiskMB: 16})
	alpha, beta, folder := c.Nodes[0], c.Nodes[1], t.TempDir()+"/r0"
	alpha.Run("urbdadm", "primary", r0)
	write(t, c, 0, 0, noise(1, mib))
	adm(t, beta, "", "backup r0 "+folder, 0)
	beta.Cut()
	c.Each(func(n *native.Node) { n.Await("the loss of the peer", (*native.Status).Alone) })
	write(t, c, 0, 0, noise(2, block))
	adm(t, alpha, "", "backup r0 "+folder, 0)
	adm(t, beta, "", "backup r0 "+folder, 4, "may be old")
	beta.Run("urbdadm", "primary", "--force", r0)
	use(t, c, 1, 0, func(client *native.Client) { check(t, client.Do(native.Write, 0, 0, noise(3, block))) })
	adm(t, beta, "", "backup r0 "+folder, 5, "split brain")
	adm(t, beta, "", "backup r0 "+folder+" --force", 0, "stored 4")
}

func TestBackup_RepeatedAfterKills(t *testing.T) {
	c := native.New(t, native.Options{DiskMB: 16})
	beta, folder := c.Nodes[1], t.TempDir()+"/r0"
	c.Nodes[0].Run("urbdadm", "primary", r0)
	write(t, c, 0, 0, noise(0, 8*mib))
	line, kills := "backup r0 "+folder+" --keep-last 1", 0
	for nth := 1; nth < 24; nth++ {
		write(t, c, 0, int64(nth)*block*50, noise(byte(nth), 3*block))
		out, err := beta.Exec(timeout, "", killedAt("fsync", strconv.Itoa(nth), line)...)
		check(t, err)
		if out.Status == 128+int(unix.SIGKILL) {
			kills++
		} else if out.Status != 0 {
			t.Fatalf("after a kill: %+v", out)
		}
	}
	if kills < 4 {
		t.Errorf("only %d backups were killed", kills)
	}
	adm(t, beta, "", line, 0, "States in the folder: 1.")
	expectNewest(t, beta, folder, contentOf(t, c, 0))
}
