package sim

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/internal/record"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// This file has the steps of a story, and what each of them means for the real cores.

// storyStep is one kind of step. In its text X stands for a node, and XS for several.
type storyStep struct {
	text string
	play func(p *player, named []*Node)
}

func (s *storyStep) pattern() *regexp.Regexp {
	return regexp.MustCompile("^" + strings.NewReplacer("XS", "([abc]+)", "X", "([abc])").Replace(s.text) + "$")
}

func ofOne(play func(*player, *Node)) func(*player, []*Node) {
	return func(p *player, named []*Node) { play(p, named[0]) }
}

func ofTwo(play func(*player, *Node, *Node)) func(*player, []*Node) {
	return func(p *player, named []*Node) { play(p, named[0], named[1]) }
}

var storySteps = []storyStep{
	{"X stores its vote", ofOne((*player).storeVote)},
	{"X reports to X", func(p *player, _ []*Node) { p.releaseStep() }}, // A report without news is not sent.
	{"settle XS", (*player).settle},
	{"a lease goes by", func(p *player, _ []*Node) { p.Run(record.Lease) }},

	{"X loses X", ofTwo((*player).lose)},
	{"X notices that X has gone", ofTwo((*player).lose)},
	{"X and X connect", ofTwo((*player).connect)},
	{"X loses power", ofOne((*player).losePower)},
	{"X loses its vote", ofOne((*player).dropVote)},
	{"the daemon of X is replaced", ofOne((*player).replaceDaemon)},
	{"X detaches its disk", ofOne(func(p *player, n *Node) { p.command(n, detaching) })},
	{"X attaches its disk", ofOne(func(p *player, n *Node) { n.vols[0].Attach(p.Conf.Disk) })},

	{"X is to be promoted", ofOne(func(p *player, n *Node) { p.candidates[n] = nil })},
	{"X becomes Primary on the disk of X", ofOne((*player).becomePrimary)},
	{"the promotion of X fails", ofOne((*player).withdraw)},
	{"X is demoted", ofOne(func(p *player, n *Node) { p.command(n, demotion) })},
	{"X looks after the voters", func(*player, []*Node) {}}, // A real Secondary does that whenever it may.
	{"X wants to drop the voter X", ofTwo((*player).leave)},
	{"X wants to drop its peers", ofOne((*player).leaveAll)},

	{"X is to be promoted beside a Primary", ofOne((*player).joinPrimary)},
	{"X becomes Primary beside X", ofOne((*player).becomePrimary)},
	{"X follows the generation of X", func(*player, []*Node) {}}, // A real Primary does these two by itself.
	{"X gives up the disk of X", func(*player, []*Node) {}},

	{"X asks for a lease", ofOne((*player).read)},
	{"X draws a generation", ofOne((*player).drawGeneration)},
	{"X begins the next generation", ofOne(func(p *player, n *Node) { p.awaitGeneration(n, p.Nodes...) })},
	{"the generation of X reaches the disk of X", ofTwo(func(p *player, n, disk *Node) { p.awaitGeneration(n, disk) })},
	{"X starts a write", ofOne((*player).startWrite)},
	{"the write of X reaches the disk of X", ofTwo((*player).deliverWrite)},
	{"X answers the write", ofOne((*player).awaitAnswer)},
	{"X synchronises X", ofTwo((*player).awaitResync)},
}

func (p *player) storeVote(*Node) {
	if !p.releaseStep() {
		p.deviate("the node has no vote to store")
	}
}

// settle has some nodes store their votes and report to each other until nothing changes.
func (p *player) settle(among []*Node) {
	fits := func(e *heldEvent) bool {
		return slices.Contains(among, e.from) && slices.Contains(among, e.to) && !e.isTransaction && !strings.HasPrefix(e.text, "the write")
	}
	for p.release(fits) != "" {
		p.Run(stepTime / 2)
	}
}

func (p *player) lose(n, peer *Node) {
	if p.lost(n, peer) {
		p.deviate("the node has noticed that before")
	}
	p.linkOf(n, peer).loseAt(n)
}

func (p *player) connect(a, b *Node) {
	l := p.linkOf(a, b)
	l.Heal()
	a.Command(command{Kind: replication.CmdConnect, Peer: b.ID})
	b.Command(command{Kind: replication.CmdConnect, Peer: a.ID})
	p.Run(stepTime)
	l.connectAtOnce() // The next attempt to dial might come after a lease has ended.
	p.reach(a, func() bool { return a.replicates(b) && b.replicates(a) })
}

// restart starts a node that has died. It connects only when the story says so.
func (p *player) restart(n *Node, start func(*Node)) {
	p.isolate(n)
	delete(p.candidates, n)
	delete(p.writes, n)
	start(n)
	takeOutRule(n, p.without)
}

func (p *player) losePower(n *Node) {
	n.vols[0].vote.writing = nil // The story has not stored it.
	p.kill(n, true)
	p.restart(n, p.Restart)
}

func (p *player) dropVote(n *Node) {
	p.isolate(n)
	p.kill(n, false)
	n.vols[0].vote.data = nil
	p.restart(n, p.Restart)
}

func (p *player) replaceDaemon(n *Node) {
	p.restart(n, p.crash)
	if p.resuming[n] {
		p.candidates[n] = nil
	}
}

func (p *player) command(n *Node, cmd command) {
	delete(p.candidates, n)
	r := n.Command(cmd)
	if p.reach(n, func() bool { return r.Done }) && !r.OK() {
		p.deviate("the command is refused: %v %s", r.Code, r.Text)
	}
}

// becomePrimary waits for a promotion. Each other Primary then gets a read, which it must not answer.
func (p *player) becomePrimary(n *Node) {
	last := "It is not answered."
	promoted := func() bool {
		if r := p.candidates[n]; r != nil && r.Done {
			last = strings.TrimSpace(fmt.Sprint(r.Code, " ", r.Text))
		}
		return n.open()
	}
	if !p.reach(n, promoted) {
		p.deviate("the promotion is refused: %s", last)
		return
	}
	for _, other := range p.Nodes {
		if other != n {
			p.read(other)
		}
	}
}

// joinPrimary sets allow-two-primaries on all connections, and makes the node a candidate.
func (p *player) joinPrimary(n *Node) {
	p.Conf.Net.TwoPrimaries, p.migrating = true, true
	for _, o := range p.Nodes {
		for _, peer := range p.peersOf(o) {
			conf := p.Conf.Net
			o.Command(command{Kind: replication.CmdNetOpts, Peer: peer.ID, Net: &conf})
		}
	}
	p.candidates[n] = nil
}

func (p *player) withdraw(n *Node) {
	delete(p.candidates, n)
	if n.rising() || n.open() {
		p.deviate("a real promotion cannot be called off")
	}
}

// leave disconnects in order, which is what makes a real Primary drop a voter.
func (p *player) leave(n, peer *Node) {
	if !n.replicates(peer) {
		p.deviate("a real Primary cannot be made to drop the voter %s, to which it is not connected", nameOf(peer))
		return
	}
	n.Command(command{Kind: replication.CmdDisconnect, Peer: peer.ID})
}

func (p *player) leaveAll(n *Node) {
	for _, peer := range p.peersOf(n) {
		p.leave(n, peer)
	}
}

func (p *player) read(n *Node) {
	if n.open() {
		n.vols[0].Submit(replication.OpRead, 0, sweepBlocks*unit.SectorsPerBit, false, nil)
	}
}

// drawGeneration issues a write, because a real Primary draws a generation only for a write that waits.
func (p *player) drawGeneration(n *Node) {
	p.oldGens[n] = nil
	for _, o := range p.Nodes {
		p.oldGens[n] = append(p.oldGens[n], o.vols[0].gen())
	}
	p.startWrite(n)
}

// awaitGeneration waits until one of the given disks has a generation that is new since the Primary drew one.
func (p *player) awaitGeneration(primary *Node, disks ...*Node) {
	isNew := func(n *Node) bool {
		gen := n.vols[0].gen()
		return gen != 0 && !slices.Contains(p.oldGens[primary], gen)
	}
	p.reach(primary, func() bool { return slices.ContainsFunc(disks, isNew) })
}

// startWrite issues a write with FUA, unless the Primary has one whose answer the story has not named yet.
func (p *player) startWrite(n *Node) {
	switch {
	case !n.open():
		p.deviate("the node is not Primary")
	case p.writes[n] == nil:
		p.block++
		p.writes[n] = n.vols[0].Submit(replication.OpWrite, unit.Sector(p.block%sweepBlocks*unit.SectorsPerBit), unit.SectorsPerBit, true, nil)
	}
}

// deliverWrite lets a write arrive at a peer. The Primary's own disk gets a write as soon as it has begun.
func (p *player) deliverWrite(n, disk *Node) {
	if n != disk && !p.releaseStep() {
		p.deviate("no write is on its way to that disk yet")
	}
}

func (p *player) awaitAnswer(n *Node) {
	op := p.writes[n]
	if p.reach(n, func() bool { return op != nil && op.Done }) && op.Errno != 0 {
		p.deviate("the write fails")
	}
	delete(p.writes, n)
}

func (p *player) awaitResync(n, target *Node) {
	p.reach(n, func() bool {
		return target.vols[0].Disk() == state.UpToDate && target.vols[0].gen() == n.vols[0].shown()
	})
}

// connectAtOnce makes a connection if both ends wait for one.
func (l *link) connectAtOnce() {
	if a, b := l.ends(); a != nil && b != nil && a.waits() && b.waits() {
		l.establish(a, b)
	}
}
