package scenario

import (
	"os"
	"strconv"
	"testing"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/lab/servicelab"
)

// databaseConfig is what init writes for two disks and a tie-breaker, but with a minor for each node.
const databaseConfig = `resource db {
	options { quorum majority; on-no-quorum suspend-io; }
	net { protocol C; }
	on alpha { node-id 0; address ${alpha.addr}:7789; volume 0 { device minor 10; disk ${alpha.disk0}; meta-disk internal; } }
	on beta { node-id 1; address ${beta.addr}:7789; volume 0 { device minor 20; disk ${beta.disk0}; meta-disk internal; } }
	on gamma { node-id 2; address ${gamma.addr}:7789; volume 0 { device minor 30; disk none; } }
	connection-mesh { hosts alpha beta gamma; }
}
`

// PostgreSQL runs as a service on ublk devices, under three systemds. URBD_FAULTS says how many faults happen to it.
func TestService_Database(t *testing.T) {
	faults := []string{"upgrade", "power", "cable"}
	n, err := strconv.Atoi(os.Getenv("URBD_FAULTS"))
	isLong := err == nil
	if isLong {
		faults = servicelab.FaultNames(n)
	}
	l := lab.New(t, lab.Options{Nodes: []string{"alpha", "beta", "gamma"}, DiskMB: 96, Flakey: true, Modules: []string{"ublk_drv", "ext4"}})
	all := servicelab.Install(t, l, repo)
	all.Each(func(m *servicelab.Machine) {
		m.Put("/etc/urbd.conf", l.Expand(databaseConfig))
		m.ConfigurePostgres(servicelab.Address)
		m.Boot()
		if m.Name != "gamma" {
			m.Sh("urbdadm create-md --force db")
		}
		m.Sh("systemctl enable --now urbd urbd@db")
	})
	all[0].Sh("urbdadm wait-connect db; urbdadm new-current-uuid --clear-bitmap db/0")
	all.AwaitWhole(servicelab.Database)
	all[0].Sh("urbdadm primary db")
	all[0].MakeDatabase("/dev/drbd10")
	servicelab.BreakDatabase(all, faults, isLong)
}
