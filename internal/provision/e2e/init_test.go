package e2e

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/test/native"
)

func initCommand(line string, more ...string) []string {
	return append(append([]string{"urbdadm", "init"}, strings.Fields(line)...), more...)
}

func expectUntouched(t *testing.T, c *native.Cluster, disks [][]byte) {
	t.Helper()
	for i, n := range c.Nodes {
		for _, path := range []string{"/etc/urbd.conf", "/etc/urbd.d"} {
			if _, err := os.Stat(n.Root(path)); err == nil {
				t.Fatalf("%s has got %s", n.Name, path)
			}
		}
		expectEqual(t, "the disk of "+n.Name, stored(t, n.Disk(0), 32*mib), disks[i])
	}
}

// The volume would get the sectors of alpha's disk, on which these file systems cannot be mounted.
func TestInit_LargerSectors(t *testing.T) {
	c := freshMachines(t, "alpha", "beta")
	alpha, beta := c.Nodes[0], c.Nodes[1]
	alpha.Run("losetup", "--sector-size", "4096", alpha.Disk(0).Path)
	const line = "demo alpha:/dev/sdb beta:/dev/sdb --keep-data beta --yes"
	const xfs = `{ printf 'XFSB\0\0\20\0\0\0\0\0\0\0\20\0'; head -c 86 /dev/zero; printf '\2\0'; } >/dev/sdb` // mkfs.xfs wants 300 MiB.
	for _, format := range []string{xfs, "mkfs.ext4 -qF -b 1024 /dev/sdb 16M"} {
		beta.Shell(format + "; sync /dev/sdb")
		expectText(t, alpha.Fails(initCommand(line)...).Stderr, "alpha: /dev/sdb has sectors of 4096 bytes", "Nothing was changed")
	}
	beta.Shell("mkfs.ext4 -qF -b 4096 /dev/sdb 16M; sync /dev/sdb")
	alpha.Run(initCommand(line)...)
}

// A pair gets a file system that exists. Every refusal on the way changes nothing.
func TestInit_ExistingData(t *testing.T) {
	c := freshMachines(t, "alpha", "beta")
	alpha, beta := c.Nodes[0], c.Nodes[1]
	beta.Shell("mkdir /run/files; echo precious >/run/files/only-copy; mkfs.ext4 -q -b 4096 -d /run/files /dev/sdb; sync /dev/sdb")
	disks := [][]byte{make([]byte, 32*mib), stored(t, beta.Disk(0), 32*mib)}
	const pair = "demo alpha:/dev/sdb beta:/dev/sdb"
	const external = pair + " --keep-data beta --meta-disk beta:/dev/sdc --meta-disk alpha:/dev/sdc"
	for line, want := range map[string]string{
		pair:                        "add --keep-data beta",
		pair + " --keep-data alpha": "/dev/sdb looks empty, but --keep-data names this node",
		pair + " --keep-data beta":  "40 KiB are missing.\nMake the disk that much larger, or shrink the data to 32728 KiB",
		pair + " --keep-data beta --meta-disk beta:/dev/sdb": "are the same device",
		"demo alpha:/dev/sdb beta:/dev/sdx":                  "beta: /dev/sdx does not exist",
		"demo alpha:/dev/sdb nowhere:/dev/sdb":               "nowhere: ssh has failed",
		external + " --port 22":                              "the TCP port 22 is taken",
	} {
		expectText(t, alpha.Fails(initCommand(line, "--yes")...).Stderr, want, "Nothing was changed")
	}
	asked, err := alpha.Exec(time.Minute, "no\n", initCommand(external)...)
	if err != nil || asked.Status != 1 {
		t.Fatalf("answered with no: %+v, %v", asked, err)
	}
	expectText(t, asked.Stdout, "which stay", "beta becomes Primary", "Go on?")
	printed := alpha.Run(initCommand(external, "--print")...)
	expectText(t, printed, "auto-promote no;", "verify-alg sha256;", "address 10.77.0.1:7789;", "address 10.77.0.2:7789;")
	expectUntouched(t, c, disks)
	put(t, alpha, "/run/printed.conf", strings.Replace(printed, "require-encryption yes;", "", 1), 0o600)
	alpha.Run("drbdadm", "-c", "/run/printed.conf", "dump", "demo") // DRBD's own tool accepts it after the manual's step for the way back.

	if done, err := alpha.Exec(3*time.Minute, "yes\n", initCommand(external)...); err != nil || done.Status != 0 {
		t.Fatalf("answered with yes: %+v, %v", done, err)
	}
	beta.Run("urbdadm", "wait-sync", "demo")
	c.Each(func(n *native.Node) {
		expectEqual(t, "the disk of "+n.Name, stored(t, n.Disk(0), 32*mib), disks[1])
	})
	secret := regexp.MustCompile(`shared-secret "(\w{20,})"`)
	file := string(contentOf(t, beta, "/etc/urbd.d/demo.res"))
	if one, other := secret.FindString(file), secret.FindString(printed); one == "" || one == other {
		t.Errorf("the secrets of two runs are %q and %q", one, other)
	}
	expectText(t, beta.Run("stat", "-c", "%a", "/etc/urbd.d/demo.res"), "600")
	expectText(t, alpha.Fails(initCommand("other alpha:/dev/sdc beta:/dev/sdc --yes")...).Stderr, "belongs to the resource demo")
}

// One node fails after the others are up. The nodes differ: beta has DRBD's configuration and
// a disk whose name a shell would run, and gamma has no daemon yet.
func TestInit_RepeatedAfterFailure(t *testing.T) {
	c := freshMachines(t, "alpha", "beta", "gamma")
	alpha, beta, gamma := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	const odd = "/dev/a b;touch x $(touch y) `touch z` 'q"
	beta.Run("ln", "-s", "sdb", odd)
	put(t, beta, "/etc/drbd.conf", "include \"drbd.d/*.res\";\n", 0o644)
	put(t, beta, "/etc/drbd.d/old.res", `resource old { device minor 1; disk /dev/old; meta-disk internal;
		on beta { address 10.77.0.2:7789; } on delta { address 10.77.0.9:7789; } }`, 0o644)
	gamma.Kill()
	gamma.Run("mount", "-o", "remount,ro", "/var/log")
	command := initCommand("demo alpha:/dev/sdb", "root@beta:"+odd, "10.77.0.3:none", "--yes")

	failed := alpha.Fails(command...)
	expectText(t, failed.Stdout, "/dev/drbd2", "TCP port 7790", "Write /etc/drbd.d/demo.res.", "beta is up.")
	expectText(t, failed.Stderr, "10.77.0.3: open /var/log/urbd.log", "repeat the same command")
	gamma.Run("mount", "-o", "remount,rw", "/var/log")
	expectText(t, alpha.RunFor(3*time.Minute, command...), "alpha is Primary")
	if left := beta.Run("ls", "/run/home"); left != "" {
		t.Errorf("the name of the disk was run as a command, which made %q", left)
	}
	expectText(t, beta.Run("urbdadm", "sh-resources"), "old", "demo")
	expectText(t, gamma.Run("urbdsetup", "show", "demo"), "majority", "verify-alg")
	data := noise(1, 64<<10)
	write(t, alpha, 2, 0, data)
	alpha.Run("urbdadm", "wait-sync", "demo")
	alpha.Run("urbdadm", "secondary", "demo")

	// Once the resource has data, the command changes nothing, from whichever node it is run.
	expectText(t, gamma.RunFor(3*time.Minute, command...), "No node is promoted")
	expectText(t, alpha.Run("urbdadm", "role", "demo"), "Secondary")
	expectEqual(t, "the disk of beta", stored(t, beta.Disk(0), len(data)), data)
	expectText(t, alpha.Fails(initCommand("demo alpha:/dev/sdc beta:/dev/sdc --yes")...).Stderr, "exists already")
}
