package e2e

import (
	"strings"
	"testing"

	"github.com/urbd/urbd/internal/service/servicefile"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/lab/servicelab"
)

// loggedUnit writes the beginning and the end of its stop into /run/order.
const loggedUnit = `[Service]
ExecStart=/bin/sleep infinity
ExecStop=/bin/sh -c 'echo %N >>/run/order; sleep 0.3; echo %N >>/run/order'
`

func TestStopOrderAndShutdown(t *testing.T) {
	all := machines(t, lab.Options{DiskMB: 16}, func(m *servicelab.Machine) {
		m.PutUnit("db.service", "[Unit]\nRequires=db.socket\n"+loggedUnit)
		m.PutUnit("db.socket", "[Socket]\nListenStream=/run/db.sock\n")
		m.PutUnit("web.service", loggedUnit)
		m.PutUnit("shop.target", "[Unit]\nWants=cache.service queue.service\n")
		m.PutUnit("cache.service", loggedUnit)
		m.PutUnit("queue.service", "[Unit]\nAfter=cache.service\n"+loggedUnit)
		// The promoter has the time to see that the other units have ended.
		m.PutUnit("slow.service", "[Service]\nExecStart=/bin/sleep infinity\nExecStop=/bin/sleep 3\n")
	})
	alpha, beta := all[0], all[1]
	alpha.Sh("urbdadm service db --unit slow --unit db --unit web --unit shop.target; urbdadm move db beta")
	const want = "queue queue cache cache web web db db"
	if got := strings.Join(strings.Fields(alpha.Sh("cat /run/order")), " "); got != want {
		t.Errorf("the stops began and ended as %q, want %q", got, want)
	}
	awaitOutput(t, alpha, "systemctl list-units --all --plain --no-legend 'urbd_order_*'", "")

	beta.Shutdown()
	alpha.AwaitPhase(db, servicefile.Running)
	expect(t, alpha.Sh("urbdadm service db history --without beta"), "the node was shut down")
}

// As with libvirt, the guests run outside of the unit, and the unit's stop waits for them.
func TestReplacedNodeKillsTheHolders(t *testing.T) {
	all := machines(t, lab.Options{DiskMB: 16}, func(m *servicelab.Machine) {
		m.PutUnit("app.service", "[Service]\nExecStart=/bin/sleep infinity\nTimeoutStopSec=infinity\n"+
			"ExecStop=/bin/sh -c 'while systemctl -q is-active on-mount on-socket; do sleep 0.2; done'\n")
	})
	alpha, beta := all[0], all[1]
	alpha.Sh("systemctl start volume; mkfs.ext4 -q -E lazy_itable_init=0 /dev/drbd1; systemctl stop volume")
	alpha.Sh("urbdadm service db --mount /srv/db --unit app --stop-timeout 600")
	// The full pipe keeps nbdcopy from noticing that the daemon has ended its connection.
	const client = `mkfifo /run/pipe; systemd-run --unit on-socket sh -c 'exec nbdcopy --synchronous "nbd+unix:///?socket=/run/urbd/nbd/1.sock" - 1<>/run/pipe'`
	alpha.Sh(client + "; systemd-run --unit on-mount sh -c 'exec sleep infinity 3>/srv/db/image'; systemd-run --unit bystander sleep infinity")
	awaitMatch(t, alpha, "urbdadm secondary db || :", "nbdcopy")
	daemon := alpha.Sh("systemctl show -p MainPID urbd")
	alpha.Cut()
	awaitOutput(t, alpha, "systemctl is-active on-mount on-socket bystander", "failed failed active")
	beta.AwaitPhase(db, servicefile.Running)
	alpha.Reconnect()
	alpha.AwaitPhase(db, servicefile.Standby)
	expect(t, alpha.Sh("systemctl show -p MainPID urbd"), daemon)
}
