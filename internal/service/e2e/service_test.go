package e2e

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/service/servicefile"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/lab/servicelab"
)

const (
	db       = "db"
	address6 = "fd77::100"
	// The files in /run make the unit fail to start, and hang in its stop.
	appUnit = `[Service]
ExecStartPre=/bin/sh -c 'if [ -e /run/broken ]; then echo The licence is missing; sleep 0.1; exit 3; fi'
ExecStart=/bin/sleep infinity
ExecStop=/bin/sh -c 'while [ -e /run/hangs ]; do sleep 0.1; done'
`
)

// withApp returns machines that have the unit app, and a file system on the volume.
func withApp(t testing.TB) servicelab.Machines {
	all := machines(t, lab.Options{DiskMB: 16}, func(m *servicelab.Machine) { m.PutUnit("app.service", appUnit) })
	all[0].Sh("systemctl start volume; mkfs.ext4 -q -E lazy_itable_init=0 /dev/drbd1; systemctl stop volume")
	return all
}

func expect(t *testing.T, text string, wanted ...string) {
	t.Helper()
	for _, want := range wanted {
		if !strings.Contains(text, want) {
			t.Fatalf("%q is missing in:\n%s", want, text)
		}
	}
}

func refused(t *testing.T, m *servicelab.Machine, script string, wanted ...string) {
	t.Helper()
	text, status := m.TrySh(script)
	if status == 0 {
		t.Fatalf("%s has succeeded:\n%s", script, text)
	}
	expect(t, text, wanted...)
}

// awaitRefusal is refused for a question whose answer follows the state of other nodes.
func awaitRefusal(t *testing.T, m *servicelab.Machine, script string, wanted ...string) {
	t.Helper()
	lab.Eventually(t, time.Minute, m.Name+"# "+script, func() error {
		text, status := m.TrySh(script)
		if status == 0 || slices.ContainsFunc(wanted, func(want string) bool { return !strings.Contains(text, want) }) {
			return fmt.Errorf("exit status %d; want a failure with %q in:\n%s", status, wanted, text)
		}
		return nil
	})
}

// invocation changes when the unit is started again.
func invocation(m *servicelab.Machine) string {
	return m.Sh("systemctl show -p InvocationID -p ActiveState app")
}

func TestRefusalsAndTheBareRole(t *testing.T) {
	all := withApp(t)
	alpha, beta, gamma := all[0], all[1], all[2]
	alpha.Sh("ln -s /mnt /srv/link")
	for options, reason := range map[string]string{
		"":                               "has no service",
		"pause":                          "has no service",
		"remove --unit app":              "takes no parts",
		"--unit nothing":                 "nothing.service is not-found",
		"--unit 'a;b'":                   "is no name",
		"--mount srv":                    "no full path",
		"--mount /srv/link/db":           "Give /mnt/db instead",
		"--mount /mnt":                   "something is mounted on /mnt",
		"--mount 3:/srv/db":              "no volume 3",
		"--address 10.77.0.100":          "length of its network",
		"--address 10.77.0.2/24":         "beta: 10.77.0.2 is an address of the node itself",
		"--address 192.0.2.10/24":        "no interface is in the network",
		"--unit app --without nobody":    "has no node",
		"--unit app </dev/null":          "was not confirmed",
		"--unit app --dry-run && exit 1": "Plan for the service",
	} {
		refused(t, alpha, "urbdadm service db "+options, reason)
	}
	alpha.Sh("systemctl start volume")
	refused(t, beta, "urbdadm service db --mount /srv/db", "alpha: db is in use")
	refused(t, beta, "urbdadm move db beta", "Nothing was changed")
	alpha.Sh("systemctl stop volume")
	expect(t, gamma.Sh("urbdadm move db Beta"), "The role of the Primary of db is on beta now")
	expect(t, beta.Sh("urbdadm role db"), "Primary")

	all.Each(func(m *servicelab.Machine) { m.Sh("urbdadm resource-options db --quorum=off --yes") })
	refused(t, alpha, "urbdadm service db --unit app", "does not have the promise 'urbd'")
	alpha.Sh("urbdadm net-options db --allow-two-primaries=yes --yes")
	refused(t, alpha, "urbdadm service db --unit app", "allows two Primaries")
	alpha.Sh("urbdadm del-peer db:gamma")
	refused(t, alpha, "urbdadm service db --unit app", "it has two nodes")
	all.Each(func(m *servicelab.Machine) { m.Sh("test ! -e " + servicefile.Path(db)) })
}

//urbd:short
func TestLifeOfAService(t *testing.T) {
	all := withApp(t)
	alpha, beta, gamma := all[0], all[1], all[2]
	all.WatchAddress(servicelab.Address)
	all.WatchAddress(address6)
	const dir = `/srv/a b%n$x"`
	all.Each(func(m *servicelab.Machine) {
		m.StandInForUblk(dir)
		m.Sh("systemctl daemon-reload; systemctl start app")
	})
	setUp := fmt.Sprintf("urbdadm service db --mount '%s:noatime' --address %s/24 --address %s/64 --unit app --stop-timeout 4 --reboot-if-stuck", dir, servicelab.Address, address6)
	expect(t, gamma.Sh(setUp), "Stop app.service, which runs here now", "runs on alpha")
	write := fmt.Sprintf("echo hello >'%s/hello'; sync '%[1]s/hello'", dir)
	alpha.Sh("grep noatime /proc/mounts | grep -q /srv/a")
	expect(t, beta.Sh("systemctl start app; systemctl show -p ActiveState app"), "inactive")
	gamma.Sh("systemctl is-active app")
	awaitMatch(t, gamma, "urbdadm health db", "The service is on alpha")
	awaitMatch(t, alpha, "urbdadm may-stop", "^Yes.*A shutdown hands it on")
	refused(t, alpha, "urbdadm move db gamma", "--on-diskless")

	t.Log("Nothing moves without need.")
	before := invocation(alpha)
	expect(t, beta.Sh(setUp), "stays on alpha")
	all.Each(func(m *servicelab.Machine) { m.Sh("urbdadm adjust db; systemctl restart urbd-promoter@db") })
	for _, m := range all {
		m.Sh("systemctl reload urbd")
		all.AwaitWhole(db)
		alpha.Sh(write)
	}
	alpha.Sh("systemctl restart urbd")
	all.AwaitWhole(db)
	alpha.Sh(write)

	t.Log("The addresses go with the promoter, and come back with it.")
	alpha.Sh("systemctl kill -s STOP urbd-promoter@db")
	lab.Eventually(t, 10*time.Second, "the end of the addresses", func() error {
		if text := alpha.Run("ip", "address"); strings.Contains(text, servicelab.Address) || strings.Contains(text, address6) {
			return fmt.Errorf("%s", text)
		}
		return nil
	})
	expect(t, alpha.Run("ip", "-6", "route"), "fd77::/64")
	alpha.Sh("systemctl kill -s KILL urbd-promoter@db")
	reaches(t, gamma, alpha)
	if now := invocation(alpha); now != before {
		t.Fatalf("the unit was %q, and is %q", before, now)
	}

	t.Log("A move that fails is taken back.")
	awaitMatch(t, alpha, "urbdadm may-stop", "^Yes")
	beta.Sh("touch /run/broken")
	refused(t, gamma, "urbdadm move db beta", "app.service has failed", "The licence is missing", "runs on alpha again")
	awaitRefusal(t, beta, "urbdadm health", "The service has gone to alpha", "The licence is missing")

	t.Log("A service that fails everywhere stops moving.")
	alpha.Sh("touch /run/broken; systemctl kill -s KILL app")
	awaitRefusal(t, all.AwaitLastTurn(db), "urbdadm health", "fails on every node", "app.service has failed")
	alpha.Sh("urbdadm service db stop; rm /run/broken")
	beta.Sh("rm /run/broken")
	expect(t, alpha.Sh("urbdadm service db resume"), "runs on alpha")

	t.Log("A paused service stays.")
	alpha.Sh("urbdadm service db pause; systemctl stop app")
	refused(t, alpha, "urbdadm may-stop", "is paused")
	refused(t, alpha, "urbdadm move db beta", "is paused")
	expect(t, beta.Sh("urbdadm service db"), "is paused", "alpha: running")
	expect(t, alpha.Sh("systemctl start app; urbdadm service db resume"), "runs on alpha")

	t.Log("A shell in the folder does not hold a move up, and the neighbours learn of it.")
	shell := alpha.Start("shell", alpha.Enter("sh", "-c", `cd "$0" && echo here && exec sleep infinity`, dir)...)
	shell.AwaitLog("here")
	awaitMatch(t, alpha, "urbdadm may-stop", "^Yes")
	expect(t, alpha.Sh("urbdadm move db"), "is on beta now")
	shell.Wait(time.Minute)
	expect(t, beta.Sh(fmt.Sprintf("cat '%s/hello'", dir)), "hello")
	hardware := strings.TrimSpace(strings.Fields(beta.Run("ip", "-br", "link", "show", "eth0"))[2])
	for _, ip := range []string{servicelab.Address, address6} {
		awaitMatch(t, gamma, "ip neighbour show "+ip, hardware)
	}

	t.Log("A stop that hangs is reported, and resets the node.")
	beta.Sh("touch /run/hangs; systemctl --no-block stop urbd-promoter@db")
	beta.Await(db, "a stop that hangs", func(s servicefile.Status) bool { return s.Stuck != "" })
	awaitRefusal(t, beta, "urbdadm health", "does not stop on this node")
	beta.AwaitReset()
	beta.Boot()
	alpha.AwaitPhase(db, servicefile.Running)

	t.Log("Other parts take a restart, and a removal leaves nothing.")
	all.AwaitWhole(db)
	expect(t, beta.Sh("urbdadm service db --unit app"), "is stopped on alpha, and started again", "runs on alpha")
	gamma.Sh("urbdadm service db remove")
	all.Each(func(m *servicelab.Machine) {
		if left := m.Sh("find /etc/systemd/system /etc/urbd.d /run/urbd/service -name '*promoter*' -o -name 'app*' -o -name 'srv*' -o -name '*.json'"); left != "" {
			t.Errorf("%s has %s", m.Name, left)
		}
		expect(t, m.Sh("urbdadm role db"), "Secondary")
	})
}

// reaches waits until the ssh server of a machine answers at both addresses of the service.
func reaches(t *testing.T, from, to *servicelab.Machine) {
	t.Helper()
	for _, ip := range []string{servicelab.Address, address6} {
		lab.Eventually(t, time.Minute, ip, func() error {
			if text, _ := from.TrySh("ssh -o ConnectTimeout=1 " + ip + " uname -n"); strings.TrimSpace(text) != to.Name {
				return &net.AddrError{Err: text, Addr: ip}
			}
			return nil
		})
	}
}

// apply brings the service to a new node and takes it from an old one, and destroy leaves no service behind.
func TestApplyAndDestroy(t *testing.T) {
	all := machines(t, lab.Options{Nodes: []string{"delta"}, DiskMB: 16}, func(m *servicelab.Machine) {
		if m.Name != "delta" {
			m.PutUnit("app.service", appUnit)
		}
	})
	alpha, beta, delta := all[0], all[1], all[3]
	alpha.Sh("urbdadm service db --unit app")
	before := invocation(alpha)
	refused(t, alpha, "urbdadm apply db alpha:/dev/sdb beta:/dev/sdb", "needs three nodes")
	refused(t, alpha, "urbdadm apply db alpha:none beta:/dev/sdb delta:/dev/sdb", "it has the service")

	// beta stays for as long as delta could not take the service over.
	refused(t, alpha, "urbdadm apply db alpha:/dev/sdb delta:/dev/sdb gamma:none", "not-found")
	beta.Sh("test -e " + servicefile.Path(db) + "; urbdadm dstate db | grep -q ^UpToDate")
	delta.PutUnit("app.service", appUnit)
	delta.Sh("systemctl daemon-reload")
	expect(t, alpha.Sh("urbdadm apply db alpha:/dev/sdb delta:/dev/sdb gamma:none"), "delta has got the service")
	beta.Sh("test ! -e " + servicefile.Path(db) + "; systemctl start app; systemctl is-active app")

	// A standby that has the service already is never marked as stopped, because it could not take over meanwhile.
	written := "stat -c %y " + servicefile.Path(db)
	was := delta.Sh(written)
	alpha.Sh("urbdadm apply db alpha:/dev/sdb delta:/dev/sdb gamma:none")
	alpha.Sh("urbdadm service db --unit app")
	if now := delta.Sh(written); now != was {
		t.Errorf("the standby's file of %s was written again at %s", was, now)
	}
	if now := invocation(alpha); now != before {
		t.Fatalf("the unit was %q, and is %q", before, now)
	}
	refused(t, alpha, "urbdadm destroy db --yes", "urbdadm service db remove")
	awaitMatch(t, alpha, "urbdadm may-stop", "^Yes")
	alpha.CutPower()
	delta.AwaitPhase(db, servicefile.Running)
	refused(t, delta, "urbdadm service db --without alpha --unit nothing", "not-found")
	expect(t, delta.Sh("urbdadm service db remove --without alpha"), "is removed")
	delta.Sh("urbdadm secondary db; urbdadm destroy db --yes --without alpha")
	for _, m := range all[1:] {
		m.Sh("if systemctl is-enabled urbd@db || systemctl is-active urbd@db || urbdsetup status db || ls /etc/urbd.d/db.*; then exit 1; fi")
	}
}

// The cable is back before the old Primary has let go, and after another node has been promoted.
func TestShortCut(t *testing.T) {
	all := withApp(t)
	alpha, beta := all[0], all[1]
	all.WatchAddress(servicelab.Address)
	alpha.Sh("urbdadm service db --mount /srv/db --address " + servicelab.Address + "/24 --unit app")
	alpha.Cut()
	beta.Await(db, "the start of the service", func(s servicefile.Status) bool {
		return s.Phase == servicefile.Starting || s.Phase == servicefile.Running
	})
	alpha.Reconnect()
	alpha.AwaitPhase(db, servicefile.Standby)
	all.AwaitWhole(db)
	beta.AwaitPhase(db, servicefile.Running)
	beta.Shutdown()
	alpha.AwaitPhase(db, servicefile.Running)

	t.Log("Only the node that was shut down first boots again.")
	alpha.Shutdown()
	beta.Boot()
	// A force has to know what it overrules: it ends if gamma tells of newer data only afterwards.
	awaitMatch(t, beta, "urbdadm status db", "peer-disk:Diskless")
	followAdviceToForce(t, beta)
}
