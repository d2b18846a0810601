package summodel

// This file has the faults. Each of them can come between any two steps, also during an attach.

func (r *run) cutPower() bool {
	if r.used.powerCuts == r.powerCuts {
		return false
	}
	r.used.powerCuts++
	r.say("THE POWER IS CUT")
	r.dropData()
	r.dropMeta()
	r.disk.isThisBoot, r.shared = false, shared{}
	r.stopDaemon()
	r.judge.powerCut(r.disk.isOpen)
	return true
}

// crashDaemon leaves the disk's cache as it is. The applications live on, and count on their unflushed writes.
func (r *run) crashDaemon() bool {
	if r.used.daemonCrashes == r.daemonCrashes || !r.daemon.isRunning {
		return false
	}
	r.used.daemonCrashes++
	r.say("THE DAEMON CRASHES")
	r.judge.crash()
	if r.losesMemory && r.either() {
		r.say("the shared memory is lost")
		r.shared = shared{}
		if r.disk.isOpen {
			r.judge.distrust()
		}
	}
	r.stopDaemon()
	return true
}

func (r *run) corruptBlock() bool {
	if r.used.corruptions == r.corruptions {
		return false
	}
	r.used.corruptions++
	b, v := r.choose(r.blocks), junk
	if r.hasBadSectors {
		v = unreadable
	}
	r.say("A SECTOR IS CORRUPTED: block %d has %v", b, contentOf(r.disk.block(b).sector(0), v))
	r.disk.data[b][1].damage(v)
	return true
}

func (r *run) damageChecksums() bool {
	if r.used.damages == r.damages {
		return false
	}
	r.used.damages++
	n := r.choose(r.blocks + r.records + 1)
	switch {
	case n < r.blocks:
		r.say("THE PAGE IS DAMAGED at block %d", n)
		r.disk.page[n].damage(garbage)
	case n < r.blocks+r.records:
		r.say("RECORD %d IS DAMAGED", n-r.blocks)
		r.disk.log[n-r.blocks].damage(record{entry: garbage})
	default:
		r.say("THE INDEX IS DAMAGED")
		r.disk.index.damage(index{trust: unknown})
	}
	r.judge.distrust()
	return true
}

// fails decides whether the disk fails an operation.
func (r *run) fails() bool {
	if r.used.failures == r.failures || !r.either() {
		return false
	}
	r.used.failures++
	return true
}
