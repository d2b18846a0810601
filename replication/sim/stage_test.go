package sim

import (
	"cmp"
	"slices"
	"strings"
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// The nodes of a scenario.
const (
	nA = iota
	nB
	nC
	nD
	nE
)

// allBlocks is the size of a scenario's volumes, in blocks of 4 KiB.
const allBlocks = 512

type command = replication.Command

// stage is a cluster on which a scenario is played.
type stage struct {
	*Cluster
	unused  bool              // it begins connected, and without data
	prepare func()            // before any node is up
	cues    map[string]func() // what happens, once, when a line of the trace has some text
}

type setup func(*stage)

func clients(ids ...int) setup { return func(s *stage) { s.clients = nodes.Of(ids...) } }

func majority(s *stage) { s.Conf.Res.Quorum.Nodes = replication.QuorumMajority }

func suspending(s *stage) {
	majority(s)
	s.Conf.Res.Quorum.Suspend, s.Conf.Res.OnNoData = true, replication.OnDSuspendIO
}

// chosenTimeouts has the nodes wait for a silent peer or a hung disk as long as DRBD would.
func chosenTimeouts(s *stage) { s.Conf.Net.PingInt = 9 }

// slowly has a resync take a second for 50 blocks.
func slowly(s *stage) {
	s.Conf.PeerDev.ResyncRate, s.Conf.PeerDev.CPlanAhead, s.Conf.Disk.RSDiscardGran = 200, 0, unit.BlockSize
}

func unused(s *stage) { s.unused = true }

func twoVolumes(s *stage) { s.Conf.Volumes = 2 }

func async(s *stage) { s.Conf.Net.Protocol = replication.ProtocolA }

// play plays a scenario on n Secondaries that are in sync, with several seeds. Then all is repaired: the
// disks have to become equal and hold what was answered, without split brain.
func play(t *testing.T, n int, story func(*stage), setups ...setup) {
	t.Helper()
	playWithoutRecovery(t, n, func(s *stage) {
		story(s)
		s.expect(len(s.cues) == 0, "never in the trace: %v", s.cues)
		s.endFaults()
	}, setups...)
}

// playWithoutRecovery is play for a story after which the cluster cannot become whole, because it destroys data.
func playWithoutRecovery(t *testing.T, n int, story func(*stage), setups ...setup) {
	t.Helper()
	first := max(*clusterSeed, 1)
	seed, hadFailed := first, t.Failed()
	defer func() {
		if t.Failed() && !hadFailed {
			t.Logf("To see the whole trace, add -cluster.seed %d -cluster.seeds 1.", seed)
		}
	}()
	for ; seed < first+cmp.Or(*clusterSeeds, 2) && !t.Failed(); seed++ {
		s := &stage{Cluster: &Cluster{Conf: DefaultPair()}, cues: map[string]func(){}}
		s.Conf.Sectors, s.Conf.Net.VerifyAlg = allBlocks*unit.SectorsPerBit, "sha1"
		for _, set := range setups {
			set(s)
		}
		s.Conf.Disk.DiskSize = cmp.Or(s.Conf.Disk.DiskSize, s.Conf.Sectors)
		diskless, far, witnesses := s.clients, s.far, s.witnesses
		s.Cluster = NewCluster(seed, n, s.Conf)
		s.clients, s.far, s.Log, s.Conf.Sectors = diskless, far, s.cue, s.Conf.Disk.DiskSize
		s.witnesses = witnesses
		if *clusterSeed != 0 {
			s.Log = func(line string) { t.Log(line); s.cue(line) }
		}
		run(t, s.World, func() {
			s.open()
			story(s)
			s.expect(len(s.cues) == 0, "never in the trace: %v", s.cues)
		})
	}
}

func (s *stage) open() {
	if s.prepare != nil {
		s.prepare()
	}
	if s.unused {
		s.upAll()
		return
	}
	s.begin(true)
	s.secondary(nA)
	s.Run(Second)
	clear(s.Cover)
}

func (s *stage) endFaults() {
	s.healAll()
	s.restartAll()
	s.attachAll()
	s.Run(Second)
	s.connectAll(nil)
	s.await("equal disks", func() bool { return s.Quiet() && s.InSync() && s.rolesAgree() && s.idle() })
	s.CheckSettled()
	s.never("handler split-brain")
}

func (s *stage) cue(line string) {
	for text, do := range s.cues {
		if strings.Contains(line, text) {
			delete(s.cues, text)
			do()
		}
	}
}

// until runs until a line of the trace has some text, and does something at that moment.
func (s *stage) until(text string, do func()) {
	s.cues[text] = do
	s.Wait(120*Second, text, func() bool { return s.cues[text] == nil })
}

func (s *stage) expect(ok bool, format string, args ...any) {
	if !ok {
		s.failf(format+"\n%s", append(args, s.Dump())...)
	}
}

// never fails if something has happened whose name has this text.
func (s *stage) never(text string) {
	for what, n := range s.Cover {
		s.expect(n == 0 || !strings.Contains(what, text), "%s", what)
	}
}

func (s *stage) do(n int, cmd command) { s.Do(s.Nodes[n], cmd) }

func (s *stage) refuses(n int, cmd command) {
	r := s.Try(s.Nodes[n], cmd)
	s.expect(r.Done && !r.OK(), "node %d: %s is not refused", n, cmdNames[cmd.Kind])
}

var (
	promotion = command{Kind: replication.CmdPrimary}
	byForce   = command{Kind: replication.CmdPrimary, Force: true}
	demotion  = command{Kind: replication.CmdSecondary}
	deposing  = command{Kind: replication.CmdSecondary, Force: true}
	detaching = command{Kind: replication.CmdDetach}
)

func (s *stage) primary(n int) { s.do(n, promotion) }

func (s *stage) secondary(n int) { s.do(n, demotion) }

func (s *stage) vol(n int) *Volume { return s.Nodes[n].vols[0] }

func (s *stage) submit(n int, op replication.Op, block int) *operation {
	return s.vol(n).Submit(op, unit.Sector(block*unit.SectorsPerBit), unit.SectorsPerBit, false, nil)
}

// ends waits for the answer to a request.
func (s *stage) ends(op *operation, errno int32) {
	s.Wait(120*Second, "an answer", func() bool { return op.Done })
	s.expect(op.Errno == errno, "%v: errno %d, want %d", op.op, op.Errno, errno)
}

// write writes so many blocks from the first on, and reads one back.
func (s *stage) write(n, first, blocks int) {
	for b := range blocks {
		s.ends(s.submit(n, replication.OpWrite, first+b), 0)
	}
	s.ends(s.submit(n, replication.OpRead, first), 0)
	s.ends(s.vol(n).Submit(replication.OpFlush, 0, 0, false, nil), 0)
}

// use is write on a node that is Primary just for that.
func (s *stage) use(n, first, blocks int) {
	s.primary(n)
	s.write(n, first, blocks)
	s.secondary(n)
}

func (s *stage) cantWrite(n int) { s.ends(s.submit(n, replication.OpWrite, 0), errIO) }

// hangs begins a write that is not answered for now.
func (s *stage) hangs(n int) *operation {
	op := s.submit(n, replication.OpWrite, 0)
	s.Run(60 * Second)
	s.expect(!op.Done, "a write was answered: errno %d", op.Errno)
	return op
}

// busy has applications work until something holds; none of their requests may fail.
func (s *stage) busy(n int, until func() bool) {
	for end := s.now + 120*Second; !until(); s.Run(10e6) {
		s.expect(s.now < end, "it does not come about under load")
		if op := s.request(s.vol(n)); op != nil {
			op.then = func(op *operation) { s.expect(op.Errno == 0, "%v: errno %d", op.op, op.Errno) }
		}
	}
	s.await("answers", func() bool { return s.vol(n).Busy() == 0 })
}

func (s *stage) link(a, b int) *link { return s.linkOf(s.Nodes[a], s.Nodes[b]) }

// conn is how a sees its connection to b.
func (s *stage) conn(a, b int) replication.ConnStatus {
	all := s.Nodes[a].Core.Status().Conns
	return all[slices.IndexFunc(all, func(c replication.ConnStatus) bool { return int(c.Peer) == b })]
}

func (s *stage) peer(a, b int) replication.PeerDeviceStatus { return s.conn(a, b).Devices[0] }

// cut breaks the links from a node to others, so that both ends notice at once.
func (s *stage) cut(a int, others ...int) {
	for _, b := range others {
		s.link(a, b).Cut()
		s.link(a, b).Reset()
	}
	s.Run(Second)
}

// heal repairs them, and connects what is StandAlone.
func (s *stage) heal(a int, others ...int) {
	for _, b := range others {
		s.link(a, b).Heal()
		s.Nodes[a].Command(command{Kind: replication.CmdConnect, Peer: uint8(b)})
		s.Nodes[b].Command(command{Kind: replication.CmdConnect, Peer: uint8(a)})
		s.await("a connection", func() bool { return min(s.peer(a, b).Repl, s.peer(b, a).Repl) >= state.Established })
	}
}

// leave disconnects in order.
func (s *stage) leave(a int, others ...int) {
	for _, b := range others {
		s.do(a, command{Kind: replication.CmdDisconnect, Peer: uint8(b)})
	}
	s.Run(Second)
}

// chain leaves each node connected to the one before and the one after it.
func (s *stage) chain() {
	for a := range s.Nodes {
		for b := a + 2; b < len(s.Nodes); b++ {
			s.cut(a, b)
		}
	}
}

func (s *stage) kill(n int) { s.Nodes[n].Kill(false) }

func (s *stage) start(n int) { s.Restart(s.Nodes[n]) }

// are waits until disks have a state, and keep it.
func (s *stage) are(want state.Disk, ids ...int) {
	all := func() bool { return !slices.ContainsFunc(ids, func(n int) bool { return s.vol(n).Disk() != want }) }
	s.await("disks are "+want.String(), func() bool { return all() && !s.within(2*Second, func() bool { return !all() }) })
}

// syncs waits until a resync has got some way.
func (s *stage) syncs(source, target int) {
	had := s.written(target)
	s.await("a resync", func() bool { return s.peer(target, source).Repl == state.SyncTarget && s.written(target) > had })
}

// written is how many blocks a node has written since it started.
func (s *stage) written(n int) int {
	d, _ := s.vol(n).status()
	return int(d.Written / unit.SectorsPerBit)
}

// gets checks how many blocks a node writes until it is UpToDate after something.
func (s *stage) gets(n, blocks int, after func()) {
	had := s.written(n)
	after()
	s.are(state.UpToDate, n)
	s.expect(s.written(n)-had == blocks, "node %d got %d blocks, want %d", n, s.written(n)-had, blocks)
}

// quorate checks which of the nodes that live have quorum.
func (s *stage) quorate(ids ...int) {
	s.Run(5 * Second)
	for i, n := range s.Nodes {
		if n.Core != nil {
			d, _ := s.vol(i).status()
			s.expect(d.NoQuorum != slices.Contains(ids, i), "node %d: quorum %v", i, !d.NoQuorum)
		}
	}
}

// damage changes a block behind a node's back.
func (s *stage) damage(n, block int) { s.vol(n).disk.now.data[block*unit.SectorsPerBit] = 0xda3a6e }

// discard connects a node that gives up its data.
func (s *stage) discard(loser, winner int) {
	s.Try(s.Nodes[loser], command{Kind: replication.CmdDisconnect, Peer: uint8(winner), Force: true})
	s.do(loser, command{Kind: replication.CmdConnect, Peer: uint8(winner), Net: &replication.NetConf{DiscardMyData: true}})
	s.heal(winner, loser)
}

// forNothing does what is going to be discarded.
func (s *stage) forNothing(do func()) {
	kept := s.oracle.clone()
	do()
	s.oracle = kept
}

// splits waits until two nodes that meet have both reported split brain.
func (s *stage) splits(a, b int) {
	s.link(a, b).Heal()
	s.await("both are StandAlone", func() bool { return s.conn(a, b).State == state.StandAlone && s.conn(b, a).State == state.StandAlone })
	s.expect(s.Cover["handler split-brain"] >= 2, "split brain was not reported by both")
	delete(s.Cover, "handler split-brain")
}
