package evict

import (
	"bufio"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// The test runs in namespaces of its own, so it can see and kill only its own processes. A loop device stands in for ublk.
func TestKillHoldersOfVolumes(t *testing.T) {
	top := os.Getenv(dirEnv)
	if top == "" {
		top = t.TempDir()
		out, err := exec.Command("sh", "-ec", `cd "$0"; truncate -s 4M image; unshare -mnpf true; losetup -f --show image`, top).CombinedOutput()
		if err != nil {
			t.Skipf("this needs root, namespaces and a loop device: %v: %s", err, out)
		}
		loop := strings.TrimSpace(string(out))
		t.Cleanup(func() { must(exec.Command("losetup", "-d", loop).Output()) })
		c := exec.Command("unshare", "--mount", "--net", "--pid", "--fork", "--mount-proc", "--kill-child", "sh", "-ec",
			`cd "$`+dirEnv+`"; ln -s "$2" volume; mkfs.ext4 -q "$2"; mkdir db; mount "$2" db; exec 7<volume; cd "$1"; "$0" -test.run ^TestKillHoldersOfVolumes$ 7<&-; exit`,
			must(os.Executable()), must(os.Getwd()), loop)
		c.Env = append(os.Environ(), dirEnv+"="+top)
		if out, err := c.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return
	}
	t.Chdir(top)
	// connect returns both ends of a connection. With isApart the client has a network namespace of its own.
	connect := func(l *net.UnixListener, isApart bool) (client, server *os.File) {
		dialled := make(chan *net.UnixConn)
		onSpareThread(func() {
			if isApart {
				must(0, unix.Unshare(unix.CLONE_NEWNET))
			}
			dialled <- must(net.DialUnix("unix", nil, l.Addr().(*net.UnixAddr)))
			if isApart {
				<-t.Context().Done() // The thread keeps the namespace in sight.
			}
		})
		return must((<-dialled).File()), must(must(l.AcceptUnix()).File())
	}
	volume, other := must(net.ListenUnix("unix", &net.UnixAddr{Name: "1.sock"})), must(net.ListenUnix("unix", &net.UnixAddr{Name: "2.sock"}))
	client, server := connect(volume, false)
	contained, containedServer := connect(volume, true)
	otherClient, otherServer := connect(other, false)
	defer containedServer.Close()
	defer otherServer.Close()

	const wait = "echo ready; read line"
	started, want := map[string]*exec.Cmd{}, []string(nil)
	never, silence, _ := os.Pipe()
	for _, p := range []struct {
		name, script string
		file         *os.File
		isHolder     bool
	}{
		{"opener", "exec 4<volume; " + wait, nil, true},
		{"user of the mount", "exec 4>db/file; " + wait, nil, true},
		{"client", wait, client, true},
		{"client in a container", wait, contained, true},
		{"server", wait, server, false},
		{"client of another volume", wait, otherClient, false},
		{"opener that has left", "exec 4<volume; exec 4<&-; " + wait, nil, false},
		{"daemon", "cp /bin/sh urbd; exec 4<volume; exec ./urbd -c 'rm urbd; " + wait + "'", nil, false},
	} {
		c := exec.Command("sh", "-ec", p.script)
		c.Stdin, c.Stderr, c.ExtraFiles = never, os.Stderr, []*os.File{p.file}
		out := must(c.StdoutPipe())
		if err := c.Start(); err != nil || !bufio.NewScanner(out).Scan() {
			t.Fatalf("%s has not started: %v", p.name, err)
		}
		started[p.name] = c
		if p.isHolder {
			want = append(want, p.name)
		}
	}
	holders := must(Inspect(Volumes{Devices: []string{"volume", "missing"}, Sockets: []string{"1.sock", "missing"}}))
	volume.Close() // A forced demotion removes the socket.
	holders.Kill(func(int, string) {})

	silence.Close()
	var killed []string
	for name, c := range started {
		_ = c.Wait() // The signal tells.
		if c.ProcessState.Sys().(syscall.WaitStatus).Signaled() {
			killed = append(killed, name)
		}
	}
	slices.Sort(killed)
	slices.Sort(want)
	if !slices.Equal(killed, want) {
		t.Errorf("killed are %q, want %q", killed, want)
	}
	holders.Kill(func(pid int, _ string) { t.Errorf("process %d is killed after all holders have ended", pid) })
}
