package e2e

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

func TestMain(m *testing.M) { native.Main(m) }

const mib = 1 << 20

// freshMachines returns nodes as they are after the installation of the package: each has a
// daemon, an ssh server, empty disks /dev/sdb and /dev/sdc, and no configuration.
func freshMachines(t *testing.T, names ...string) *native.Cluster {
	t.Helper()
	return freshMachinesWith(t, native.Options{Nodes: names})
}

func freshMachinesWith(t *testing.T, o native.Options) *native.Cluster {
	t.Helper()
	o.Diskless, o.Down, o.Spare, o.DiskMB = o.Nodes, true, 1, 32
	c := native.New(t, o)
	c.Each(func(n *native.Node) {
		n.Shell(fmt.Sprintf(`mkdir /run/etc /run/dev; cp -a /dev/. /run/dev; cp -a %s /run/dev/sdb; cp -a %s /run/dev/sdc
			mount --bind /run/dev /dev; mount --bind /run/etc /etc; mount -t tmpfs own /var/log; mount -t tmpfs own /mnt`, n.Disk(0).Path, n.Disk(1).Path))
	})
	startSSH(t, c)
	return c
}

// startSSH gives every node a server, and lets root log in from every node. It replaces files in
// /etc, which each node must have for itself.
func startSSH(t *testing.T, c *native.Cluster) {
	t.Helper()
	sshd, err := exec.LookPath("/usr/sbin/sshd")
	if err != nil {
		t.Fatalf("%v; run scripts/deps (package openssh-server)", err)
	}
	const users = "root:*:0:0::/run/home:/bin/sh\nsshd:*:100:65534::/run/sshd:/bin/false\n"
	first := c.Nodes[0]
	put(t, first, "/etc/passwd", users, 0o644)
	first.Run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", "/run/key")
	key, public := first.Run("cat", "/run/key"), first.Run("cat", "/run/key.pub")
	hosts := "127.0.0.1 localhost\n"
	for _, n := range c.Nodes {
		hosts += n.Addr + " " + n.Name + "\n"
	}
	c.Each(func(n *native.Node) {
		for path, text := range map[string]string{
			"/etc/passwd":              users,
			"/etc/group":               "root:x:0:\n",
			"/etc/nsswitch.conf":       "passwd: files\ngroup: files\nhosts: files\n",
			"/etc/hosts":               hosts,
			"/etc/ssh/key":             key,
			"/etc/ssh/authorized":      public,
			"/etc/ssh/ssh_known_hosts": "* " + public,
			"/etc/ssh/ssh_config":      "IdentityFile /etc/ssh/key\nBatchMode yes\nKexAlgorithms curve25519-sha256\n",
			"/etc/ssh/sshd_config": "HostKey /etc/ssh/key\nAuthorizedKeysFile /etc/ssh/authorized\nStrictModes no\nPidFile none\nSubsystem sftp internal-sftp\n" +
				"ListenAddress " + n.Addr + "\nSetEnv PATH=/run/bin:" + filepath.SplitList(os.Getenv("PATH"))[0] + ":/usr/bin:/bin\n",
			"/run/home/.ssh/rc": "echo Welcome, and mind the gap\n", // Login scripts print such lines.
			"/run/sshd/.empty":  "",
		} {
			put(t, n, path, text, 0o600)
		}
		server := n.Start("sshd", sshd, "-D", "-e")
		lab.Eventually(t, time.Minute, "the ssh server of "+n.Name, func() error {
			if log := server.Log(); !strings.Contains(log, "Server listening") {
				return fmt.Errorf("its log is %q", log)
			}
			return nil
		})
	})
}

func put(t *testing.T, n *native.Node, path, text string, mode os.FileMode) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(n.Root(path)), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(n.Root(path), []byte(text), mode); err != nil {
		t.Fatal(err)
	}
}

func contentOf(t *testing.T, n *native.Node, path string) []byte {
	t.Helper()
	content, err := os.ReadFile(n.Root(path))
	if err != nil {
		t.Fatal(err)
	}
	return content
}

// stored returns what a lower disk holds, past the page cache.
func stored(t *testing.T, d *lab.Disk, size int) []byte {
	t.Helper()
	f, err := d.Store()
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	content := make([]byte, size)
	if _, err := f.ReadAt(content, 0); err != nil {
		t.Fatal(err)
	}
	return content
}

// noise returns bytes that differ for each seed.
func noise(seed byte, size int) []byte {
	b := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(b) // It never fails.
	return b
}

// write writes to a volume, and flushes it.
func write(t *testing.T, n *native.Node, minor int, at int64, data []byte) {
	t.Helper()
	client, err := native.Dial(n.Socket(minor))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if err := client.Do(native.Write, native.FUA, at, data); err != nil {
		t.Fatal(err)
	}
}

func expectEqual(t *testing.T, what string, got, want []byte) {
	t.Helper()
	if bytes.Equal(got, want) {
		return
	}
	at := 0
	for at < min(len(got), len(want)) && got[at] == want[at] {
		at++
	}
	t.Fatalf("%s: %d bytes, want %d; the first difference is at byte %d", what, len(got), len(want), at)
}

func expectText(t *testing.T, got string, wanted ...string) {
	t.Helper()
	for _, want := range wanted {
		if !strings.Contains(got, want) {
			t.Fatalf("%q is missing in:\n%s", want, got)
		}
	}
}
