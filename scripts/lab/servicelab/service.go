package servicelab

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/urbd/urbd/internal/service/servicefile"
	"github.com/urbd/urbd/scripts/lab"
)

// Status returns what the promoter of a resource says. Its phase is empty if none is at work.
func (m *Machine) Status(resource string) (s servicefile.Status) {
	if !m.IsOn() {
		return s
	}
	text, _ := os.ReadFile(m.Path(servicefile.RunPath(resource, "status.json")))
	if json.Unmarshal(text, &s) != nil || !s.IsFresh() {
		return servicefile.Status{}
	}
	return s
}

// Await waits until the promoter of a resource says what is wanted.
func (m *Machine) Await(resource, what string, isWanted func(servicefile.Status) bool) {
	m.t.Helper()
	lab.Eventually(m.t, timeout, m.Name+": "+what, func() error {
		if s := m.Status(resource); !isWanted(s) {
			return fmt.Errorf("its status is %+v", s)
		}
		return nil
	})
}

// AwaitPhase waits until the service has a phase on this machine. A service that runs has its addresses then.
func (m *Machine) AwaitPhase(resource string, phase servicefile.Phase) {
	m.t.Helper()
	m.Await(resource, string(phase), func(s servicefile.Status) bool { return s.Phase == phase && !s.LacksAddress })
}

// AwaitService returns the one of these machines on which the service runs, with its addresses.
func (all Machines) AwaitService(resource string) (holder *Machine) {
	t := all[0].t
	t.Helper()
	lab.Eventually(t, timeout, "the service", func() (err error) {
		for _, m := range all {
			s := m.Status(resource)
			if s.Phase == servicefile.Running && !s.LacksAddress {
				holder = m
				return nil
			}
			err = errors.Join(err, fmt.Errorf("%s: %+v", m.Name, s))
		}
		return err
	})
	return holder
}

// AwaitLastTurn returns the machine on which a service stays that fails everywhere.
func (all Machines) AwaitLastTurn(resource string) (holder *Machine) {
	all[0].t.Helper()
	lab.Eventually(all[0].t, 2*timeout, "the end of the moves", func() error {
		for _, holder = range all {
			if holder.Status(resource).FailsEverywhere {
				return nil
			}
		}
		return errors.New("no machine keeps the service")
	})
	return holder
}

// AwaitWhole waits until all machines are connected, and all disks are UpToDate.
func (all Machines) AwaitWhole(resource string) {
	for _, m := range all {
		m.t.Helper()
		lab.Eventually(m.t, timeout, m.Name+": a whole cluster", func() error {
			text, _ := m.TrySh("urbdsetup status --verbose " + resource)
			disks := strings.Count(text, "disk:UpToDate") + strings.Count(text, "client:yes")
			if strings.Count(text, "replication:Established") != len(all)-1 || disks != len(all) || !strings.Contains(text, "quorum:yes") {
				return errors.New(text)
			}
			return nil
		})
	}
}

// WatchAddress follows which machines have an address, by the events of their kernels. It fails the test if two have it
// at once. The function that it returns says when a machine has last taken the address.
func (all Machines) WatchAddress(ip string) (takenAt func() time.Time) {
	type change struct {
		m     *Machine
		isNew bool
	}
	t, changes, done, asks := all[0].t, make(chan change, 1000), make(chan struct{}), make(chan time.Time)
	for _, m := range all {
		updates := make(chan netlink.AddrUpdate, 1000)
		var err error
		if failed := m.Inside(func() { err = netlink.AddrSubscribe(updates, done) }); failed != nil || err != nil {
			t.Fatal(failed, err)
		}
		go func() {
			for u := range updates {
				if u.LinkAddress.IP.String() == ip {
					changes <- change{m, u.NewAddr}
				}
			}
		}()
	}
	var clashes []string
	go func() {
		defer close(asks)
		holders, last := map[*Machine]bool{}, time.Time{}
		for {
			select {
			case c := <-changes:
				if !c.isNew {
					delete(holders, c.m)
				} else if !holders[c.m] {
					holders[c.m], last = true, time.Now()
					if len(holders) > 1 {
						clashes = append(clashes, c.m.Name+" at "+last.Format(time.StampMilli))
					}
				}
			case asks <- last:
			case <-done:
				return
			}
		}
	}()
	t.Cleanup(func() {
		close(done)
		for range asks { // The goroutine has ended when this loop does.
		}
		if len(clashes) > 0 {
			t.Errorf("%s was taken while another machine had it: %v", ip, clashes)
		}
	})
	return func() time.Time { return <-asks }
}
