package e2e

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/urbd/urbd/internal/service/servicefile"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/lab/servicelab"
	"github.com/urbd/urbd/scripts/test/native"
)

var wayBack = flag.Bool("way-back", false, "run the story of nodes that come back after their removal")
var wayBackRestic = flag.Bool("way-back-restic", false, "that story has its backup in a repository of restic")

func awaitSaid(t *testing.T, m *servicelab.Machine, script, want string) (text string) {
	t.Helper()
	lab.Eventually(t, timeout, fmt.Sprintf("%s: %q", m.Name, want), func() error {
		text, _ = m.TrySh(script + " | tr -s ' \n' ' '; sleep 0.3")
		if !strings.Contains(text, want) {
			return fmt.Errorf("%s says: %s", script, text)
		}
		return nil
	})
	return text
}

// beta is cut off, alpha writes and sends a backup, and then alpha and gamma lose power. beta goes on with new nodes.
func TestRemovedNodesComeBack(t *testing.T) {
	if !*wayBack {
		t.Skip("it takes more than a minute: make long JOB=removed-nodes")
	}
	native.NeedCell(t)
	all := servicelab.Install(t, lab.New(t, lab.Options{Nodes: []string{"alpha", "beta", "gamma", "delta", "epsilon", "far"}, DiskMB: 16}), "../../../..")
	alpha, beta, gamma, far := all[0], all[1], all[2], all[5]
	all.Each(func(m *servicelab.Machine) {
		m.PutUnit("app.service", "[Service]\nExecStart=/bin/sleep infinity\n")
		m.Shell(`mount -t tmpfs -o mode=1777 own /var/tmp && mkdir -p "$PWD"`)
		m.Boot()
	})
	destination, options, there := "far:/srv/backup", "", "/srv/backup"
	if *wayBackRestic {
		far.Sh(`echo Subsystem sftp internal-sftp >>/etc/ssh/sshd_config; systemctl restart ssh`)
		if err := os.CopyFS(far.Path("/srv/backup"), os.DirFS("../../restic/e2e/testdata/empty")); err != nil {
			t.Fatal(err)
		}
		for _, m := range []*servicelab.Machine{alpha, far} {
			m.Put("/etc/password", "open-sesame\n")
			m.Put("/etc/keys", "RESTIC_CACHE_DIR=/srv/cache\n")
		}
		destination, options = "restic:sftp:"+destination, " --password-file /etc/password --env-file /etc/keys"
		there = "restic:" + there + options
	}
	all[:5].WatchAddress(servicelab.Address)
	alpha.Sh(`urbdadm init demo alpha:/dev/sdb beta:/dev/sdb gamma:none; urbdadm wait-sync demo; urbdadm may-stop --wait
		urbdadm service demo --yes --unit app --address ` + servicelab.Address + "/24; urbdadm backup demo " + destination + options + " --every 2s --yes")
	health, list := "urbdadm health demo", "urbdadm backup --list "+there
	sumOf := func(options string) string {
		return far.Sh("urbdadm view --from " + there + " " + options + ` -- sh -c 'nbdcopy "$URBD_VIEW" - | cksum'`)
	}

	beta.Cut()
	lost := fill(alpha, "1M")
	if sender := awaitState(t, alpha); sender != "alpha" {
		t.Fatalf("%s has sent the state", sender)
	}
	alpha.CutPower()
	gamma.CutPower()
	beta.Reconnect()
	expect(t, awaitSaid(t, beta, health, "The backup has NEWER DATA"), "urbdadm primary --force demo", "urbdadm restore "+destination+" demo --state")
	ahead := statusOn(beta).Ahead

	t.Log("While alpha is a node, its state is the one that counts.")
	beta.Sh("urbdadm primary --force demo")
	beta.AwaitPhase(demo, servicefile.Running)
	want := fill(beta, "2M")
	awaitSaid(t, beta, health, "If alpha is lost for good, remove it with 'urbdadm apply'")
	expect(t, beta.Sh("urbdadm apply demo beta:/dev/sdb delta:/dev/sdb epsilon:none"), "that reaches beta learns", "MAY SERVE ITS OLD DATA", "stays for good")
	awaitState(t, beta)
	expect(t, sumOf(""), want)

	t.Log("The removed nodes learn that they have left, also from a daemon that has been restarted.")
	beta.Sh("urbd upgrade")
	servicelab.Machines{alpha, gamma}.Each((*servicelab.Machine).Boot)
	expectLeft := func() {
		t.Helper()
		for _, m := range []*servicelab.Machine{alpha, gamma} {
			awaitSaid(t, m, health, "This node has been removed from demo")
		}
		alpha.Await(demo, "a refusal", func(s servicefile.Status) bool { return strings.Contains(s.Blocker, "has been removed") })
		refused(t, alpha, "urbdadm primary demo", "has been removed")
		refused(t, alpha, "urbdadm backup demo /srv/elsewhere", "has been removed")
	}
	expectLeft()
	awaitSaid(t, beta, health, "Run 'urbdadm destroy demo' on alpha and gamma")
	awaitSaid(t, alpha, "cat /run/urbd/backup/demo.json", "the cluster has removed alpha")

	t.Log("They remember that where beta is out of reach.")
	servicelab.Machines{alpha, gamma}.Each(func(m *servicelab.Machine) {
		m.Shutdown()
		m.Run("ip", "route", "add", "blackhole", beta.Addr)
		m.Boot()
	})
	expectLeft()
	expect(t, sumOf(""), want)
	expect(t, sumOf("--state "+ahead), lost)
	expect(t, far.Sh(list), "with writes of a removed node")

	t.Log("A removed node can be cleaned, and can join again.")
	alpha.Run("ip", "route", "del", "blackhole", beta.Addr)
	gamma.CutPower()
	alpha.Sh("echo demo | urbdadm destroy demo --wipe")
	beta.Sh("urbdadm apply demo beta:/dev/sdb delta:/dev/sdb epsilon:none alpha:/dev/sdb")
	expect(t, alpha.Sh("urbdadm backup demo /srv/elsewhere; urbdadm dstate demo"), "UpToDate")
}
