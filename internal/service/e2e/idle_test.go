package e2e

import (
	"flag"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/service/servicefile"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/lab/servicelab"
)

var rests = flag.Bool("rests", false, "run TestEventsEndARest, which takes five minutes")

// awaitRest waits until a promoter has hardly read anything for longer than the period of its slowest check.
func awaitRest(t *testing.T, m *servicelab.Machine) {
	t.Helper()
	pid := strings.TrimSpace(m.Sh("systemctl show --value -p MainPID urbd-promoter@db"))
	reads := func() (n int) {
		if _, err := fmt.Sscan(m.Sh("grep syscr /proc/"+pid+"/io"), new(string), &n); err != nil {
			t.Fatal(err)
		}
		return n
	}
	lab.Eventually(t, 2*time.Minute, "the rest of "+m.Name, func() error {
		before := reads()
		time.Sleep(6 * time.Second)
		if n := reads() - before; n > 100 {
			return fmt.Errorf("its promoter has made %d reads", n)
		}
		return nil
	})
}

// Each change comes while the promoter is idle, and reaches it by one kind of event.
func TestEventsEndARest(t *testing.T) {
	if !*rests {
		t.Skip("run: make long JOB=service-rests")
	}
	all := machines(t, lab.Options{DiskMB: 16}, func(m *servicelab.Machine) {
		m.Shell("mount -t tmpfs own /opt; mkdir /opt/app; cp /bin/sleep /opt/app")
		m.PutUnit("app.service", "[Service]\nExecStart=/opt/app/sleep infinity\n")
		m.PutUnit("part.service", "[Unit]\nPartOf=app.service\n[Service]\nExecStart=/bin/sleep infinity\n")
	})
	alpha, beta := all[0], all[1]
	alpha.Sh("systemctl start volume; mkfs.ext4 -q -E lazy_itable_init=0 /dev/drbd1; systemctl stop volume")
	all[:2].Each(func(m *servicelab.Machine) {
		m.Sh("mkdir /srv/db; ip address add 10.78.0." + fmt.Sprint(len(m.Name)) + "/24 dev eth0")
	})
	alpha.Sh("urbdadm service db --mount /srv/db --address 10.78.0.100/24 --unit app")
	const dropIn = "/etc/systemd/system/app.service.d/urbd-service-db.conf"
	for _, c := range []struct{ breakIt, fix, says string }{
		{"mv /opt/app /opt/old", "mv /opt/old /opt/app", "the program /opt/app/sleep"},
		{"echo '/dev/sdc /srv/db ext4 defaults' >>/etc/fstab", "rm /etc/fstab", "is in /etc/fstab"},
		{"ip address del 10.78.0.4/24 dev eth0", "ip address add 10.78.0.4/24 dev eth0", "no interface"},
		{"mount -t tmpfs other /srv/db", "umount /srv/db", "something is mounted"},
		{"mv " + dropIn + " /srv", "mv /srv/urbd-service-db.conf " + dropIn, "files for the service are missing"},
		{"urbdadm net-options db --allow-two-primaries=yes --yes", "urbdadm adjust db; systemctl daemon-reexec", "allows two Primaries"},
	} {
		awaitRest(t, beta)
		beta.Sh(c.breakIt)
		beta.Await(db, c.says, func(s servicefile.Status) bool { return strings.Contains(s.FailedChecks+s.Blocker, c.says) })
		beta.Sh(c.fix)
		beta.Await(db, "no objection", func(s servicefile.Status) bool { return s.Phase != "" && s.FailedChecks+s.Blocker == "" })
	}

	t.Log("A unit that is tied to the service is stopped on a standby, also after systemd has replaced its program.")
	awaitRest(t, beta)
	beta.Sh("systemctl start part")
	awaitOutput(t, beta, "systemctl is-active part", "inactive")

	t.Log("A promoter that rests counts as ready, and one that stands still does not.")
	awaitRest(t, beta)
	awaitRest(t, beta)
	expect(t, alpha.Sh("urbdadm may-stop"), "Yes")
	beta.Sh("systemctl kill -s STOP urbd-promoter@db")
	awaitMatch(t, alpha, "urbdadm may-stop", "No promoter is ready on beta")
	beta.Sh("systemctl kill -s CONT urbd-promoter@db")

	t.Log("The service moves when its unit ends, and when its node fails.")
	expect(t, alpha.Sh("urbdadm service db --unit app"), "runs on alpha")
	awaitRest(t, alpha)
	alpha.Sh("kill $(systemctl show --value -p MainPID app)")
	beta.AwaitPhase(db, servicefile.Running)
	all.AwaitWhole(db)
	awaitRest(t, alpha)
	beta.CutPower()
	alpha.AwaitPhase(db, servicefile.Running)
}
