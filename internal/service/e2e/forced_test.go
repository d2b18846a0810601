package e2e

import (
	"flag"
	"strings"
	"testing"

	"github.com/urbd/urbd/internal/service/servicefile"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/lab/servicelab"
	"github.com/urbd/urbd/scripts/test/native"
)

var wayBack = flag.Bool("way-back", false, "run the slower stories of a service without a record")

func needWayBack(t *testing.T) {
	t.Helper()
	if !*wayBack {
		t.Skip("it takes up to a minute: make long JOB=forced-service")
	}
}

const withAddress = "urbdadm service db --unit app --address " + servicelab.Address + "/24"

// followAdviceToForce waits until health names the forced promotion, and carries it out.
func followAdviceToForce(t *testing.T, m *servicelab.Machine) {
	t.Helper()
	awaitMatch(t, m, "urbdadm health db", "'urbdadm primary --force db' on "+m.Name+". The service then starts")
	expect(t, m.Sh("urbdadm role db"), "Secondary")
	m.Sh("urbdadm primary --force db")
	m.AwaitPhase(db, servicefile.Running)
}

// The witness is away, the Primary dies, and a new witness takes the place of the old one.
func TestForcedBesideALostWitness(t *testing.T) {
	needWayBack(t)
	native.NeedCell(t)
	all := servicelab.Install(t, lab.New(t, lab.Options{Nodes: []string{"alpha", "beta", "gamma"}, DiskMB: 16}), "../../..")
	alpha, beta, gamma := all[0], all[1], all[2]
	all.Each(func(m *servicelab.Machine) {
		m.PutUnit("app.service", appUnit)
		m.PutUnit("witness@.service", "[Service]\nExecStart=/etc/bin/urbd witness --state /srv/%i --listen :%i\n")
		m.InstallPrograms("")
		m.Boot()
	})
	startWitness := func(port string) (options string) {
		token := gamma.Sh("urbd witness token site --state /srv/" + port + "; systemctl start witness@" + port)
		return " --witness gamma:" + port + " --token " + strings.TrimSpace(token)
	}
	all.WatchAddress(servicelab.Address)
	alpha.Sh("urbdadm init db alpha:/dev/sdb beta:/dev/sdb" + startWitness("7700") + "; urbdadm wait-sync db")
	alpha.Sh(withAddress)
	gamma.Sh("systemctl stop witness@7700")
	alpha.CutPower()
	followAdviceToForce(t, beta)

	t.Log("The service outlasts a stop, a change of the witness, and a reboot.")
	beta.Sh("urbdadm service db stop --without alpha")
	expect(t, beta.Sh("urbdadm service db resume --without alpha"), "runs on beta")
	beta.Sh("urbdadm apply db --force" + startWitness("7701"))
	beta.AwaitPhase(db, servicefile.Running)
	beta.CutPower()
	beta.Boot()
	beta.AwaitPhase(db, servicefile.Running)
}

// Both servers shut down in order, and only the former Secondary boots. The former Primary may go on without that one.
func TestForcedAfterAShutdown(t *testing.T) {
	needWayBack(t)
	all := machines(t, lab.Options{DiskMB: 16}, func(m *servicelab.Machine) { m.PutUnit("app.service", appUnit) })
	alpha, beta := all[0], all[1]
	all.WatchAddress(servicelab.Address)
	alpha.Sh(withAddress)
	beta.Shutdown()
	alpha.Sh("printf '%4096d' 1 | nbdcopy --flush - 'nbd+unix:///?socket=/run/urbd/nbd/1.sock'")
	alpha.Shutdown()
	beta.Boot()
	followAdviceToForce(t, beta)

	t.Log("alpha comes back with its record, and with data of its own.")
	before := invocation(beta)
	alpha.Boot()
	alpha.Await(db, "a refusal", func(s servicefile.Status) bool { return strings.Contains(s.Blocker, "may run the service") })
	expect(t, alpha.Sh("urbdadm role db; systemctl show -p ActiveState app"), "Secondary", "inactive")
	alpha.Sh("urbdadm split-brain db --keep beta")
	all.AwaitWhole(db)
	awaitMatch(t, beta, "urbdadm may-stop", "^Yes")
	if now := invocation(beta); now != before {
		t.Errorf("the unit was %q, and is %q", before, now)
	}
}
