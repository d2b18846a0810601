package netlink

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control/genl"
)

var asNobody = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}

// again runs a test of this program in a process of its own, also where nobody but
// root can reach the program.
func again(t *testing.T, test string, env ...string) *exec.Cmd {
	t.Helper()
	self, err := os.Open("/proc/self/exe")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = self.Close() })
	cmd := exec.Command("/proc/self/fd/3", "-test.run=^"+test+"$", "-test.v")
	cmd.ExtraFiles, cmd.Dir, cmd.Env = []*os.File{self}, "/", env
	return cmd
}

// portOfParent is the server of the test that runs this process.
func portOfParent(t *testing.T) uint32 {
	t.Helper()
	text := os.Getenv("URBD_TEST_PORT")
	if text == "" {
		t.Skip("runs inside another test")
	}
	n, err := strconv.ParseUint(text, 10, 32)
	if err != nil {
		t.Fatal(err)
	}
	return uint32(n)
}

func needRoot(t *testing.T) {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skip("needs root to drop rights")
	}
}

// Root without CAP_NET_ADMIN, as in a container on the host's network, may only look.
func TestRootWithoutCapability(t *testing.T) {
	needRoot(t)
	_, port := start(t, echo{})
	cmd := again(t, "TestWithoutCapability", "URBD_TEST_PORT="+strconv.Itoa(int(port)))
	setpriv, err := exec.LookPath("setpriv")
	if err != nil {
		t.Fatalf("%v: it is in the package util-linux", err)
	}
	cmd.Path, cmd.Args = setpriv, append([]string{setpriv, "--bounding-set", "-net_admin"}, cmd.Args...)
	out, err := cmd.CombinedOutput()
	if err != nil || !strings.Contains(string(out), "--- PASS: TestWithoutCapability") {
		t.Errorf("%v\n%s", err, out)
	}
}

func TestWithoutCapability(t *testing.T) {
	c := connect(t, portOfParent(t))
	if _, err := c.Do(request("r0", 0)); !errors.Is(err, unix.EPERM) || !strings.Contains(err.Error(), "CAP_NET_ADMIN") {
		t.Errorf("change: %v", err)
	}
	if err := c.Dump(genl.NewMessage(genl.CmdGetDevices, genl.NoMinor, 0), func(*genl.Message) error { return nil }); err != nil {
		t.Errorf("dump: %v", err)
	}
}

// Who asks and never reads the answers keeps root waiting no longer than others do.
func TestNobodyReads(t *testing.T) {
	needRoot(t)
	_, port := start(t, echo{})
	cmd := again(t, "TestAsksAndDoesNotRead", "URBD_TEST_PORT="+strconv.Itoa(int(port)))
	cmd.SysProcAttr = asNobody
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	waitFor(t, cmd, "asked")
	answered := make(chan error, 1)
	c := connect(t, port)
	go func() {
		_, err := c.Do(request("r0", 0))
		answered <- err
	}()
	select {
	case err := <-answered:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(sendTimeout / 2):
		t.Error("root has no answer")
	}
	_ = in.Close()
	if err := cmd.Wait(); err != nil {
		t.Error(err)
	}
}

func TestAsksAndDoesNotRead(t *testing.T) {
	c := connect(t, portOfParent(t))
	m := genl.NewMessage(genl.CmdGetDevices, genl.NoMinor, 0)
	m.PutContext(genl.CfgContext{Volume: 10000})
	b := frame{typ: genl.FamilyID, flags: unix.NLM_F_REQUEST | unix.NLM_F_DUMP, payload: m.Append(nil)}.bytes()
	for range 4 * maxInFlight {
		if err := c.sock.send(c.server, b); err != nil {
			t.Fatal(err)
		}
	}
	fmt.Println("asked")
	_, _ = io.Copy(io.Discard, os.Stdin) // until the other test is done
}

// A program that holds the port, is not root's and answers nothing is named.
func TestSilentImpostor(t *testing.T) {
	needRoot(t)
	port := testPort()
	cmd := again(t, "TestHoldsPort", "URBD_TEST_PORT="+strconv.Itoa(int(port)))
	cmd.SysProcAttr = asNobody
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	waitFor(t, cmd, "holds")
	_, err = connect(t, port).Do(request("r0", 0))
	if want := fmt.Sprintf("served by process %d", cmd.Process.Pid); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("%v; want %q", err, want)
	}
	_ = in.Close()
	if err := cmd.Wait(); err != nil {
		t.Error(err)
	}
}

func TestHoldsPort(t *testing.T) {
	s, err := openSocket(portOfParent(t))
	if err != nil {
		t.Fatal(err)
	}
	fmt.Println("holds")
	_, _ = io.Copy(io.Discard, os.Stdin) // until the other test is done
	_ = s.close()
}

// waitFor starts cmd and waits until it says word.
func waitFor(t *testing.T, cmd *exec.Cmd, word string) {
	t.Helper()
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	var said strings.Builder
	for b := make([]byte, 1); !strings.Contains(said.String(), word); said.Write(b) {
		if _, err := out.Read(b); err != nil {
			t.Fatalf("%v: %s", err, said.String())
		}
	}
}
