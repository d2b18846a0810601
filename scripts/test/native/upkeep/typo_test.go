package upkeep

import (
	"os"
	"strings"
	"testing"

	"github.com/urbd/urbd/scripts/test/native"
)

const configFile = "/etc/urbd.conf"

// spoilers are the ways in which a configuration stops serving a resource that is up.
var spoilers = map[string]string{
	"a typo":          "echo 'resource other { devcie' >>" + configFile,
	"a new host name": "hostname renamed",
	"a missing file":  "mount -t tmpfs none /etc",
	"an empty file":   ": >" + configFile,
}

// missWrite has beta miss a write of alpha, and has it connect again. It does not use beta's configuration.
func missWrite(t *testing.T, c *native.Cluster) {
	t.Helper()
	a, b := c.Nodes[0], c.Nodes[1]
	b.Run("urbdsetup", "disconnect", native.Resource, "0")
	a.Await("the end of the connection", func(s *native.Status) bool { return !s.Connected() })
	a.Run("urbdadm", "primary", native.Resource)
	client, err := native.Dial(a.Socket(native.Minor(0, 0)))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if err := client.Do(native.Write, 0, 0, make([]byte, 4096)); err != nil {
		t.Fatal(err)
	}
	a.Run("urbdadm", "adjust", native.Resource)
	b.Run("urbdsetup", "connect", native.Resource, "0")
}

// A resync goes on and runs the handler that was configured, and status and down work.
func TestSpoiledConfigurationStopsNothing(t *testing.T) {
	for name, spoil := range spoilers {
		t.Run(name, func(t *testing.T) {
			c := native.New(t, native.Options{DiskMB: 16, More: `handlers { before-resync-target "printenv DRBD_RESOURCE DRBD_PEER >/run/ran"; }`})
			b := c.Nodes[1]
			b.Shell(spoil)
			missWrite(t, c)
			c.InSync()
			if text, err := os.ReadFile(b.Root("/run/ran")); string(text) != "r0\nalpha\n" {
				t.Errorf("the handler has left %q (%v)", text, err)
			}
			for _, args := range [][]string{{"urbdadm", "status"}, {"urbdadm", "status", "all"}, {"urbdadm", "status", native.Resource}} {
				if text := b.Run(args...); !strings.Contains(text, "role:Secondary") {
					t.Errorf("%v prints:\n%s", args, text)
				}
			}
			b.Fails("urbdadm", "down", "stranger")
			b.Fails("urbdadm", "-c", "/etc/another.conf", "down", "all")
			b.Run("urbdsetup", "status", native.Resource)
			if name == "a typo" || name == "a new host name" {
				b.Run("urbdadm", "down", "all")
			} else {
				b.Run("urbdadm", "down", native.Resource)
			}
			b.Fails("urbdsetup", "status", native.Resource)
		})
	}
}

// A handler that refuses still does so when the configuration has a typo.
func TestRememberedHandlerRefuses(t *testing.T) {
	c := native.New(t, native.Options{DiskMB: 16, More: `handlers { before-resync-target "exit 42"; }`})
	b := c.Nodes[1]
	b.Shell(spoilers["a typo"])
	missWrite(t, c)
	b.Daemon().AwaitLog("before-resync-target handler returned 42")
}

// Without handlers a typo stops no resync. But if the faulty edit was meant to add a handler, that handler has not
// agreed. The resync then waits for the correction, and for no command.
func TestResyncWaitsForAHandlerWithATypo(t *testing.T) {
	c := native.New(t, native.Options{DiskMB: 16})
	b := c.Nodes[1]
	b.Shell("cp " + configFile + " /run/good.conf; " + spoilers["a typo"] + "; echo '# before-resync-target' >>" + configFile)
	missWrite(t, c)
	c.InSync()

	addHandler := func(end string) {
		b.Shell(`(echo 'common { handlers { before-resync-target "touch /run/ran"` + end + ` } }'; cat /run/good.conf) >` + configFile)
	}
	addHandler("")
	missWrite(t, c)
	b.Daemon().AwaitLog("before-resync-target handler returned 10")
	addHandler(";")
	c.InSync()
	b.Run("test", "-e", "/run/ran")
}
