package evict

import (
	"bufio"
	"os"
	"os/exec"
	"strings"
	"testing"
)

// The test runs in namespaces of its own, so it can see and kill only its own processes.
func TestKillOnPartitionsAndBtrfs(t *testing.T) {
	sh := func(t *testing.T, script string) {
		t.Helper()
		if out, err := exec.Command("sh", "-ec", script).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", script, err, out)
		}
	}
	if os.Getpid() != 1 {
		top := t.TempDir()
		out, err := exec.Command("sh", "-ec", `cd "$0"; grep -qw btrfs /proc/filesystems; which mkfs.btrfs addpart >/dev/null
			truncate -s 130M image; unshare -mnpf true; losetup -fP --show image`, top).CombinedOutput()
		if err != nil {
			t.Skipf("this needs root, namespaces, Btrfs and a loop device: %v: %s", err, out)
		}
		loop := strings.TrimSpace(string(out))
		t.Cleanup(func() { must(exec.Command("losetup", "-d", loop).Output()) })
		c := exec.Command("unshare", "-mnpf", "--mount-proc", "--kill-child", must(os.Executable()), "-test.run", "^"+t.Name()+"$")
		c.Env = append(os.Environ(), dirEnv+"="+top, "LOOP="+loop)
		if out, err := c.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return
	}
	t.Chdir(os.Getenv(dirEnv))
	loop := os.Getenv("LOOP")
	// The node of the partition is made here, because a container gets none from the kernel.
	const partition = `addpart $LOOP 1 2048 250000; rm -f dev/p1; mknod dev/p1 b $(tr : ' ' </sys/class/block/${LOOP##*/}p1/dev)`
	sh(t, "mkdir db dev; mount -t tmpfs none dev; "+partition)
	// isKilled starts a program in a mount namespace of its own, as libvirt does, and then calls kill.
	isKilled := func(open string, kill func()) bool {
		c := exec.Command("unshare", "-m", "sh", "-ec", open+"; echo ready; exec cat")
		c.Stderr = os.Stderr
		in, out := must(c.StdinPipe()), must(c.StdoutPipe())
		if err := c.Start(); err != nil || !bufio.NewScanner(out).Scan() {
			t.Fatalf("%s has not started: %v", open, err)
		}
		kill()
		in.Close()
		return c.Wait() != nil
	}
	inspect := func(device string) (kill func()) {
		holders := must(Inspect(Volumes{Devices: []string{device}}))
		return func() { holders.Kill(func(int, string) {}) }
	}

	if !isKilled("exec 4<dev/p1", inspect(loop)) {
		t.Error("the opener of a partition is spared")
	}

	// Device-mapper reuses a number together with its name in the same way.
	earlier := map[uint64]func(){}
	for earlier[blockDevice("dev/p1")] == nil {
		earlier[blockDevice("dev/p1")] = inspect("dev/p1")
		sh(t, "delpart $LOOP 1; "+partition)
	}
	if isKilled("exec 4<dev/p1", earlier[blockDevice("dev/p1")]) {
		t.Error("the opener of a later device with the same number is killed")
	}

	sh(t, "mkfs.btrfs -q dev/p1; mount dev/p1 db; btrfs subvolume create db/images; touch db/images/guest")
	if !isKilled("exec 4<db/images/guest", inspect(loop)) {
		t.Error("the user of a subvolume is spared")
	}

	kill := inspect(loop)
	sh(t, "mount -o remount,ro db") // Btrfs does that by itself when its writes fail.
	if !isKilled("exec 4<db/images/guest", kill) {
		t.Error("the user of a file system that has become read-only is spared")
	}
	if isKilled("exec 4<image", kill) {
		t.Error("a bystander is killed")
	}
}
