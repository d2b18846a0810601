package repeater

import (
	"slices"
	"testing"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
)

// member is a node of a cluster that is played second by second.
type member struct {
	turn
	isPrimary, isDead, isStopped bool // A node that is stopped has a good disk, and no unit.
	fails                        bool // Its backups take their time, and store nothing.
	wakes                        time.Time
}

// play is three nodes with disks, and their folder. alpha is Primary.
type play struct {
	now      time.Time
	members  []*member
	folder   observation
	next     observation // What the folder has when the backup that is under way ends.
	ends     time.Time
	takes    time.Duration
	isCutOff bool // Nobody reaches the folder.
}

func newPlay(period, takes time.Duration) *play {
	p := &play{now: time.Unix(1e9, 0), takes: takes}
	for _, name := range []string{"alpha", "beta", "gamma"} {
		p.members = append(p.members, &member{node: name + ".example.org", period: period, isPrimary: name == "alpha"})
	}
	return p
}

func (p *play) resourceOn(id int) *control.Resource {
	role := map[bool]genl.Role{true: genl.RolePrimary, false: genl.RoleSecondary}
	r := &control.Resource{Devices: []control.Device{{Info: genl.DeviceInfo{DiskState: genl.UpToDate, HasQuorum: true}}}}
	r.Opts.NodeID, r.Info.Role = uint32(id), role[p.members[id].isPrimary]
	for i, m := range p.members {
		if i != id && !m.isDead {
			c := control.Connection{PeerNodeID: uint32(i), PeerDevices: []control.PeerDevice{{Info: genl.PeerDeviceInfo{DiskState: genl.UpToDate}}}}
			c.Net.Name, c.Info.State, c.Info.Role = m.node[:len(m.node)-len(".example.org")], genl.Connected, role[m.isPrimary]
			r.Connections = append(r.Connections, c)
		}
	}
	return r
}

// expect plays for a while, and demands that only this node sends, and that no backup gets older than a limit.
func (p *play) expect(t *testing.T, what string, lasts time.Duration, sender string, oldest time.Duration) {
	t.Helper()
	var senders []string
	for end := p.now.Add(lasts); p.now.Before(end); p.now = p.now.Add(time.Second) {
		if age := p.now.Sub(p.folder.newest); !p.folder.newest.IsZero() && age > oldest {
			t.Fatalf("%s: a state has got %v old", what, age)
		}
		if p.folder.isBusy && !p.now.Before(p.ends) {
			p.folder = p.next
		}
		for id, m := range p.members {
			if m.isDead || m.isStopped || p.now.Before(m.wakes) {
				continue
			}
			if p.isCutOff {
				m.forget()
				m.wakes = p.now.Add(m.pause())
			} else {
				m.wakes = p.now.Add(m.decide(p.now, p.folder, fitnessOf(p.resourceOn(id))))
				if m.wakes.Equal(p.now) {
					p.next = p.folder
					if !m.fails {
						p.next, senders = observation{newest: p.now, sender: m.node}, append(senders, m.node)
					}
					p.folder.isBusy, p.ends = true, p.now.Add(p.takes)
					if m.fails {
						m.wakes = p.ends.Add(m.failed(false))
					} else {
						m.wakes = p.now.Add(max(m.succeeded(), p.takes))
					}
				}
			}
		}
	}
	if senders = slices.Compact(senders); len(senders) > 1 || !isSameHost(append(senders, "nobody")[0], sender) {
		t.Fatalf("%s: the senders were %v, want %s", what, senders, sender)
	}
}

func TestWhoseTurnItIs(t *testing.T) {
	const period, takes, usual = 30 * time.Second, 5 * time.Second, 35 * time.Second
	p := newPlay(period, takes)
	alpha, beta, gamma := p.members[0], p.members[1], p.members[2]
	p.expect(t, "the first Secondary begins", time.Hour, "beta", usual)
	alpha.isPrimary, beta.isPrimary = false, true
	p.expect(t, "the sender stays when it is promoted", time.Hour, "beta", usual)
	p.isCutOff = true
	p.expect(t, "the link is down", time.Hour, "nobody", 2*time.Hour)
	p.isCutOff = false
	p.expect(t, "the sender stays when the link is back", time.Hour, "beta", 2*time.Hour)
	beta.isDead, alpha.isPrimary, beta.isPrimary = true, true, false
	p.expect(t, "a Secondary follows a dead sender", time.Hour, "gamma", usual+10*time.Second)
	beta.isDead = false
	p.expect(t, "the old sender is back", time.Hour, "gamma", usual)
	gamma.isStopped, beta.isStopped = true, true
	p.expect(t, "the Primary is the last resort", time.Hour, "alpha", 3*time.Minute)
	gamma.isStopped, beta.isStopped, p.takes = false, false, 10*time.Minute
	p.expect(t, "long backups follow each other", 5*time.Hour, "alpha", 20*time.Minute)
	alpha.fails = true
	p.expect(t, "a sender that keeps failing makes room", 5*time.Hour, "beta", 70*time.Minute)
}

func TestNodeThatIsNotFitWaits(t *testing.T) {
	for name, change := range map[string]func(*genl.DeviceInfo){
		"no quorum": func(d *genl.DeviceInfo) { d.HasQuorum = false },
		"old data":  func(d *genl.DeviceInfo) { d.DiskState = genl.Outdated },
	} {
		p := newPlay(time.Minute, 0)
		r := p.resourceOn(1)
		change(&r.Devices[0].Info)
		if p.members[1].decide(p.now, observation{sender: "beta"}, fitnessOf(r)) == 0 {
			t.Errorf("a node with %s sends", name)
		}
	}
}
