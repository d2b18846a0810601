package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/service/servicefile"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/lab/servicelab"
)

const shopMembers = "web.service web.socket web.timer orders.path worker@1.service cache.service"

func awaitOutput(t *testing.T, m *servicelab.Machine, script, want string) {
	t.Helper()
	lab.Eventually(t, 90*time.Second, m.Name+"# "+script, func() error {
		if text, _ := m.TrySh(script); strings.Join(strings.Fields(text), " ") != want {
			return fmt.Errorf("it prints %q, want %q", text, want)
		}
		return nil
	})
}

func TestServiceOfManyUnits(t *testing.T) {
	all := withApp(t)
	alpha, beta := all[0], all[1]
	all[:2].Each(func(m *servicelab.Machine) {
		m.PutUnit("both.target", "[Unit]\nWants=audit.service\n")
		m.InstallShop()
		m.Sh("systemctl start web.socket shop.target")
	})
	refused(t, alpha, "urbdadm service db --unit both.target", "audit.service comes with both.target", "--unit audit.service")
	refused(t, alpha, "urbdadm service db --unit both.target --unit audit", "Give '--unit audit.service' first")
	beta.PutUnit("reader.service", "[Unit]\nRequiresMountsFor=/srv/db/files\n[Service]\nExecStart=/bin/sleep infinity\n")
	beta.Sh("systemctl start reader")
	refused(t, alpha, "urbdadm service db --mount /srv/db", "beta: reader.service requires the mount")
	beta.Sh("systemctl stop reader")
	all[:2].Each(func(m *servicelab.Machine) { m.PutUnit("till.service", "[Unit]\nWants=audit.service\n"+appUnit) })
	refused(t, alpha, "urbdadm service db --unit till", "the service wants audit.service, which is enabled")
	expect(t, alpha.Sh("urbdadm service db --unit till --shared audit --dry-run"), "as --shared says: audit.service")
	logs := func() string { return beta.Sh("systemctl show -p InvocationID -p ActiveState log audit") }
	before := logs()
	expect(t, alpha.Sh("urbdadm service db --mount /srv/db --unit shop.target --check 'test ! -e /run/sick'"),
		"Stop web.socket", "stay on all nodes, because others use them too: log.service, spool.service", "runs on alpha")
	awaitOutput(t, alpha, "systemctl is-active "+shopMembers+" | uniq", "active")

	t.Log("The promoter fences what has no fence, as after release 0.4, and stops it on a standby.")
	beta.Sh("systemctl stop urbd-promoter@db; cd /etc/systemd/system; rm -r web.*.d; systemctl daemon-reload; systemctl start web.socket web")
	beta.Sh("systemctl start urbd-promoter@db")
	awaitOutput(t, beta, "systemctl is-active "+shopMembers+" | uniq", "inactive")
	beta.Sh("systemctl start multi-user.target " + shopMembers)
	all.WatchShop()
	awaitMatch(t, alpha, "urbdadm may-stop", "^Yes")

	t.Log("Holders are killed, copies of the mount are not in the way, and nothing stays behind.")
	check := alpha.Occupy("/srv/db")
	expect(t, alpha.Sh("urbdadm move db"), "is on beta now")
	check()
	if alpha.RunsShop() {
		t.Error("a program has stayed on alpha")
	}

	t.Log("A crash loop moves the service, and so does a file system that has shut down.")
	beta.BreakShop()
	alpha.AwaitPhase(db, servicefile.Running)
	awaitFailure(beta, "web.service keeps ending")
	beta.RepairShop()
	alpha.ShutDownFileSystem("/srv/db")
	beta.AwaitPhase(db, servicefile.Running)
	awaitFailure(alpha, "has shut down")

	t.Log("So does a check that fails, and a file system that has become read-only.")
	beta.Sh("touch /run/sick")
	alpha.AwaitPhase(db, servicefile.Running)
	awaitFailure(beta, "the check has failed")
	alpha.Sh("mount -o remount,ro /srv/db")
	awaitFailure(alpha, "read-only")
	if now := logs(); now != before {
		t.Errorf("the units that others need were %q, and are %q", before, now)
	}
}
