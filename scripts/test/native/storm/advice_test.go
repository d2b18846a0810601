package storm

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// In the rounds of this file the storm repairs only hardware. Everything else is left to a simulated operator who reads
// only "urbdadm health". The ledger shows whether the advice has cost an answered write.

const (
	adviceFollowed = "commands that health has advised"
	okTested       = "nodes that were lost after health had said OK"
)

// neglects leave a node in a state that only a command ends.
var neglects = []func(*strike){
	func(s *strike) { s.victim.try("urbdadm", "disconnect", "--force", native.Resource) },
	func(s *strike) { s.victim.try("urbdadm", "disconnect", native.Resource+":"+s.other.name) },
	func(s *strike) { s.diskVictim().adm("detach") },
	func(s *strike) { s.victim.adm("suspend-io") },
	func(s *strike) { s.victim.adm("net-options", "--ping-int=2") },
	func(s *strike) { s.victim.try("urbdsetup", "del-peer", native.Resource, strconv.Itoa(s.other.id)) },
	func(s *strike) { s.victim.kill() },
	func(s *strike) { s.victim.stopService(); s.victim.adm("down") },
	func(s *strike) {
		s.powerOff(s.r.Uint64(), s.victim)
		s.victim.Reconnect()
		s.victim.boot()
	},
}

// TestAdvice plays every neglect once, on the layout that LINSTOR makes by default.
func TestAdvice(t *testing.T) {
	c := newCluster(t, 0, setup{disks: 2, diskless: 1, suspend: true}, counters{})
	c.play(func() {
		r := rand.New(rand.NewPCG(0, 0))
		for _, neglect := range neglects {
			neglect(c.newStrike(r.Uint64(), nil))
			if !c.followAdvice(r) {
				return
			}
		}
		c.loseOneMore(r)
	})
}

// neglectAndAdvise is one round. The operator may also be at work while hardware fails.
func (c *cluster) neglectAndAdvise() {
	r := rand.New(rand.NewPCG(uint64(c.round), ^c.seed))
	c.part = "advice"
	if r.IntN(2) == 0 {
		s, ended := c.newStrike(r.Uint64(), nil), make(chan struct{})
		fault := oneOf(r, (*strike).isolate, (*strike).cutLink, (*strike).cutOneWay, (*strike).split, (*strike).failDisk, (*strike).hangDisk)
		c.count(strikesDealt)
		go func() {
			defer close(ended)
			fault(s)
		}()
		for isOver := false; !isOver; {
			select {
			case <-ended:
				isOver = true
			case <-time.After(time.Second):
				c.askAnyNode(r)
			}
		}
	}
	for range 1 + r.IntN(3) {
		if s := c.newStrike(r.Uint64(), nil); !slices.ContainsFunc(c.members, func(m *member) bool { return !m.Daemon().Running() }) {
			c.count(strikesDealt)
			oneOf(r, neglects...)(s)
		}
	}
	if c.followAdvice(r) {
		c.loseOneMore(r)
	}
}

// askAnyNode has the operator follow the advice of one node.
func (c *cluster) askAnyNode(r *rand.Rand) {
	operator := native.Operator{Run: func(n *native.Node, args []string) {
		m := c.members[slices.IndexFunc(c.members, func(m *member) bool { return m.Node == n })]
		c.count(adviceFollowed)
		switch {
		case strings.Join(args, " ") == "systemctl start urbd": // The nodes have no systemd.
			m.boot()
		case args[0] == "urbdadm":
			m.try(args...)
		default:
			c.note("%s: the operator looks at %q", m.name, args)
		}
	}}
	for _, m := range c.members {
		operator.Nodes = append(operator.Nodes, m.Node)
	}
	m := oneOf(r, c.members...)
	c.log("the operator asks %s", m.name)
	if err := operator.Follow(m.Node); err != nil {
		c.fail("%v", err)
	}
}

// complaint returns what the first node says that health does not call healthy, or "".
func (c *cluster) complaint() string {
	for _, m := range c.members {
		isHealthy, text, err := m.IsHealthy()
		if err != nil {
			return err.Error()
		}
		if !isHealthy {
			return text
		}
	}
	return ""
}

// followAdvice reports whether the operator has brought health to say OK on all nodes.
func (c *cluster) followAdvice(r *rand.Rand) bool {
	for _, m := range c.members {
		m.takeOwed()
	}
	var complaint string
	isHealthy := until(lab.Scale(healWithin), func() bool {
		c.askAnyNode(r)
		complaint = c.complaint()
		return complaint == "" || c.t.Failed()
	})
	if !isHealthy {
		c.fail("following the advice does not make the cluster whole:%s\n%s", c.picture(), complaint)
	}
	return !c.t.Failed()
}

// loseOneMore holds health to its OK. Every layout of the storm is meant to survive the loss of any one node.
func (c *cluster) loseOneMore(r *rand.Rand) {
	lost := c.newStrike(r.Uint64(), nil).victim
	c.count(okTested)
	c.powerOff(r.Uint64(), lost)
	if !c.awaitWrites(lab.Scale(stuckAfter)) {
		c.fail("health has said OK on all nodes, and the loss of %s stops the cluster:%s", lost.name, c.picture())
	}
	lost.powerOn()
}
