package summodel

// This file has reads, and the fetch of a block from the other disks.

// verdict is what the page says about a block.
type verdict uint8

const (
	matches   verdict = iota
	unchecked         // The block has no checksum, or fails an untrusted one.
	corrupt           // No unflushed write can explain the mismatch.
	suspect           // The block fails its checksum in an unconfirmed page.
	undecided         // The block fails an untrusted checksum that a power cut would make count again.
)

func (r *run) verdict(b int) verdict {
	e, c, trust := r.daemon.entries[b], r.disk.block(b), r.shared.index.trust
	switch {
	case e == checksumOf(c):
		return matches
	case c.sector(1) == unreadable:
		return corrupt
	case e == noChecksum || e == discarded:
		return unchecked
	case trust == untrusted:
		return r.verdictIfUntrusted()
	case trust == trusted && r.bug != adoptsWithoutPowerCut:
		return corrupt
	case e == taintOf(c) || e == fixedTaint && r.bug == fixedTaintFailsReads:
		return corrupt
	}
	return suspect
}

func (r *run) verdictIfUntrusted() verdict {
	switch {
	case r.is06:
		return unchecked
	case r.bug == untrustedFailsReads:
		return corrupt
	case r.bug == untrustedIsFetched:
		return suspect
	case r.daemon.isDistrustStable || r.bug == servesBeforeDistrustIsStable:
		return unchecked
	}
	return undecided
}

// fetch is the replacement or the adoption of one block. Reads of the block wait until it has ended.
type fetch struct {
	stage   fetchStage
	block   uint8
	wanted  entry
	content content // This is our own block at first, and the peer's copy during a replacement.
}

type fetchStage uint8

const (
	asking fetchStage = iota + 1
	replacing
	fetchAwaitsFlush
	fetchIsFlushing
)

func (f fetch) isFor(b int) bool { return f.stage != 0 && int(f.block) == b }

// read stands for each read that leaves the disk. A read that has to wait for a fetch is tried again by a later step.
func (r *run) read() bool {
	d, b := &r.daemon, r.choose(r.blocks)
	if !r.isServing() || d.write.isAtDisk(b) || d.fetch.isFor(b) {
		return false
	}
	v, c := r.verdict(b), r.disk.block(b)
	switch v {
	case undecided:
		return false
	case matches, unchecked:
		r.say("a read of block %d returns %v", b, c)
		r.served(b, v == matches)
		return true
	case corrupt:
		r.say("a read of block %d fails, because it has %v and the page has %v", b, c, d.entries[b])
		r.alarmRaised(b)
		r.readFailed(b)
	case suspect:
		r.say("a read finds that block %d has %v and the page has %v", b, c, d.entries[b])
	}
	mayReplace := r.shared.index.trust != untrusted || v == suspect || r.bug == badSectorUsesUntrusted
	if d.fetch.stage == 0 && mayReplace && !r.is06 {
		r.say("the peers are asked")
		d.fetch = fetch{asking, uint8(b), d.entries[b], c}
	}
	return true
}

// receiveCopy ends the wait for the peers. They may have any content that the block ever had, so one of them may have the
// copy that matches, however stale our checksum is. Or the best that they have is the right copy, the oldest one, or none.
func (r *run) receiveCopy() bool {
	f := &r.daemon.fetch
	if f.stage != asking {
		return false
	}
	b := int(f.block)
	copies := [...]content{f.wanted.content(), r.judge.rightCopy(b), contentOf(0, 0), contentOf(junk, junk)}
	n := r.choose(len(copies))
	if n == 0 && f.wanted&checksumBit == 0 {
		return false
	}
	c, isAnswered := copies[n], n < len(copies)-1
	if isAnswered {
		r.say("a peer sends %v", c)
	} else {
		r.say("no peer answers")
	}
	if c != r.judge.rightCopy(b) && f.content.isCorrupt() {
		r.judge.noCopyHelps(b)
	}
	isMatch := checksumOf(c) == f.wanted && r.bug != adoptsWithoutFetch
	switch {
	case isMatch || isAnswered && r.bug == badSectorTakesAnyCopy:
		r.startReplacement(b, c)
	case r.verdict(b) == suspect: // A scrub may have confirmed the page meanwhile.
		r.adopt(b)
	default:
		*f = fetch{}
	}
	return true
}

func (r *run) startReplacement(b int, c content) {
	r.open()
	r.say("the copy begins to replace block %d", b)
	if r.bug == replacementRaisesAlarm {
		r.alarmRaised(b)
	}
	r.disk.data[b][0].write(c.sector(0))
	r.daemon.fetch = fetch{stage: replacing, block: uint8(b), content: c}
}

func (r *run) continueReplacement() bool {
	f := &r.daemon.fetch
	if f.stage != replacing {
		return false
	}
	r.say("the replacement is written")
	r.disk.data[f.block][1].write(f.content.sector(1))
	r.daemon.entries[f.block] = checksumOf(f.content)
	*f = fetch{stage: fetchAwaitsFlush, block: f.block}
	if r.bug == replacesInCache {
		*f = fetch{}
	}
	return true
}

func (r *run) adopt(b int) {
	d := &r.daemon
	r.open()
	r.say("the disk adopts %v", d.fetch.content)
	d.entries[b], d.isDirty[b] = checksumOf(d.fetch.content), true
	d.fetch = fetch{stage: fetchAwaitsFlush, block: uint8(b)}
	if r.bug == adoptsInMemory {
		d.fetch = fetch{}
	}
}
