package netlink

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control/genl"
)

// Commands that start a program as process 1 of a pid namespace, without any capability, or
// with all of them in a user namespace.
var (
	ownPIDs  = []string{"unshare", "--pid", "--fork"}
	noRights = []string{"setpriv", "--bounding-set=-all", "--inh-caps=-all"}
	ownUsers = []string{"unshare", "--user", "--map-root-user"}
)

// below has cmd started by another program.
func below(t *testing.T, starter []string, cmd *exec.Cmd) *exec.Cmd {
	t.Helper()
	if len(starter) == 0 {
		return cmd
	}
	path, err := exec.LookPath(starter[0])
	if err != nil {
		t.Fatalf("%v: it is in the package util-linux", err)
	}
	cmd.Path, cmd.Args = path, slices.Concat(starter, cmd.Args)
	return cmd
}

// secrets answers a dump only to who may read them.
type secrets struct{ echo }

func (secrets) Dump(_ context.Context, from Peer, m *genl.Message, send func(*genl.Message) error) error {
	if !from.Privileged() {
		return nil
	}
	return send(m)
}

// Rights are those of the sender, whichever process has its number in the daemon's pid namespace.
func TestRightsOfTheSender(t *testing.T) {
	needRoot(t)
	_, port := start(t, secrets{})
	for _, x := range []struct {
		name    string
		starter []string
		may     bool
	}{
		{"root", nil, true},
		{"root in a container", ownPIDs, true},
		{"root in a container, whose pid nobody has here", slices.Concat(ownPIDs, []string{"--mount-proc", "sh", "-c",
			`echo $(($(cat /proc/sys/kernel/pid_max) - 100)) >/proc/sys/kernel/ns_last_pid; "$@"; exit`, "sh"}), true},
		{"no rights", noRights, false},
		{"no rights as process 1", slices.Concat(ownPIDs, noRights), false},
		{"root of a user namespace", ownUsers, false},
		{"root of a user namespace as process 1", slices.Concat(ownUsers, ownPIDs), false},
	} {
		for _, tool := range []string{"current", "released"} {
			t.Run(x.name+"/"+tool, func(t *testing.T) {
				t.Parallel()
				out, err := below(t, x.starter, again(t, "TestSends", fmt.Sprint("URBD_TEST_PORT=", port), "URBD_TEST_TOOL="+tool, "PATH="+os.Getenv("PATH"))).CombinedOutput()
				if want := fmt.Sprintf("changes: %v, reads secrets: %[1]v", x.may); err != nil || !strings.Contains(string(out), want) {
					t.Errorf("%v, want %q:\n%s", err, want, out)
				}
			})
		}
	}
}

func TestSends(t *testing.T) {
	c := connect(t, portOfParent(t))
	if os.Getenv("URBD_TEST_TOOL") == "released" { // those bind any port and join no group
		sock, err := openSocket(0)
		if err != nil {
			t.Fatal(err)
		}
		c = &Client{sock: sock, server: c.server}
	}
	_, refused := c.Do(request("r0", 0))
	if refused != nil && !errors.Is(refused, unix.EPERM) {
		t.Fatal(refused)
	}
	secret := false
	if err := c.Dump(genl.NewMessage(genl.CmdGetDevices, genl.NoMinor, 0), func(*genl.Message) error { secret = true; return nil }); err != nil {
		t.Fatal(err)
	}
	fmt.Printf("changes: %v, reads secrets: %v (%v)\n", refused == nil, secret, refused)
}

// A daemon in a pid namespace of its own serves an administrator whom it cannot see, and the
// tool knows which process the daemon is.
func TestDaemonInContainer(t *testing.T) {
	needRoot(t)
	port := testPort()
	cmd := below(t, slices.Concat(ownPIDs, []string{"--mount-proc"}), again(t, "TestServes", fmt.Sprint("URBD_TEST_PORT=", port)))
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	waitFor(t, cmd, "serves")
	c := connect(t, port)
	if _, err := c.Do(request("r0", 0)); err != nil {
		t.Error(err)
	}
	child, err := os.ReadFile(fmt.Sprintf("/proc/%[1]d/task/%[1]d/children", cmd.Process.Pid))
	if got := strconv.Itoa(localPID(c.Daemon(), port)); err != nil || got != strings.TrimSpace(string(child)) {
		t.Errorf("the daemon is process %s, not %s (%v)", child, got, err)
	}
	_ = in.Close()
	if err := cmd.Wait(); err != nil {
		t.Error(err)
	}
}

func TestServes(t *testing.T) {
	s, err := listen(portOfParent(t), echo{})
	if err != nil {
		t.Fatal(err)
	}
	go func() { _ = s.Serve(t.Context()) }()
	fmt.Println("serves")
	_, _ = io.Copy(io.Discard, os.Stdin) // until the other test is done
}

// A process that merely has the stamped pid lends the sender no rights. That happens when the
// sender is in another pid namespace, or has ended and its pid was used again.
func TestPIDOfAnother(t *testing.T) {
	needRoot(t)
	port := testPort()
	cmd := below(t, noRights, again(t, "TestHoldsPort", fmt.Sprint("URBD_TEST_PORT=", port)))
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	waitFor(t, cmd, "holds")
	sockets, err := openSocketList()
	if err != nil {
		t.Fatal(err)
	}
	defer sockets.close()
	from := Peer{PID: int32(os.Getpid()), port: port, sockets: sockets}
	if from.Privileged() {
		t.Error("the owner of the port has the rights of this process")
	}
	_ = in.Close()
	if err := cmd.Wait(); err != nil {
		t.Error(err)
	}
	if from.Privileged() {
		t.Error("a sender that has ended has the rights of this process")
	}
}
