package e2e

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// backedUp returns a pair with two volumes and a spare disk, whose first node is Primary. The folder's one backup has want, and
// the volumes have been overwritten since.
func backedUp(t *testing.T) (c *native.Cluster, folder string, want [2][]byte) {
	c, folder = native.New(t, native.Options{Volumes: 2, Spare: 1, DiskMB: 16}), t.TempDir()+"/r0"
	c.Nodes[0].Run("urbdadm", "primary", r0)
	for v := range want {
		write(t, c, v, 3*block, noise(byte(v), 3*mib))
		write(t, c, v, 9*mib, noise(byte(v), 512))
		want[v] = contentOf(t, c, v)
	}
	adm(t, c.Nodes[1], "", "backup r0 "+folder, 0)
	for v := range want {
		write(t, c, v, 0, noise(9, len(want[v])))
	}
	return c, folder, want
}

func expectVolumes(t *testing.T, c *native.Cluster, want [2][]byte) {
	t.Helper()
	for v := range want {
		if !bytes.Equal(contentOf(t, c, v), want[v]) {
			t.Fatalf("volume %d does not have what it should", v)
		}
	}
}

func TestRestore_ToEachKindOfTarget(t *testing.T) {
	c, folder, want := backedUp(t)
	alpha, beta, file := c.Nodes[0], c.Nodes[1], t.TempDir()+"/image"
	adm(t, beta, "", "backup r0 "+folder, 0)
	from := "restore " + folder + " --state 1 "

	adm(t, beta, "", from+file+" --volume 0", 0)
	expectStart(t, file, want[0])
	check(t, os.Chmod(file, 0o640))
	adm(t, beta, "yes\n", from+file+" --volume 1", 0, "are overwritten")
	expectStart(t, file, want[1])
	if info, err := os.Stat(file); err != nil || info.Mode() != 0o640 || info.Size() != int64(len(want[1])) {
		t.Errorf("the file is %+v (%v)", info, err)
	}

	disk := beta.Disk(2).Path
	check(t, os.WriteFile(disk, noise(7, 16*mib), 0))
	adm(t, beta, "", from+disk+" --volume 1 --yes", 0)
	expectStart(t, disk, want[1])

	later := contentOf(t, c, 0)
	adm(t, alpha, "yes\n", from+"r0 --volume 1", 0, "on all its nodes")
	expectVolumes(t, c, [2][]byte{later, want[1]})
	adm(t, alpha, "", from+"r0 --yes", 0)
	expectVolumes(t, c, want)
	adm(t, beta, "", "backup r0 "+folder, 0)
	expectNewest(t, beta, folder, want[0])
}

func TestRestore_Refusals(t *testing.T) {
	c, folder, _ := backedUp(t)
	alpha, beta, dir := c.Nodes[0], c.Nodes[1], t.TempDir()
	before := [2][]byte{contentOf(t, c, 0), contentOf(t, c, 1)}
	from := "restore " + folder + " "
	check(t, os.WriteFile(dir+"/image", []byte("precious"), 0o600))
	for line, said := range map[string]string{
		"":                                 "give a folder and a target",
		"r0":                               "Add --yes",
		"r1 --yes":                         "Write ./r1 if you mean a file",
		"r0/0 --yes":                       "--volume",
		"r0 --yes --volume 2":              "no volume 2",
		"r0 --yes --state 2":               "no backup or snapshot",
		dir + "/image --yes":               "choose it with --volume",
		dir + "/image --volume 0":          "Add --yes",
		dir + " --volume 0 --yes":          "neither a plain file nor a disk",
		"/dev/sdz --volume 0":              "there is no disk",
		alpha.Disk(0).Path + " --volume 0": "lower disk of r0",
		beta.Disk(0).Path + " --volume 0":  "DRBD's meta data", // alpha's configuration does not give it this disk.
	} {
		adm(t, alpha, "no\n", from+line, 1, said)
	}
	adm(t, alpha, "", "--dry-run "+from+"r0 --yes", 0, "would get")
	adm(t, beta, "", from+"r0 --yes", 1, "not the Primary")
	use(t, c, 0, 1, func(*native.Client) { adm(t, alpha, "", from+"r0 --yes", 1, "volume 1 of r0 is in use") })

	reader, err := os.Open(dir + "/image")
	check(t, err)
	var where unix.Statfs_t
	check(t, unix.Statfs(dir, &where))
	if where.Type == unix.EXT4_SUPER_MAGIC || where.Type == unix.TMPFS_MAGIC {
		adm(t, alpha, "", from+dir+"/image --volume 0 --yes", 1, "in use")
	}
	check(t, reader.Close())

	spare := alpha.Disk(2).Path
	holder, err := os.OpenFile(spare, os.O_EXCL, 0)
	check(t, err)
	adm(t, alpha, "", from+spare+" --volume 0 --yes", 1, "in use")
	check(t, holder.Close())
	alpha.Run("urbdmeta", "--force", "77", "v09", spare, "flex-external", "create-md", "1")
	adm(t, alpha, "", from+spare+" --volume 0 --yes", 1, "DRBD's meta data")

	expectVolumes(t, c, before)
	expectStart(t, dir+"/image", []byte("precious"))
	if left, _ := filepath.Glob(dir + "/*"); len(left) != 1 {
		t.Errorf("these files are left: %v", left)
	}

	for _, n := range c.Nodes {
		n.Disk(0).Grow(20, 0)
	}
	alpha.Run("urbdadm", "resize", "r0/0")
	c.InSync()
	adm(t, beta, "", "backup r0 "+folder, 0)
	expectNewest(t, beta, folder, contentOf(t, c, 0))
	adm(t, beta, "", from+beta.Disk(2).Path+" --volume 0 --yes", 1, "Choose a larger target")
}

func TestRestore_RepeatedAfterInterruption(t *testing.T) {
	c, folder, want := backedUp(t)
	alpha, beta, dir := c.Nodes[0], c.Nodes[1], t.TempDir()
	file, disk := dir+"/image", alpha.Disk(2).Path
	from, backUp := "restore "+folder+" ", "backup r0 "+folder+" --keep-last 1 --yes"

	check(t, os.WriteFile(file, []byte("precious"), 0o600))
	alpha.Fails(killedAt("pwrite64", "2", from+file+" --volume 0 --yes")...)
	expectStart(t, file, []byte("precious"))
	check(t, os.WriteFile(disk, noise(7, 16*mib), 0))
	alpha.Fails(killedAt("fallocate", "1", from+disk+" --volume 1 --yes")...)
	expectStart(t, disk, make([]byte, mib)) // Nothing finds a file system there.
	adm(t, alpha, "", "health", 1, "to "+file+" has not ended", "to "+disk+" has not ended")
	adm(t, beta, "", backUp, 0, "States in the folder: 2")
	adm(t, alpha, "", from+file+" --volume 0 --yes", 0, "takes the same backup")
	expectStart(t, file, want[0])
	if left, _ := filepath.Glob(dir + "/*"); len(left) != 1 {
		t.Errorf("these files are left: %v", left)
	}
	adm(t, alpha, "", from+disk+" --volume 1 --yes", 0, "takes the same backup")
	expectStart(t, disk, want[1])

	// The daemon dies between two writes, and its successor knows of the restore.
	restoring := alpha.Start("restore", signalledAt("STOP", "writev", "2", from+"r0 --state 1 --yes")...)
	restoring.AwaitLog("stopped by SIGSTOP")
	alpha.Kill()
	alpha.Boot()
	alpha.AwaitTakeOver()
	lab.Eventually(t, timeout, "the end of the restore", func() error { // strace stops it once for each thread that writes.
		for _, pid := range alpha.Processes("restore", folder) {
			_ = unix.Kill(pid, unix.SIGCONT) // It may have ended.
		}
		if restoring.Running() {
			return errors.New(restoring.Log())
		}
		return nil
	})
	if restoring.Wait(timeout) == 0 {
		t.Fatalf("the restore has succeeded without its daemon:\n%s", restoring.Log())
	}
	c.InSync()
	expectUnfinished := func(n *native.Node) {
		t.Helper()
		adm(t, n, "", "health r0", 2, "has not ended", "before-rollback-NUMBER", "--state "+statesIn(t, n, folder)[0].Name)
		adm(t, n, "", backUp+" --force", 4, "has only a part")
		adm(t, n, "", "view r0 --force -- true", 125, "has only a part")
		if client, err := native.Dial(n.Socket(native.Minor(slices.Index(c.Nodes, n), 0))); err == nil {
			client.Close()
			t.Errorf("%s lets a client use half a volume", n.Name)
		}
	}
	c.Each(expectUnfinished)

	// Each node knows it from its own file, and the other one goes on.
	beta.Run("urbdadm", "down", r0)
	alpha.Run("urbdadm", "down", r0)
	beta.Run("urbdadm", "up", r0)
	expectUnfinished(beta)
	alpha.Run("urbdadm", "up", r0)
	c.InSync()
	beta.Run("urbdadm", "primary", r0)
	adm(t, beta, "", from+"r0 --state 2 --volume 0 --yes", 1, "volume 1 of r0 has only a part")
	adm(t, beta, "", from+"r0 --volume 0 --yes", 0, "takes the same backup", "volume 1 is still unfinished")
	adm(t, beta, "", from+"r0 --yes", 0, "takes the same backup")
	beta.Run("urbdadm", "secondary", r0)
	alpha.Run("urbdadm", "primary", r0)
	expectVolumes(t, c, want)
	adm(t, alpha, "", backUp, 0, "States in the folder: 1")

	alpha.Fails(killedAt("writev", "2", from+"r0 --yes")...)
	lab.Eventually(t, timeout, "the end of the killed client", func() error {
		_, err := alpha.Try("urbdadm", "--dry-run", "restore", "--give-up", r0)
		return err
	})
	adm(t, beta, "", "restore --give-up r0 --yes", 1, "not the Primary")
	adm(t, alpha, "no\n", "restore --give-up r0", 1, "count as consistent")
	adm(t, alpha, "yes\n", "restore --give-up r0", 0, "is given up")
	adm(t, beta, "", backUp, 0, "States in the folder: 1")
	if text := alpha.Run("sh", "-c", "urbdadm health || true"); strings.Contains(text, "has not ended") {
		t.Errorf("a restore is still remembered:\n%s", text)
	}
}
