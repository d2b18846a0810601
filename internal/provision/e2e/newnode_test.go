package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/lab/servicelab"
	"github.com/urbd/urbd/scripts/test/native"
)

// A cluster with a service and a repeated backup gets an option that bars the service, and then a new server.
func TestApply_ChecksTheServiceFirstAndHandsOnTheBackup(t *testing.T) {
	native.NeedCell(t)
	all := servicelab.Install(t, lab.New(t, lab.Options{Nodes: []string{"alpha", "beta", "gamma", "delta"}, DiskMB: 16}), "../../..")
	const unit = "[Service]\nExecStart=/bin/sleep infinity\n"
	all.Each(func(m *servicelab.Machine) {
		if m.Name != "delta" {
			m.PutUnit("app.service", unit)
		}
		m.Shell("mount -t tmpfs own /var/backups")
		m.Boot()
	})
	alpha, beta, delta := all[0], all[1], all[3]
	alpha.Sh("urbdadm init demo alpha:/dev/sdb beta:/dev/sdb gamma:none; urbdadm service demo --unit app --yes; urbdadm backup demo gamma:/var/backups/demo --every 24h --yes")
	refused := func(m *servicelab.Machine, command string, reasons ...string) {
		t.Helper()
		before := beta.Sh("cat " + resourceFile)
		said, status := m.TrySh(command)
		isChanged := beta.Sh("cat "+resourceFile) != before
		for _, reason := range append(reasons, "Nothing was changed") {
			if status == 0 || isChanged || !strings.Contains(said, reason) {
				t.Errorf("%s ends with %d, has changed beta's file: %v, and does not say %q:\n%s", command, status, isChanged, reason, said)
			}
		}
	}

	alpha.Sh("cp " + resourceFile + " /run/saved; sed -i 's/net {/net { allow-two-primaries;/' " + resourceFile)
	refused(alpha, "urbdadm apply demo --yes", "allow-two-primaries")
	alpha.Sh("cp /run/saved " + resourceFile + "; urbdadm apply demo --yes")

	// A rollback stores a backup, and begins further generations. So the generation of that backup is neither of the
	// newest two.
	alpha.Sh("urbdadm snapshot demo first")
	alpha.CutPower()
	beta.Sh("ip route add unreachable " + alpha.Addr) // ssh gives up at once.
	all[1:3].AwaitService("demo")
	beta.Sh(`write() { qemu-io -f raw -c "write -P $1 0 4k" 'nbd+unix:///?socket=/run/urbd/nbd/1.sock'; }
		write 1; urbdadm service demo stop --without alpha; urbdadm rollback demo first --yes; urbdadm service demo resume --without alpha; write 2`)
	const replace = "urbdadm apply demo beta:/dev/sdb delta:/dev/sdb gamma:none --yes"
	refused(beta, replace, "delta: the unit app.service is not-found")

	delta.Put("/etc/systemd/system/app.service", unit)
	delta.Sh("systemctl daemon-reload")
	said := beta.Sh(replace)
	expectText(t, said, "delta has got the service", "delta has got the repeated backup")
	if strings.Contains(said, "another volume") {
		t.Errorf("the new server disowns the backup:\n%s", said)
	}
	lab.Eventually(t, time.Minute, "the new server knows the backup", func() error {
		said, _ := delta.TrySh("urbdadm health demo")
		if strings.Contains(said, "--force") {
			t.Fatalf("health advises force:\n%s", said)
		}
		if !strings.Contains(said, "The newest backup") {
			return fmt.Errorf("health says: %s", said)
		}
		return nil
	})
}

func TestNewStart_HealthSaysWhatIsOff(t *testing.T) {
	c := freshMachines(t, "alpha", "beta")
	alpha, beta := c.Nodes[0], c.Nodes[1]
	alpha.Shell("mount -t tmpfs own /var/backups; urbdadm init demo alpha:/dev/sdb beta:/dev/sdb --yes; urbdadm backup demo /var/backups/demo; urbdadm destroy demo --yes")
	expectText(t, alpha.Run(initCommand("demo alpha:/dev/sdb beta:/dev/sdb --overwrite alpha --overwrite beta --from /var/backups/demo --yes")...), "has the backup")
	expectText(t, beta.Fails("urbdadm", "health", "demo").Stdout, "repeated backup is off", "messages are off")

	alpha.Run("urbdadm", "backup", "demo", "--every", "off")
	if said := beta.Fails("urbdadm", "health", "demo").Stdout; strings.Contains(said, "backup is off") || !strings.Contains(said, "messages are off") {
		t.Errorf("the backup is declined, and health says:\n%s", said)
	}
	alpha.Run("urbdadm", "notify", "off")
	beta.Run("urbdadm", "health", "demo")
}
