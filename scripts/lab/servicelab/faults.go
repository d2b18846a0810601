package servicelab

import (
	"slices"
	"strings"
	"time"

	"github.com/urbd/urbd/internal/service/servicefile"
	"github.com/urbd/urbd/scripts/lab"
	diskfault "github.com/urbd/urbd/scripts/test/native/fault"
)

// The database's service has this resource and this address.
const (
	Database = "db"
	Address  = "10.77.0.100"
)

// outcome is what a fault has to do to the service.
type outcome uint8

const (
	stays outcome = iota // The same server goes on.
	moves
	mayMove
)

// A fault hits the machine that has the service. reconnect may be nil.
type fault struct {
	name      string
	outcome   outcome
	cause     func(m *Machine)
	reconnect func(m *Machine)
}

var faults = []fault{
	{"late daemon", moves, killDaemonForLong, func(m *Machine) { m.Sh("rm /run/held") }},
	{"power", moves, (*Machine).CutPower, (*Machine).Boot},
	{"upgrade", stays, upgrade, nil},
	{"cable", moves, func(m *Machine) { m.Cut() }, func(m *Machine) {
		m.AwaitPhase(Database, servicefile.Standby) // It lets go while it is still cut off.
		m.Reconnect()
	}},
	{"database", moves, func(m *Machine) { m.Sh("systemctl kill -s KILL " + PostgresUnit(m.t)) }, nil},
	{"disk", stays, func(m *Machine) { m.hangDisk(true) }, func(m *Machine) { m.hangDisk(false) }},
	{"move", moves, func(m *Machine) { m.Sh("urbdadm move " + Database) }, nil},
	{"daemon", mayMove, func(m *Machine) { m.Sh("systemctl kill --kill-whom=main -s KILL urbd") }, nil},
	{"shutdown", moves, (*Machine).Shutdown, (*Machine).Boot},
	{"crash loop", moves, (*Machine).BreakShop, (*Machine).RepairShop},
	{"file system", moves, func(m *Machine) { m.ShutDownFileSystem("/srv/db") }, nil},
	{"hang", moves, func(m *Machine) { m.Sh("systemctl kill -s STOP " + PostgresUnit(m.t)) }, nil},
	{"holders", moves, func(m *Machine) {
		check := m.Occupy("/srv/db")
		m.Sh("urbdadm move " + Database)
		check()
	}, nil},
}

// withoutQuorum names the faults that take the quorum from a machine whose programs still run.
var withoutQuorum = []string{"late daemon", "power", "cable", "daemon"}

// killDaemonForLong keeps the next daemon from starting until /run/held is removed, so that it finds a successor.
func killDaemonForLong(m *Machine) {
	m.PutUnit("urbd.service.d/held.conf", "[Service]\nExecStartPre=/bin/sh -c 'while [ -e /run/held ]; do sleep 0.1; done'\n")
	m.Sh("touch /run/held; systemctl daemon-reload; systemctl kill --kill-whom=main -s KILL urbd")
}

// upgrade does what the package does.
func upgrade(m *Machine) {
	m.TakeOver()
	m.Sh("urbdadm adjust " + Database)
}

func (m *Machine) hangDisk(hangs bool) {
	switch disk := m.Disk(0); {
	case !lab.InGuest():
		m.must(disk.Fault().Set(diskfault.DiskFault{Hang: hangs}))
	case hangs:
		m.must(disk.Suspend())
	default:
		m.must(disk.Resume())
	}
}

func (m *Machine) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

// FaultNames returns the names of n faults, which are all kinds in turn.
func FaultNames(n int) (names []string) {
	for i := range n {
		names = append(names, faults[i%len(faults)].name)
	}
	return names
}

// BreakDatabase runs PostgreSQL as the service of the resource Database under clients, and lets the named faults happen
// one after the other. The resource has to be up, with the database on its volume. The first two machines have disks.
//
// With withShop the database is one of the units that shop.target wants, and the service has a check. Some faults need that.
func BreakDatabase(all Machines, names []string, withShop bool) {
	t := all[0].t
	t.Helper()
	all[0].must(all[0].Lab().AddAddress("10.77.0.200"))
	all.WatchAddress(Address)
	units := "--unit " + PostgresUnit(t)
	if withShop {
		all.Each(func(m *Machine) { m.InstallShop(PostgresUnit(t) + ".service") })
		units = "--unit shop.target --check '" + postgresDir(t) + "/bin/pg_isready -t 0 -h /run/postgresql'"
	}
	t.Log(all[0].Sh("urbdadm service db --mount /srv/db --address " + Address + "/24 " + units))
	leaveOut := all.WatchShop()
	clients := StartClients(all, Address)
	for i, name := range names {
		f := faults[slices.IndexFunc(faults, func(f fault) bool { return f.name == name })]
		all.AwaitWhole(Database)
		holder, before := all.AwaitService(Database), clients.AwaitCommit()
		begun := time.Now()
		if slices.Contains(withoutQuorum, name) {
			leaveOut(holder)
		}
		f.cause(holder)
		after := clients.AwaitCommit()
		for f.outcome == moves && after == before && time.Since(begun) < lab.Scale(timeout) {
			after = clients.AwaitCommit()
		}
		t.Logf("fault %d, %s on %s: %s confirms commits after %.1f s", i+1, name, holder.Name, strings.Fields(after)[0], time.Since(begun).Seconds())
		if f.reconnect != nil {
			f.reconnect(holder)
		}
		all.AwaitWhole(Database)
		if now := all.AwaitService(Database); now != holder {
			holder.AwaitPhase(Database, servicefile.Standby)
		}
		leaveOut(nil)
		switch last := clients.AwaitCommit(); {
		case f.outcome == stays && after != before, f.outcome == moves && strings.HasPrefix(after, holder.Name):
			t.Fatalf("%s: the server was %q, and is %q", name, before, after)
		case f.outcome != mayMove && last != after:
			t.Fatalf("%s: the service has moved from %q to %q when the fault was repaired", name, after, last)
		}
	}
	all.AwaitService(Database)
	clients.AwaitCommit()
	clients.Check()
}
