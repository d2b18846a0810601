package disk

// This file zeroes a large range of a block device in several calls, so that a slow disk shows its progress. Such
// zeroings take turns, as they would in the kernel. Otherwise none of many would end before all are nearly done.

// zeroingPart is how much one call zeroes.
const zeroingPart = 4 << 20

// zeroesInParts reports whether the operation has a block device write every sector of a large range. A punch on a device
// that discards is left whole, because a granule that is cut in two would keep its space.
func (o *op) zeroesInParts() bool {
	return o.n > zeroingPart && o.phase == mainPart && o.file.block && (o.code == opZeroRange || o.code == opPunch && !o.file.limits.Discard)
}

// queueZeroing is queue for an operation that zeroes.
func (d *Device) queueZeroing(o *op) {
	if o.zeroesInParts() {
		if d.zeroer != nil {
			d.zeroers.push(o)
			return
		}
		d.zeroer = o
	}
	d.queue(o)
}

// zeroedAtOnce returns how many bytes the next call of a lane zeroes.
func (d *Device) zeroedAtOnce(l *lane) uint64 {
	if d.zeroer == l.op {
		return min(l.n, zeroingPart)
	}
	return l.n
}

// zeroNextPart follows a call that has succeeded. It reports whether it has submitted another one.
func (d *Device) zeroNextPart(l *lane) bool {
	if d.zeroer != l.op || l.n <= zeroingPart {
		d.endZeroersTurn(l.op)
		return false
	}
	l.off, l.n = l.off+zeroingPart, l.n-zeroingPart
	d.reportProgress(l.op)
	d.send(l)
	return true
}

// endZeroersTurn gives the turn to the oldest zeroing that waits, if o has it.
func (d *Device) endZeroersTurn(o *op) {
	if d.zeroer != o {
		return
	}
	d.zeroer = d.zeroers.head
	if d.zeroer != nil {
		d.zeroers.pop()
		d.queue(d.zeroer)
	}
}
