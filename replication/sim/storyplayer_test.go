package sim

import (
	"fmt"
	"slices"
	"strings"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// This file keeps the real cores to the order of a story. It holds back each store of a vote, each report on
// a control stream, and each write on its way to a peer, until the story names it. Everything else runs freely.
// A report on a data stream cannot be held back, because the state behind it would have to wait too.
//
// The explorer knows no transactions. A transaction tells a Secondary that a Primary writes out of its reach,
// the Secondary's disk becomes Outdated, and most stories would end there. So the network is slow for those too.
//
// Generations and resyncs are not held back. If the cores do not get to a step, the player releases what they wait for, and
// lets up to three seconds pass. It prints each such deviation with its line. After the last step it checks the cluster as
// the sweep does. It cannot play the explorer's cases that have an administrator: recordend_test.go and oldvote_test.go
// have those situations.

// stepTime is how long the cores run after each step. A story has to be much shorter than a lease.
const stepTime = 5e6

// player plays one story.
type player struct {
	*scene
	without    int
	step       *scriptStep
	held       []heldEvent
	candidates map[*Node]*Pending   // These nodes are to be promoted, and this is their last attempt.
	writes     map[*Node]*operation // The last write of each Primary.
	oldGens    map[*Node][]uint64   // The generations of all disks when the Primary drew a new one.
	letThrough map[*stream]bool     // The packet that was held may pass on these streams.
	deviations []string
	failure    *Failure
}

// heldEvent is something that waits for its step.
type heldEvent struct {
	text     string // It is the text of that step.
	from, to *Node
	isGone   func() bool // Its node has died, or its connection has ended.
	happen   func()

	isTransaction bool // No step names it. It happens when it can outdate no disk any more.
}

func nameOf(n *Node) string { return string('a' + rune(n.ID)) }

// play plays the story, and then checks the cluster as the sweep does. without is a rule to take out, or 0.
func (s *script) play(seed uint64, without int, log func(string)) *player {
	p := &player{scene: newScene(&layout{disks: s.disks, nodes: 3, user: s.primary}, 1), without: without,
		candidates: map[*Node]*Pending{}, writes: map[*Node]*operation{}, oldGens: map[*Node][]uint64{}, letThrough: map[*stream]bool{}}
	p.rng, p.Log, p.quiet = Rand{seed}, log, log == nil
	p.Conf.Res.Quorum.Suspend, p.Conf.Res.OnNoData = true, replication.OnDSuspendIO // The explorer's requests never fail.
	p.failure = p.attempt(func() {
		p.open()
		for i := range s.steps {
			p.playStep(&s.steps[i])
		}
		p.intercept, p.delayVote = nil, nil
		for _, event := range p.held {
			if !event.isGone() {
				event.happen()
			}
		}
		p.evaluate()
	})
	return p
}

// open brings the cluster to where each story begins: all nodes are connected, and a Primary has written.
func (p *player) open() {
	p.begin(true)
	p.ancestry.begin(p.Nodes[0])
	p.awaitRecord()
	if p.user != p.Nodes[0] {
		p.Do(p.Nodes[0], demotion)
	}
	p.write(p.user)
	p.Run(2 * Second)
	for _, n := range p.Nodes {
		takeOutRule(n, p.without)
	}
	p.intercept, p.delayVote = p.holdPacket, p.holdVote
}

func (p *player) playStep(step *scriptStep) {
	p.step = step
	p.tracef("story, line %d: %s", step.line, step.text)
	var named []*Node
	for _, id := range step.nodes {
		named = append(named, p.Nodes[id])
	}
	step.kind.play(p, named)
	p.runAWhile()
}

// runAWhile lets the cores do what they can. A candidate that was refused tries again, as a promoter does.
func (p *player) runAWhile() {
	for _, n := range p.Nodes {
		if last, wants := p.candidates[n]; wants && (last == nil || last.Done && !last.OK()) {
			r := n.Command(promotion)
			r.then = append(r.then, func(r *Pending) { p.resuming[n] = p.resuming[n] && !r.OK() })
			p.candidates[n] = r
		}
	}
	for p.release(func(e *heldEvent) bool { return e.isTransaction && !p.differInPrimaries(e.from, e.to) }) != "" {
	}
	p.Run(stepTime)
}

// differInPrimaries reports whether a third node is Primary, and only one of two nodes is connected to it.
func (p *player) differInPrimaries(a, b *Node) bool {
	return slices.ContainsFunc(p.Nodes, func(n *Node) bool { return n != a && n != b && a.knowsAsPrimary(n) != b.knowsAsPrimary(n) })
}

func (n *Node) knowsAsPrimary(o *Node) bool {
	return slices.ContainsFunc(n.Core.Status().Conns, func(c replication.ConnStatus) bool { return c.Peer == o.ID && c.Role == state.Primary })
}

// verdict says what the simulator's checks have found.
func (p *player) verdict() string {
	if p.failure == nil {
		return "the judges find nothing"
	}
	line, _, _ := strings.Cut(p.failure.What, "\n")
	return line
}

func (p *player) deviate(format string, args ...any) {
	text := fmt.Sprintf("line %d, %q: ", p.step.line, p.step.text) + fmt.Sprintf(format, args...)
	p.tracef("deviation at %s", text)
	p.deviations = append(p.deviations, text)
}

func (p *player) holdVote(n *Node, stored func()) {
	incarnation := n.incarnation
	p.held = append(p.held, heldEvent{text: nameOf(n) + " stores its vote", from: n, to: n, isGone: func() bool { return n.incarnation != incarnation }, happen: stored})
}

// holdPacket reports whether the first packet of a stream has to wait. A write or a transaction holds up its
// stream. A report is taken out of its stream, as if it had not been sent yet, and replaces the one that is waiting.
func (p *player) holdPacket(s *stream) bool {
	m, from, to := *s.wire.first(), s.from.node, s.to.node
	event := heldEvent{from: from, to: to, isGone: func() bool { return s.from.closed || s.to.closed }}
	event.happen = func() {
		p.letThrough[s] = true
		s.deliver()
	}
	switch header, _ := wire.DecodeHeader(m.head, s.to.level, s.which); {
	case p.letThrough[s]:
		delete(p.letThrough, s)
		return false
	case header.Code == wire.PData:
		event.text = fmt.Sprintf("the write of %s reaches the disk of %s", nameOf(from), nameOf(to))
	case header.Code == wire.PTwoPCPrepare && p.differInPrimaries(from, to):
		event.text, event.isTransaction = fmt.Sprintf("a transaction goes from %s to %s", nameOf(from), nameOf(to)), true
	case header.Code == wire.PVote && s.which == wire.Control:
		s.wire.pop()
		s.bytes -= m.size()
		s.deliver()
		event.text = fmt.Sprintf("%s reports to %s", nameOf(from), nameOf(to))
		event.happen = func() { s.to.packet(wire.Control, &m) }
	default:
		return false
	}
	p.held = append(slices.DeleteFunc(p.held, func(e heldEvent) bool { return e.text == event.text }), event)
	return true
}

// release lets the oldest event happen that fits. It returns that event's text, or "" if none is waiting.
func (p *player) release(fits func(*heldEvent) bool) string {
	p.held = slices.DeleteFunc(p.held, func(e heldEvent) bool { return e.isGone() })
	for i, event := range p.held {
		if fits(&event) {
			p.held = slices.Delete(p.held, i, i+1)
			event.happen()
			return event.text
		}
	}
	return ""
}

// releaseStep lets the event happen that the present step names, and reports whether it was waiting.
func (p *player) releaseStep() bool {
	return p.release(func(e *heldEvent) bool { return e.text == p.step.text }) != ""
}

// releaseFor lets the event happen that a node is most likely to wait for, and returns its text or "".
func (p *player) releaseFor(n *Node) string {
	isNear := func(o *Node) bool { return o == n || n.replicates(o) }
	for _, fits := range []func(*heldEvent) bool{
		func(e *heldEvent) bool { return !e.isTransaction && (e.from == n || e.to == n) },
		func(e *heldEvent) bool { return !e.isTransaction && isNear(e.from) && isNear(e.to) },
		func(e *heldEvent) bool { return isNear(e.from) || isNear(e.to) },
	} {
		if text := p.release(fits); text != "" {
			return text
		}
	}
	return ""
}

// reach runs until the cores have done what the present step says of the node. If they do not get there, it
// releases what is waiting, one event after the other, and lets time pass. Both are deviations.
func (p *player) reach(n *Node, done func() bool) bool {
	var extra []string
	var waited int64
	for end := p.now + requestTimeout; !done() && p.now < end; {
		p.runAWhile()
		if done() {
			break
		}
		if text := p.releaseFor(n); text != "" {
			extra = append(extra, text)
		} else {
			pause := max(waited/2, stepTime)
			p.Run(pause)
			waited += pause + stepTime
		}
	}
	if !done() {
		p.deviate("the cores do not do this")
		return false
	}
	if len(extra) > 0 {
		p.deviate("the cores needed first: %s", strings.Join(extra, "; "))
	}
	if waited > 0 {
		p.deviate("the cores took %d ms", waited/1e6)
	}
	return true
}
