package replication

// This file predicts when a flush is about to come, as it does after the writes to the log of a database, and gives
// those writes FUA.
//
// A flush waits for the peers, which costs a round trip that DRBD does not make. If the writes before it get FUA, they
// are stable when they are answered, and the flush has nothing to do. But FUA makes each of those writes slower by
// about a flush of the disk. So it pays where the link is slow or the disks flush quickly, and always for a single
// write. A wrong prediction is safe, because FUA only makes more data stable.
//
// FUA also pays with concurrent writers on a disk that does one thing at a time. They then wait for one flush together,
// and the disk has nothing else to do. Without FUA their next writes are queued before that flush. This effect shows
// only if all writers get FUA, so FUA is always tried on all writes of a round.

// flushPredictor decides whether writes get FUA, from how long requests have lately taken with and without it.
type flushPredictor struct {
	writes uint8 // Writes without FUA since the last flush, counted up to 2.
	streak uint8 // Consecutive flushes before which FUA would have paid, counted up to streakNeeded.

	flushes uint32 // How many flushes have followed a write.

	// rounds counts the writes since the last flush that were made one after the other. Writes that are in flight
	// together also wait for their FUA together, and are one round.
	rounds     int64
	roundBegan int64

	// These are the average times until the answer, in ns, of a write without FUA, a write with FUA and a flush. They
	// are 0 until they have been measured.
	plain, withFUA, flush int64
}

const (
	streakNeeded = 4  // After this many flushes in a row at which FUA would have paid, writes get FUA.
	maxRounds    = 32 // An application that has stopped flushing gets FUA for no more rounds than these.

	// A commit that has begun with FUA keeps it for this many more rounds than would pay. A single write without FUA
	// gives the flush all its work, and with concurrent writers a commit often has one round more than the last.
	spareRounds = 2

	// The method that is not in use is measured again after this many flushes, because disks and links change. It costs
	// one round to try FUA, and streakNeeded round trips to try plain writes.
	triesFUAEvery   = 32
	triesPlainEvery = 256
)

// predictsFlush records a new request, and reports whether it is a write that should get FUA for the next flush.
func (h *flushPredictor) predictsFlush(r *Request) bool {
	switch {
	case r.op == OpFlush:
		h.noteFlush()
	case r.op == OpRead || r.fua:
	case r.op == OpWrite:
		h.writes = min(h.writes+1, 2)
		return h.streak == streakNeeded && h.goesOn()
	default: // No ack says that a discard is stable, so the next flush has work in any case.
		h.writes, h.rounds = 2, maxRounds+1
	}
	return false
}

// goesOn reports whether the commit that is under way still gets FUA. A trial of FUA ends after spareRounds, even if
// none of its writes could be measured.
func (h *flushPredictor) goesOn() bool {
	if h.rounds < spareRounds {
		return h.pays(1)
	}
	return h.writes == 1 || h.withFUA != 0 && h.rounds < maxRounds && h.pays(h.rounds+1-spareRounds)
}

// noteFlush counts whether FUA would have paid for the writes before this flush. From time to time it also forgets the
// measurements of the method that is not in use, so that this method is tried again.
func (h *flushPredictor) noteFlush() {
	if h.writes == 0 {
		return
	}
	if h.pays(max(h.rounds, 1)) {
		h.streak = min(h.streak+1, streakNeeded)
	} else {
		h.streak = 0
	}
	h.writes = 0
	h.flushes++
	if h.streak == 0 && h.flushes%triesFUAEvery == 0 {
		h.withFUA = 0
	} else if h.streak == streakNeeded && h.flushes%triesPlainEvery == 0 {
		h.plain, h.flush = 0, 0
	}
}

// pays reports whether FUA for the given number of rounds costs clearly less than the flush that it saves. While FUA
// has not been measured the result is true, so that it is tried.
func (h *flushPredictor) pays(rounds int64) bool {
	return h.writes == 1 || rounds <= maxRounds && rounds*(h.withFUA-h.plain) <= h.flush*3/4
}

// answered measures a request. A write that has waited for the activity log tells nothing about FUA.
func (h *flushPredictor) answered(r *Request, now int64) {
	took := now - r.start
	switch {
	case r.op == OpFlush:
		h.flush = average(h.flush, took, 2) // A commit has many writes, but only one flush to learn from.
		h.rounds, h.roundBegan = 0, now
	case r.op == OpWrite:
		if r.start >= h.roundBegan && h.writes > 0 {
			h.rounds, h.roundBegan = h.rounds+1, now
		}
		if r.ticket == 0 && r.fua {
			h.withFUA = average(h.withFUA, took, 8)
		} else if r.ticket == 0 {
			h.plain = average(h.plain, took, 8)
		}
	}
}

// average returns an exponential moving average, in which the sample has the weight 1/inertia. A sample of 0 is
// ignored, because that request had nothing to do. An outlier is capped at four times the mean.
func average(mean, sample, inertia int64) int64 {
	if mean == 0 || sample == 0 {
		return max(mean, sample)
	}
	return mean + (min(sample, 4*mean)-mean)/inertia
}
