package e2e

import (
	"flag"
	"testing"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/lab/servicelab"
	"github.com/urbd/urbd/scripts/test/native"
)

func TestMain(m *testing.M) { native.Main(m) }

var faults = flag.Int("faults", 0, "how many faults TestDatabase lets happen")

// machines returns alpha, beta and gamma with the resource db, of which alpha is Primary. The nodes of o follow, without
// the resource.
func machines(t testing.TB, o lab.Options, prepare func(*servicelab.Machine)) servicelab.Machines {
	native.NeedCell(t)
	o.Nodes = append([]string{"alpha", "beta", "gamma"}, o.Nodes...)
	all := servicelab.Install(t, lab.New(t, o), "../../..")
	all.Each(func(m *servicelab.Machine) {
		m.StandInForUblk("/srv/db")
		prepare(m)
		m.Boot()
	})
	all[0].Sh("urbdadm init db alpha:/dev/sdb beta:/dev/sdb gamma:none; urbdadm wait-sync db")
	return all
}

// This is the story of the guests' TestService_Database without ublk. It is the quicker way to look into a failure.
func TestDatabase(t *testing.T) {
	if *faults == 0 {
		t.Skip("the guests play this story in make test-all; here it needs -faults")
	}
	all := machines(t, lab.Options{DiskMB: 128, Flakey: true}, func(m *servicelab.Machine) { m.ConfigurePostgres(servicelab.Address) })
	// mkfs makes thousands of small writes, which take minutes through the stand-in for ublk on a busy machine.
	all[0].Sh("truncate -s 127M /run/image")
	all[0].MakeDatabase("/run/image")
	all[0].Sh("systemctl start volume; dd if=/run/image of=/dev/drbd1 bs=1M conv=sparse,notrunc,fsync; rm /run/image; systemctl stop volume")
	servicelab.BreakDatabase(all, servicelab.FaultNames(*faults), true)
}
