package e2e

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/service/servicefile"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/lab/servicelab"
	"github.com/urbd/urbd/scripts/test/native"
)

// virsh stands in for libvirt. Its machine notes on its disk where it boots.
const virsh = `#!/bin/sh -e
case "$*" in
"dumpxml shop") echo "<source file='/var/lib/libvirt/images/shop.qcow2'/>" ;;
"undefine shop") ;;
"create /srv/shop/shop.xml") disk=$(cut -d "'" -f 2 "$2"); test -s "$disk"; uname -n >>"$disk"; sync "$disk"; touch /run/shop ;;
"domstate shop") test -e /run/shop; echo running ;;
"shutdown shop" | "destroy shop") rm /run/shop ;;
*) exit 1 ;;
esac
`

// TestManual_TwoMachines follows the page, with the servers behind address translation. Then the server with the service dies.
func TestManual_TwoMachines(t *testing.T) {
	native.NeedCell(t)
	l := lab.New(t, lab.Options{Nodes: []string{"alpha", "beta", "far"}, DiskMB: 16, Wire: true})
	servers, far := servicelab.Install(t, l, "../../..")[:2], l.Node("far")
	alpha, beta := servers[0], servers[1]
	alpha.Masquerade("10.77.0.101", far)
	beta.Masquerade("10.77.0.102", far)
	servers.Each(func(m *servicelab.Machine) {
		m.StandInForUblk("/srv/shop")
		m.Put("/etc/bin/virsh", virsh)
		m.PutUnit("shop.service.d/path.conf", "[Service]\nEnvironment=PATH=/etc/bin:/usr/bin:/bin\n")
		if err := os.Chmod(m.Root("/etc/bin/virsh"), 0o755); err != nil {
			t.Error(err)
		}
		m.Boot()
	})
	alpha.Sh("echo disk >/run/shop.qcow2")
	asTyped := strings.NewReplacer("/usr/bin/virsh", "/etc/bin/virsh", "'virsh domstate", "'/etc/bin/virsh domstate", "--token-file token", "--token-file /etc/token",
		"/var/tmp/shop", "/run/files", "cp /var/lib/libvirt/images", "cp /run")

	var witness *lab.Proc
	for _, s := range sectionsOf(t, "two-machines.md") {
		if s.heading == "Start a witness" { // TestManual_FirstSteps types that command.
			continue
		}
		if name, startsOne := map[string]string{"Make a resource": "first", "Add or replace a witness": "second"}[s.heading]; startsOne {
			if witness != nil {
				witness.Kill()
			}
			var token string
			witness, token = startWitness(far, name)
			alpha.Put("/etc/token", token)
		}
		for _, one := range s.steps {
			if one.file == "" {
				followOn(t, servers, section{steps: []step{one}}, asTyped)
				continue
			}
			servers.Each(func(m *servicelab.Machine) { m.Put("/etc/systemd/system/shop.service", asTyped.Replace(one.file)) })
		}
	}

	lab.Eventually(t, time.Minute, "alpha could take over", func() error {
		if text, status := beta.TrySh("urbdadm may-stop"); status != 0 {
			return errors.New(text)
		}
		return nil
	})
	beta.CutPower()
	alpha.AwaitPhase("shop", servicefile.Running)
	expectText(t, alpha.Sh("cat /srv/shop/shop.qcow2"), "disk\nalpha\nbeta\nalpha\n")
}
