package evict

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

const dirEnv = "URBD_EVICT_DIR"

// The test runs in namespaces of its own, where process 1 has a file open in a tmpfs.
func TestFree(t *testing.T) {
	top := os.Getenv(dirEnv)
	if top == "" {
		isolate := []string{"--mount", "--pid", "--fork", "--mount-proc", "--kill-child"}
		if out, err := exec.Command("unshare", append(isolate, "unshare", "-Urm", "true")...).CombinedOutput(); err != nil {
			t.Skipf("this needs root and namespaces: %v: %s", err, out)
		}
		c := exec.Command("unshare", append(isolate, "sh", "-ec",
			`cd "$`+dirEnv+`"; mkdir -m 750 db; mkdir db2 other; mount -t tmpfs volume db; exec 7>db/init; cd "$1"; "$0" -test.run ^TestFree$ 7>&-; exit`,
			must(os.Executable()), must(os.Getwd()))...)
		c.Env = append(os.Environ(), dirEnv+"="+t.TempDir())
		if out, err := c.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return
	}
	t.Chdir(top)
	const wait = "echo ready; exec sleep 600"
	listener := must(net.ListenUnix("unix", &net.UnixAddr{Name: "db/socket"}))
	listener.SetUnlinkOnClose(false)
	socket := must(listener.File())
	names := map[int]string{}
	var want []string
	for _, p := range []struct {
		name, script string
		isHolder     bool
	}{
		{"file", "exec 3>db/file; " + wait, true},
		{"deleted file", "exec 3>db/gone; rm db/gone; " + wait, true},
		{"program", "cp /bin/sh db; exec db/sh -c 'echo ready; kill -STOP $$'", true},
		{"socket", wait, true},
		{"folder by another path", "exec unshare -m sh -c 'mount --bind db other; umount db; cd other; " + wait + "'", true},
		{"lazily unmounted", "exec unshare -m sh -c 'exec 3<db; umount -l db; " + wait + "'", true},
		{"similar name", "cd db2; " + wait, false},
		{"copy", "exec unshare -m sh -c '" + wait + "'", false},
		{"copy of a subfolder", "exec unshare -m sh -c 'mkdir db/sub; mount --bind db/sub other; " + wait + "'", false},
		{"locked copy", "exec unshare -Urm sh -c '" + wait + "'", false},
	} {
		c := exec.Command("sh", "-ec", p.script)
		c.Stderr = os.Stderr
		if p.name == "socket" {
			c.ExtraFiles = []*os.File{socket}
		}
		out := must(c.StdoutPipe())
		if err := c.Start(); err != nil || !bufio.NewScanner(out).Scan() {
			t.Fatalf("%s has not started: %v", p.name, err)
		}
		names[c.Process.Pid] = p.name
		if p.isHolder {
			want = append(want, p.name)
		}
	}
	listener.Close()
	socket.Close()

	var s unix.Stat_t
	if err := unix.Stat("db", &s); err != nil {
		t.Fatal(err)
	}
	f := &FileSystem{dir: top + "/db", pin: -1, device: s.Dev, mounts: map[uint64]bool{}}
	var killed []string
	if err := f.Free(t.Context(), func(pid int, _ string) { killed = append(killed, names[pid]) }); err != nil {
		t.Error(err)
	}
	slices.Sort(killed)
	slices.Sort(want)
	if !slices.Equal(killed, want) {
		t.Errorf("killed are %q, want %q", killed, want)
	}
	for pid, name := range names {
		if table, _ := os.ReadFile(fmt.Sprintf("/proc/%d/mountinfo", pid)); strings.Contains(string(table), "tmpfs volume") {
			t.Errorf("the %s is still mounted", name)
		}
	}
	if mode := must(os.Stat("db")).Mode().Perm(); mode != 0o750 {
		t.Errorf("the folder has the mode %o", mode)
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
