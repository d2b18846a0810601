package storm

import (
	"fmt"
	"strings"
	"time"

	"github.com/urbd/urbd/scripts/test/native"
	"github.com/urbd/urbd/scripts/test/native/fault"
)

// boot starts a daemon that has died, and has it take up its resource.
func (s *storm) boot(i int) {
	s.t.Helper()
	n := s.node(i)
	if n.Daemon().Running() {
		return
	}
	s.step("%s: start", n.Name)
	n.Boot()
	if s.failing[i] {
		s.try(i, "adjust", native.Resource) // The node may not get its disk yet. The repair at the end of the round demands that.
		return
	}
	n.Run("urbdadm", "adjust", native.Resource)
}

// equalWithin is how long the nodes may take to be equal once nothing is broken.
const equalWithin = 60 * time.Second

// repairFindings repairs all, as an administrator does, until both nodes are equal and the load runs.
func (s *storm) repairFindings() {
	s.t.Helper()
	s.step("repair")
	for i, n := range s.c.Nodes {
		n.Wire().Set(fault.Line{}, fault.Line{})
		s.setDisk(i, fault.DiskFault{})
	}
	for i := range s.c.Nodes {
		s.boot(i)
	}
	for _, n := range s.c.Nodes {
		n.Run("urbdadm", "adjust", native.Resource) // attaches and connects
	}
	if s.l.Running() && !s.becomeEqual(time.Second) {
		s.stopLoad() // applications go before the resync, which takes long then
	}
	for _, n := range s.c.Nodes {
		now, err := n.TryAwait(equalWithin, func(now *native.Status) bool { return s.isInSync(now) || apart(now) })
		if err == nil && apart(now) {
			err = fmt.Errorf("%v", now)
		}
		if err != nil {
			s.t.Fatalf("%s: the nodes do not become equal: %v", n.Name, err)
		}
	}
	s.demoteIfWritesLost()
	if s.l.Running() {
		return
	}
	if s.node(s.primary).Status().Role != "Primary" {
		s.promote(s.r.IntN(2))
	}
	s.startLoad()
}

// demoteIfWritesLost does what docs/trouble.md advises for a Primary that fails every flush. The storm
// allows that only in a round in which some disk has failed or was detached. The load still expects every
// answered write.
func (s *storm) demoteIfWritesLost() {
	s.t.Helper()
	if !s.bad {
		return
	}
	p := s.node(s.primary)
	health, err := p.Exec(time.Minute, "", "urbdadm", "health")
	if err != nil {
		s.t.Fatalf("%s: health: %v", p.Name, err)
	}
	if strings.Contains(health.Stdout, "fails every flush") {
		s.stopLoad()
		s.step("%s fails every flush, and is demoted", p.Name)
		p.Run("urbdadm", "secondary", native.Resource)
		s.promote(s.primary)
	}
}

// becomeEqual tells whether both nodes are equal within a while.
func (s *storm) becomeEqual(within time.Duration) bool {
	for _, n := range s.c.Nodes {
		if _, err := n.TryAwait(within, s.isInSync); err != nil {
			return false
		}
	}
	return true
}

// apart tells whether the node has given its peer up.
func apart(s *native.Status) bool {
	for _, p := range s.Peers {
		return p.State == "StandAlone"
	}
	return false
}

// compare stops the load and compares both disks with each other and with the model.
func (s *storm) compare() {
	s.t.Helper()
	s.stopLoad()
	p := s.node(s.primary)
	if s.protocol == "C" {
		s.c.Compare(&s.l, p, native.Minor(s.primary, 0))
	} else { // a flush does not wait for the peer's disk, a demotion does
		p.Run("urbdadm", "secondary", native.Resource)
		s.c.Compare(&s.l, nil, native.Minor(s.primary, 0))
		p.Run("urbdadm", "primary", native.Resource)
	}
	s.step("equal: %d requests so far", s.requests)
}
