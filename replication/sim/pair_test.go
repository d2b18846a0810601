package sim

import (
	"slices"
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// run calls f and reports what the simulator found, with the trace.
func run(t *testing.T, w *World, f func()) {
	t.Helper()
	defer func() {
		switch r := recover().(type) {
		case nil:
		case *Failure:
			for _, line := range w.Trace() {
				t.Log(line)
			}
			t.Fatal(r.What)
		default:
			for _, line := range w.Trace() {
				t.Log(line)
			}
			panic(r)
		}
	}()
	f()
}

func TestRunOfAPair(t *testing.T) {
	for _, proto := range []replication.Protocol{replication.ProtocolA, replication.ProtocolB, replication.ProtocolC} {
		conf := DefaultPair()
		conf.Net.Protocol = proto
		p := NewPair(1, conf)
		run(t, p.World, func() { p.exercise() })
	}
}

func (p *Pair) exercise() {
	p.Up(p.A)
	p.Up(p.B)
	p.Wait(10*Second, "connected", func() bool {
		return p.A.vols[0].Repl() == state.Established && p.B.vols[0].Repl() == state.Established
	})
	p.Do(p.A, replication.CmdPrimary, true)
	p.Wait(60*Second, "initial sync", p.InSync)
	v := p.A.vols[0]
	from, _ := v.status()
	if to, _ := p.B.vols[0].status(); from.Read < uint64(from.Size) || to.Written < uint64(from.Size) {
		p.failf("a full sync of %d sectors counted %d read, %d written", from.Size, from.Read, to.Written)
	}
	p.io(v, 200)
	p.CheckSettled()
	p.Do(p.A, replication.CmdDisconnect, false)
	p.io(v, 50)
	if v.OutOfSync() == 0 {
		p.failf("nothing is out of sync")
	}
	p.Connect(p.A)
	p.Wait(60*Second, "resync", p.InSync)
	p.io(v, 50)
	p.CheckSettled()
	p.Do(p.A, replication.CmdSecondary, false)
	p.Wait(Second, "the peer hears of the role", func() bool { return p.B.Core.Status().Conns[0].Role == state.Secondary })
	p.Do(p.B, replication.CmdPrimary, false)
	p.io(p.B.vols[0], 100)
	p.CheckSettled()
}

// io does n random requests and waits for their end.
func (p *Pair) io(v *Volume, n int) {
	for n > 0 {
		if p.randomRequest(v, &p.rng) {
			n--
		}
		p.Run(p.rng.Between(0, 200e3))
	}
	p.Wait(60*Second, "requests are answered", p.Quiet)
	p.Run(Second)
}

func TestStories(t *testing.T) {
	for seed := uint64(1); seed <= 40; seed++ {
		_, fail := Simulate(seed, 3, nil)
		if fail != nil {
			t.Errorf("seed %d: %v", seed, fail)
			return
		}
	}
}

// Seeds that found something, each with what it was.
var regressions = []struct {
	seed     uint64
	chapters int
	what     string
}{
	{131, 3, "a diskless Primary's engine died: its old disk was attached before it was Primary again, split brain"},
	{449, 3, "the same: old data were read"},
	{526, 3, "the same: an acknowledged write was lost"},
	{558, 3, "the same: an old read right after"},
	{5580, 3, "a Primary with a disk that nobody vouches for has to give up its role"},
	{6859, 3, "the source's disk failed before a full sync began: the target was taken for UpToDate, and old data were read"},
	{8457, 3, "who is fenced loses the cache of its disk"},
	{773, 3, "a resumed Primary went on beside a peer that had taken over"},
	{44, 3, "a full sync of the peer was asked for that came before the end of a detach"},
	{163, 3, "writes kept while I/O was suspended were given up behind the bitmap, and the target not told"},
	{318, 3, "a write in flight at suspend-io was answered without a new generation, and the peer passed for equal"},
	{280, 3, "a full sync was asked for twice: the refusal of the second request took the sync UUID of the first"},
	{620, 3, "the peer detached before the resync of new space began: its source waited for ever"},
	{574, 3, "the fake network connected a node that had not ended its last connection yet"},
}

func TestRegressions(t *testing.T) {
	for _, r := range regressions {
		if fail := RunPair(Options{Seed: r.seed, Chapters: r.chapters, Dense: true, KeepsCaches: true}).Fail; fail != nil {
			t.Errorf("seed %d (%s): %v", r.seed, r.what, fail)
		}
	}
}

// Full runs that found something, shrunk: what is left of them.
var fullRegressions = []struct {
	o    Options
	what string
}{
	{Options{Seed: 31, Steps: 129, Mute: allBut(129, 69, 70, 71, 82, 88)},
		"requests kept for a peer were given up on all volumes, and only one started a generation: no resync"},
	{Options{Seed: 122, Steps: 129, Mute: allBut(129, 90, 95, 101)},
		"al-extents was changed: the new activity log began to count from 0 again, after a crash the old one was taken for the newer"},
	{Options{Seed: 100467}, "another al-extents forgot extents whose data were in a volatile cache"},
	{Options{Seed: 6188}, "an answer to a resync before a detach was taken for one in the resync after it"},
	{Options{Seed: 100915}, "a disk was let go before the peer had flushed what protocol B had acknowledged"},
	{Options{Seed: 101243}, "a Primary that attached its disk again forgot that the peer had been fenced, and its I/O went on waiting"},
	{Options{Seed: 100894}, "the operator repeated an invalidate when the disk had become the only one"},
	{Options{Seed: 200541}, "of two volumes the one without marked blocks was invalidated over and over"},
	{Options{Seed: 300305}, "a write was answered with success that only a peer had which was left behind"},
	{Options{Seed: 300649}, "a write error was passed on, and the only good disk was overwritten with older data"},
	{Options{Seed: 300874}, "a full sync that both had agreed to was forgotten with the connection"},
	{Options{Seed: 301078}, "the source lost its disk while its target flushed the last blocks: nobody had data"},
	{Options{Seed: 301440}, "a flush of a resync target was answered before its source had flushed"},
	{Options{Seed: 1000391}, "a verify went on asking for blocks while its own disk stood still"},
	{Options{Seed: 1002811}, "a Primary was demoted while it was Ahead: the replicas differed for good"},
	{Options{Seed: 3000669}, "the fake network went on sending to a node without power"},
	{Options{Seed: 3000675}, "the old disk of a Primary, attached anew, was taken for split brain: its end of a resync was never written"},
	{Options{Seed: 3001109}, "a write error was passed on after the peer had detached, and the only good disk was overwritten"},
	{Options{Seed: 3001211}, "a Primary was demoted after its peer had refused writes, before it heard why: the replicas differed"},
	{Options{Seed: 3003121}, "a volume grew as the nodes met whose disks fencing had left Consistent: the new space was not synchronised"},
	{Options{Seed: 4003954}, "a Primary without a disk waited for ever for the write that its own had lost to: it had refused it"},
	{Options{Seed: 4004053}, "a write that failed was answered with success for a peer that was to take all data anew"},
	{Options{Seed: 5000755}, "a peer that was lost while it was Behind, and I/O suspended for that, was taken for equal when it was back"},
	{Options{Seed: 5003250}, "a disk was to take all data anew from one that had failed before it heard so, and the only copy was given up"},
	{Options{Seed: 5000940}, "a write of another Primary waited for one of ours when the connection broke, and replaced it after it was answered"},
	{Options{Seed: 5000813}, "the simulator flipped a bit of the only copy of what a failing disk had not written"},
	{Options{Seed: 5000998}, "the oracle took nodes for equal one of which had just lost its disk"},
	{Options{Seed: 5100596}, "a writer went Ahead after a resync whose last answer was on its way: a block with an older write was called in sync"},
	{Options{Seed: 5100343}, "the oracle of a node that lost the only good disk became that of the other one"},
	{Options{Seed: 5200273}, "the table judged a handshake of a node that was letting its disk go"},
	{Options{Seed: 5202836}, "a policy made both nodes the target: one counted itself as a Primary whose engine had died, the other did not"},
	{Options{Seed: 5200512}, "a node became Primary while the other grew, and each took the other for the source of the new space"},
	{Options{Seed: 5302647}, "applications wrote before the promotion was answered"},
	{Options{Seed: 5401081}, "an error of the only disk was passed on to a Primary without one, and the disk overwritten with older data"},
	{Options{Seed: 5603835}, "discard-my-data made the peer the source, a policy the node itself, whose engine had died as Primary"},
	{Options{Seed: 5603961}, "a volume grew as its disk was attached, beside a peer that had grown alone: the new space was not synchronised"},
	{Options{Seed: 5601559}, "the operator promoted a node while the promotion of the other, which stood still, was not answered"},
	{Options{Seed: 6002245}, "a flush was answered for a disk that had just failed; the peer, which had not flushed, lost power"},
	{Options{Seed: 6001494}, "a write was kept from a peer that had not heard yet that it was to take all data anew, and went on as Primary"},
	{Options{Seed: 6003920}, "the operator promoted a node whose disk had failed just before the other gave up its role"},
	{Options{Seed: 6003596}, "of two Primaries one had begun to resize a volume when they parted, and began no generation: discard-my-data did not solve the split brain"},
	{Options{Seed: 6200154}, "a node began to resize a volume while the peer already took it for Primary: each waited for the other's new space"},
	{Options{Seed: 7001106}, "both disks of a pair were gone and came back at once: what the Primary's activity log had marked stayed out of sync"},
	{Options{Seed: 7200917}, "the oracle counted what a node wrote to its disk, back beside an Inconsistent one, as the other's"},
	{Options{Seed: 7301509}, "a Primary with suspended I/O was demoted before the peer had what it had answered"},
	{Options{Seed: 7201858}, "a node was promoted while the Primary resized a volume: both were the source of the new space"},
	{Options{Seed: 7400411}, "of two Primaries one had lost its disk; what the other wrote then was overwritten from it after both had crashed"},
	{Options{Seed: 7701021}, "a node asked twice to be promoted while the Primary resized a volume: both were the source of the new space"},
	{Options{Seed: 7700983}, "a target's disk was slow to write what the source had called in sync before they met anew: the source never heard that it was"},
	{Options{Seed: 7601670}, "the only good disk did not come back, since a peer that was being synchronised had written without it"},
	{Options{Seed: 7601722}, "a write that the Primary's disk failed to do was answered before its superblock said so, and overwritten from that disk after a power cut of both"},
	{Options{Seed: 7600733}, "a write error was passed on during an online verify, and the disk that missed the write stayed UpToDate"},
	{Options{Seed: 7802108}, "a resize was never answered, since the disk failed before the peer had answered"},
	{Options{Seed: 8104508}, "new space stayed out of sync, since a verify began at the same time as the resize"},
	{Options{Seed: 8105234}, "a Primary whose disk failed as a resync of new space began took its peer's for Inconsistent, and had no data"},
	{Options{Seed: 8107283}, "writes that a peer refused without a disk were not in the bitmap that it got when it attached one"},
	{Options{Seed: 8111112}, "a node that attached its disk took the news that its peer had pulled ahead of the disk before for an answer"},
	{Options{Seed: 8120079}, "the simulator's: a second pause of a process ended before the first"},
	{Options{Seed: 8120689}, "the simulator's: what a node without a disk was answered after its peer's death counted as on its own disk"},
	{Options{Seed: 8130763}, "a peer that was left behind counted as UpToDate when the Primary's disk failed, and overwrote what it had missed"},
	{Options{Seed: 8131689}, "a read was served from a disk whose source had not sent its bitmap yet"},
	{Options{Seed: 8200697}, "the simulator's: two volumes of which each node has one newer; the operator never had the right one give in"},
	{Options{Seed: 8300304}, "the simulator's: of two Primaries without a disk each was taken to see the other's data"},
	{Options{Seed: 8300634}, "the simulator's: a read that the other node had answered before the connection broke"},
	{Options{Seed: 920000509}, "the simulator's: the table judged a meeting by what the peer said of the disk that it attached right after"},
	{Options{Seed: 910000786}, "the simulator's: the operator promoted a node while the other's applications waited for a new engine, and the link broke"},
	{Options{Seed: 9600000595}, "a Primary without a disk wrote to extents that were in the peer's activity log before its superblock made that count"},
	{Options{Seed: 9600001328}, "an old disk passed for good, since the peer went before it was compared with what applications had written there"},
	{Options{Seed: 400201790, Level: 124}, "an attach waited for ever for writes that another waiter had just answered"},
	{Options{Seed: 9460000463}, "a node was demoted as it attached its disk, and took the bits of that for writes that the peer had missed: split brain"},
	{Options{Seed: 9620001483}, "a node had claimed the space by which it grew, and found split brain when the peer went on as a Primary"},
	{Options{Seed: 9620000600}, "the source of a full sync lost its disk before the target began, and took the target's for Inconsistent for ever"},
	{Options{Seed: 9620001299}, "the simulator's: a write on its way when the other's disk came back was taken for one that is not there"},
	{Options{Seed: 9610000130}, "the simulator's: a Primary let its disk go while the peer's was Outdated for a moment"},
	{Options{Seed: 9460001236}, "the simulator's: a write was taken for one that a node did alone, since the other died with its ack on its way"},
	{Options{Seed: 9600001210}, "the simulator's: a node that was demoted in the moment it lost the other had been a Primary"},
	{Options{Seed: 9630000538}, "the target of a resync that had nothing to do stayed Inconsistent, since the source lost its disk before it began"},
	{Options{Seed: 9630002899}, "a Primary that lost its peer in the moment it had its disk back found split brain with what the peer had begun for it"},
	{Options{Seed: 9610000320}, "both nodes claimed new space and passed for equal"},
	{Options{Seed: 9630001654}, "the simulator's: nobody gave up on a Primary whose peer had no good data"},
	{Options{Seed: 9620002333}, "the simulator's: a Primary that had begun a generation and lost its disk refused a peer that lacked nothing"},
	{Options{Seed: 9700000476}, "the disk of a Primary failed as a generation was written that nobody saw anything of: it was never attached again"},
	{Options{Seed: 9700000434}, "the simulator's: a node that died as the source of a resync can't tell what it wrote alone"},
	{Options{Seed: 59, Level: 121, Steps: 8, Mute: allBut(8, 2, 3)},
		"a Primary that attached its disk again found split brain with what the peer had begun for it"},
	{Options{Seed: 60, Level: 121, Steps: 28, Mute: allBut(28, 4, 6, 7, 8)},
		"after a skipped initial sync the target of a resync took the generation that its source had had before"},
	{Options{Seed: 132, Level: 121}, "a disk passed for equal to one for which the same generation had begun a second time"},
	{Options{Seed: 200, Level: 121, Steps: 538, Mute: allBut(538, 491, 492, 504, 507, 525)},
		"the disk of a crashed Primary, attached beside a peer, was the source for one node, and equal for the other"},
	{Options{Seed: 316, Level: 121, Steps: 76, Mute: allBut(76, 67)}, "a full sync ended before its source had begun"},
	{Options{Seed: 336, Level: 121, Steps: 340, Mute: allBut(340, 319, 320, 336)},
		"a node that was left behind waited for a source that was paused"},
	{Options{Seed: 175, Level: 121}, "the target of a resync of equals ended it alone, and passed for equal to a source that had written since"},
	{Options{Seed: 233, Level: 121}, "a source lost its target between two words on the end of a resync, and began no generation for what it wrote then"},
	{Options{Seed: 806, Level: 121}, "the simulator's: the table took a node for a Primary whose applications had been given up"},
	{Options{Seed: 849, Level: 121}, "a crashed Primary that had met a peer without a disk passed for equal to that disk"},
	{Options{Seed: 500268, Level: 124}, "the survivor of a Primary was the source of writes that a power cut then took from it"},
	{Options{Seed: 9900001240, Level: 124}, "a commit came after its time-out, and the source waited for good"},
	{Options{Seed: 9900001709, Level: 124}, "a power cut took a block from a target whose bit it had heard of after it wrote its bitmap"},
	{Options{Seed: 9900003062, Level: 124}, "a resync that ended split brain broke off, and its target was to be the source"},
	{Options{Seed: 9900001267, Level: 124}, "discard-my-data of long ago made a source of a volume that was made anew"},
	{Options{Seed: 9810003065}, "a node whose engine resumed as Primary took itself for a Secondary when the source of new space was chosen: both disks were Outdated"},
	{Options{Seed: 9810000078}, "a resize was never answered, since its volume was removed"},
	{Options{Seed: 9820002006}, "both nodes died as Primary, and the one that was to be overwritten became the source"},
	{Options{Seed: 9820002311}, "the target of a resync lost its source as it ended, and wrote alone without a generation"},
	{Options{Seed: 9820002730}, "a write that the source's disk failed to do passed for equal, by a checksum or an ack that was older"},
	{Options{Seed: 9830002173}, "the simulator's: a volume was removed once more, and not made anew"},
	{Options{Seed: 9850000532}, "an Outdated disk became good as its node met the other, which had lost the good one"},
	{Options{Seed: 9860000932}, "blocks whose acks a source had missed passed for its changes, though it was a Secondary: split brain"},
	{Options{Seed: 9860001856}, "a full sync that was due was forgotten as the disk was attached beside the peer"},
	{Options{Seed: 9860004180}, "a node was promoted beside a peer without a disk, which took what it wrote for its own"},
	{Options{Seed: 9870003058}, "two generations that began beside a Primary without a disk, a crash of both nodes apart, had one UUID"},
	{Options{Seed: 9840000603}, "a disk was let go under a write that waited for the activity log"},
	{Options{Seed: 9880003005}, "a disk grew while it was being detached, and came back as split brain"},
	{Options{Seed: 9880003562}, "a resize crossed the peer's demotion, and both nodes waited to get the new space"},
	{Options{Seed: 9940000893, Level: 124}, "two former sources grew as they connected, and neither synchronised the new space"},
	{Options{Seed: 77200042, Level: 124}, "a diskless Primary wrote while its peer changed al-extents: the new log forgot extents whose bits were in memory only"},
}

// allBut returns the numbers up to n without some.
func allBut(n int, but ...int) (list []int) {
	for i := 1; i <= n; i++ {
		if !slices.Contains(but, i) {
			list = append(list, i)
		}
	}
	return list
}

// Bold runs that found something.
var boldRegressions = []struct {
	o    Options
	what string
}{
	{Options{Seed: 31000126, Level: 124}, "the simulator's: both disks were attached at once, and the source took the oracle of the target"},
	{Options{Seed: 31000197, Level: 124}, "a target became UpToDate as it lost its source, which had written alone before the resync began"},
	{Options{Seed: 31000225, Level: 124}, "a Primary was demoted by force with writes that its peer lacked, and both passed for equal"},
	{Options{Seed: 32000649, Level: 124}, "the simulator's: its operator promoted a node beside one that was about to resume as Primary"},
	{Options{Seed: 32000892, Level: 124}, "the oracle's: it missed a split brain that a policy solved, in a volume that was made anew"},
	{Options{Seed: 32001381, Level: 124}, "a hand-over left a write that had lost a conflict on one disk, unmarked"},
	{Options{Seed: 32002062, Level: 124}, "a Secondary grew alone, and so became the source for a crashed Primary"},
	{Options{Seed: 32002321, Level: 124}, "both disks were attached during the handshake, and never compared"},
	{Options{Seed: 32003000, Level: 124}, "a source counted refusals of an earlier resync, and sent no writes to a target that was UpToDate"},
	{Options{Seed: 34000108, Level: 124}, "the simulator's: the repair promoted a node beside one that was about to resume as Primary"},
	{Options{Seed: 66000558, Level: 124}, "a new disk took a claim for its generation, and its source forgot the claim"},
	{Options{Seed: 66000988, Level: 124}, "a source lost its disk as the resync ended, and could never attach it again"},
	{Options{Seed: 66001151, Level: 124}, "a disk that was known to be behind became UpToDate when the peer was lost during its attach"},
	{Options{Seed: 67000987, Level: 124}, "a disk refused answered writes while the Primary was suspended, and passed for equal at its next attach"},
	{Options{Seed: 67001700, Level: 124}, "a resize made a target of the disk that a detach counted on"},
	{Options{Seed: 68000056, Level: 124}, "the winner of a split brain called its changes none, and lost the next decision of the policy"},
	{Options{Seed: 68000265, Level: 124}, "a Primary went on with its old disk, because the peer lost the newer one during the attach"},
	{Options{Seed: 66000174, Level: 124}, "the oracle's: a write that the peer had acknowledged was answered after the connection had ended"},
	{Options{Seed: 68000311, Level: 124}, "a node committed a full sync that it could no longer join, and both nodes stayed SyncSource"},
	{Options{Seed: 68000429, Level: 124}, "both nodes lost their power as a full sync began, and forgot it"},
	{Options{Seed: 69001050, Level: 124}, "a node had written without its disk, and attached it as UpToDate beside a diskless peer"},
	{Options{Seed: 69002454, Level: 124}, "a node had written without its disk, and attached it as UpToDate while it was alone"},
	{Options{Seed: 72000186, Level: 124}, "a resync of new space made a disk UpToDate that had missed writes to the old space"},
	{Options{Seed: 72000566, Level: 124}, "the simulator's: a core went on after a hand-over, because it had been demoted meanwhile"},
	{Options{Seed: 72000831, Level: 124}, "a target read a block from its own disk that the other Primary had written alone"},
	{Options{Seed: 74000808, Level: 124}, "a target queued one more write of its bitmap for each write that it was told of"},
	{Options{Seed: 74001881, Level: 124}, "the oracle's: it missed a write that began while the peer's newer disk was being attached"},
	{Options{Seed: 74001963, Level: 124}, "a node forgot that its peer had gone on from its disk, because the peer lost its own disk too"},
	{Options{Seed: 69002610, Level: 124}, "a source lost its disk and its connection as the resync ended, and could never attach that disk again"},
	{Options{Seed: 70001800, Level: 124}, "the oracle's: a Primary lost its disk just after its peer had lost the unflushed writes"},
	{Options{Seed: 70002814, Level: 124}, "the simulator's: its operator wiped a detached disk that had writes of its own"},
	{Options{Seed: 71000200, Level: 124}, "the oracle's: a source was detached by force as its resync ended, which leaves the same meta data as a crash"},
	{Options{Seed: 71000962, Level: 124}, "the simulator's: its operator promoted a node that had not noticed that the Primary had gone on alone"},
	{Options{Seed: 71001054, Level: 124}, "the simulator's: it broke one disk just as its operator invalidated the other"},
	{Options{Seed: 71001074, Level: 124}, "the oracle's: a Primary was detached by force just after its peer had lost the unflushed writes"},
	{Options{Seed: 75000191, Level: 124}, "a crashed Primary attached its disk late, and lost writes that it had flushed locally"},
	{Options{Seed: 75100001, Level: 118}, "a Secondary undid the unsent writes of a crashed Primary"},
	{Options{Seed: 76100065, Level: 118}, "the simulator's: a disk failed as the other became the target of new space, and nobody used force"},
	{Options{Seed: 76101097, Level: 119}, "the simulator's: both disks failed the same write, and nobody used force"},
	{Options{Seed: 76001106, Level: 124}, "a Primary announced its generation while it gave up its disk, and the peer went back to that generation"},
	{Options{Seed: 76001414, Level: 124}, "the oracle's: a write of a dead Primary reached the paused peer after that one's own writes"},
	{Options{Seed: 76002278, Level: 124}, "the simulator's: under protocol A it broke the disk of a node that was being promoted"},
	{Options{Seed: 77001291, Level: 124}, "the simulator's: a new daemon refused a disk that was lost as a source, and nobody did what the refusal asks"},
	{Options{Seed: 77002689, Level: 124}, "a source took an old state for the end of its resync, and made its own disk Inconsistent"},
	{Options{Seed: 78000417, Level: 124}, "a suspended Primary handed over before it had begun the generation that was due, and its marks were dropped"},
	{Options{Seed: 78001742, Level: 124}, "the answer of a fence-peer handler was applied to a peer that had been added anew and was connected"},
	{Options{Seed: 78002365, Level: 124}, "the simulator's: it did not note the generation that an engine showed while it resumed"},
	{Options{Seed: 89002537, Level: 124}, "the simulator's: its operator had no repair for split brain where each node had the newer data of one volume"},
}

//urbd:long
func TestBoldRegressions(t *testing.T) {
	for _, r := range boldRegressions {
		r.o.Dense = true
		r.o.KeepsCaches = true
		if l := RunPair(r.o); l.Fail != nil {
			t.Errorf("seed %d (%s): %v", r.o.Seed, r.what, l.Fail)
		}
	}
}

// These runs have found something too. Their disks may lose their caches.
//
//urbd:long
func TestLaterPairRegressions(t *testing.T) {
	for what, o := range map[string]Options{
		"the late ack of a resync block cleared the mark of a write that the target had refused":                   {Seed: 91001304, Level: 124},
		"two disks grew as both were attached, and nobody synchronised the new space":                              {Seed: 91000467},
		"a disk became Inconsistent while it asked for a full sync, and the peer waited for that sync without end": {Seed: 91010132},
		"a volume was added beside a Primary without a disk, and began no generation for that Primary's writes":    {Seed: 91026877, Level: 124},
		"a flush succeeded before the peer had left the failed disk behind, and that disk won later":               {Seed: 91007976, Level: 124},
		"a kept write was answered although a failed flush had dropped it from the cache":                          {Seed: 91017962, Level: 124},
		"writes to a volume that was being removed were freed before their barrier ack":                            {Seed: 91020354},
		"the oracle's: it demanded of a detached disk a write that had waited for the detach":                      {Seed: 91027209},
		"the oracle's: it demanded unflushed writes after a fail-over to a node that had lost power":               {Seed: 91018800, Level: 124},
		"the simulator's: it compared the generations of a disk that had been detached since":                      {Seed: 91018300},
		"the oracle's: it demanded of a detached disk a write that only the peer had done":                         {Seed: 91006731, Level: 124},
		"a flush succeeded through the peer, and the Primary took back its own disk that had failed it":            {Seed: 91005805, Level: 124},
		"the simulator's: new-current-uuid pushed the peer's generation out of the history":                        {Seed: 91003358},
		"a Primary without a disk took an Outdated disk for UpToDate, and its writes were overwritten":             {Seed: 91003113},
	} {
		if l := RunPair(o); l.Fail != nil {
			t.Errorf("seed %d (%s): %v", o.Seed, what, l.Fail)
		}
	}
}

//urbd:long
func TestFullRegressions(t *testing.T) {
	for _, r := range fullRegressions {
		r.o.Dense = true
		r.o.Cautious = true // these runs were found before there were bold ones
		r.o.KeepsCaches = true
		if l := RunPair(r.o); l.Fail != nil {
			t.Errorf("seed %d (%s): %v", r.o.Seed, r.what, l.Fail)
		}
	}
}

func TestCoverDump(t *testing.T) {
	conf := DefaultPair()
	p := NewPair(2, conf)
	run(t, p.World, func() { p.exercise() })
	for k, v := range p.Cover {
		t.Log(k, v)
	}
	t.Log(p.Events, p.Now())
}
