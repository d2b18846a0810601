package promoter

import (
	"net"
	"os"
	"os/exec"
	"testing"
	"testing/synctest"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/service/promoter/rules"
	"github.com/urbd/urbd/internal/service/servicefile"
)

// The daemon ends the connection of a client, and the promoter's next look shows a Secondary. The test runs in namespaces
// of its own, so it can see and kill only its own processes.
func TestFormerClientsAreKilled(t *testing.T) {
	if os.Getpid() != 1 {
		if err := exec.Command("unshare", "-mnpf", "true").Run(); err != nil {
			t.Skipf("this needs root and namespaces: %v", err)
		}
		out, err := exec.Command("unshare", "-mnpf", "--mount-proc", "--kill-child", os.Args[0], "-test.run", "^"+t.Name()+"$").CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return
	}
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	t.Chdir(t.TempDir())
	listener, err := net.ListenUnix("unix", &net.UnixAddr{Name: "1.sock"})
	check(err)
	never, silence, err := os.Pipe()
	check(err)
	connect := func() (client *exec.Cmd, server net.Conn) {
		c, err := net.DialUnix("unix", nil, listener.Addr().(*net.UnixAddr))
		check(err)
		defer c.Close()
		file, err := c.File()
		check(err)
		defer file.Close()
		client = exec.Command("cat")
		client.Stdin, client.ExtraFiles = never, []*os.File{file}
		check(client.Start())
		server, err = listener.Accept()
		check(err)
		return client, server
	}
	p := &promoter{log: zerolog.Nop(), service: &servicefile.Service{}, machine: rules.Machine{Phase: rules.Running}}
	lookup := func(clients string, f rules.Resource, act func()) {
		d := control.Device{}
		d.Stats.Socket, d.Facts.Clients = "1.sock", clients
		synctest.Test(t, func(*testing.T) { // It waits for the goroutines.
			p.trackHolders(&control.Resource{Devices: []control.Device{d}}, &f)
			act()
			synctest.Wait()
		})
	}
	healthy := rules.Resource{IsPrimary: true, HasQuorum: true}
	earlier, server := connect()
	lookup("earlier", healthy, func() {})
	server.Close()
	guest, server := connect()
	lookup("guest", healthy, func() {})
	server.Close()
	listener.Close()
	lookup("", rules.Resource{HasQuorum: true}, func() { p.killHolders(false) })

	silence.Close()
	if err := earlier.Wait(); err != nil {
		t.Errorf("a client that had left in time has ended with %v", err)
	}
	if guest.Wait() == nil {
		t.Error("the guest was not killed")
	}
}
