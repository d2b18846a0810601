package storm

import (
	"bytes"
	"slices"
	"time"

	"github.com/urbd/urbd/scripts/native"
)

// This file recognises three faults that the protocol is known to have. Each is recognised by its
// cause, write by write, so that no other loss can hide behind it. When a fault is mended, its
// function here is deleted. A second writer is never excused.

const (
	knownStaleMajority = "known fault: old data after a fail-over, since nodes without current data voted"
	knownStaleRead     = "known fault: stale reads on a Primary that has not yet noticed its successor"
	knownSetBack       = "known fault: a disk that was set back to an older image counts as UpToDate"
)

// eventLag is how much later than a change its event may arrive.
const eventLag = time.Second

// explain returns the known fault that has caused a miss, or "" if none has. The ledger is locked.
func (c *cluster) explain(m miss) string {
	switch {
	case c.readBeforeNoticing(m):
		return knownStaleRead
	case c.lostWithImage(m):
		return knownSetBack
	case c.lostToStaleMajority(m):
		return knownStaleMajority
	}
	return ""
}

// noticeWithin is how long a running daemon may take to notice that its peers are gone: ping-int
// and ping-timeout, and as much again for a busy machine.
const noticeWithin = 5 * time.Second

// readBeforeNoticing recognises a read of a deposed Primary. No write is lost there: the Primary
// was paused or cut off, has no lease, and answers reads until its pings time out.
func (c *cluster) readBeforeNoticing(m miss) bool {
	if m.reader == nil || m.want.by.number <= m.reader.number || m.want.by.node == m.reader.node {
		return false
	}
	node, since := m.reader.node, m.want.by.opened
	node.mu.Lock()
	for _, p := range node.pauses {
		if p.from.Before(m.asked) && p.until.After(since) {
			since = p.until
		}
	}
	node.mu.Unlock()
	believedInQuorum := slices.ContainsFunc(node.during(m.asked, m.asked), func(s moment) bool {
		return s.Role == "Primary" && s.Quorum["0"] == "yes"
	})
	return believedInQuorum && m.asked.Sub(since) < noticeWithin
}

// lostWithImage recognises a write that was answered between the taking and the restoring of an
// image, where the block now holds exactly what the image has.
func (c *cluster) lostWithImage(m miss) bool {
	got := make([]byte, blockSize)
	if m.got != nil {
		stamp(got, m.got.id, m.block)
	}
	for _, node := range c.disks {
		for _, back := range node.setBacks {
			inBetween := m.want.ended.After(back.taken.Add(-eventLag)) && m.want.asked.Before(back.restored)
			if inBetween && m.asked.After(back.restored) && bytes.Equal(got, back.image.block(m.block)) {
				return true
			}
		}
	}
	return false
}

// lostToStaleMajority recognises what quorum without a minimum redundancy allows among three or
// more disks. A connected node votes even if its disk is detached or not UpToDate, so two
// majorities may have only such a node in common, and it forgets the newer generation when it
// boots. All of this has to hold:
//
//   - A later service was started on a node that reached no witness of the write.
//   - The quorum of the write or its flush, or that of this promotion, needed such a vote.
func (c *cluster) lostToStaleMajority(m miss) bool {
	if c.setup.redundancy || c.setup.disks < 3 {
		return false
	}
	w := m.want
	statuses := w.by.node.during(w.asked, w.ended.Add(eventLag))
	if !w.flushed.IsZero() && c.ledger.powerLost.After(w.asked) {
		// After a loss of power only the disks that had the flush must have the write.
		statuses = append(statuses, w.by.node.during(w.flushed, w.flushed.Add(eventLag))...)
	}
	for _, later := range c.ledger.services[w.by.number:] {
		promotion, found := later.promotion()
		if !found || later.opened.After(m.asked) {
			continue
		}
		for _, then := range statuses {
			staleVote := c.needsStaleVote(w.by.node, then.Status) || c.needsStaleVote(later.node, promotion.Status)
			if staleVote && !c.reachesWitness(later.node, promotion, w, then.Status) {
				return true
			}
		}
	}
	return false
}

// promotion returns the first status in which the node of a service was Primary for it.
func (s *service) promotion() (first moment, found bool) {
	for _, h := range s.node.during(s.tried, s.opened.Add(eventLag)) {
		if h.Role == "Primary" {
			return h, true
		}
	}
	return moment{}, false
}

// needsStaleVote tells whether a node has quorum with no majority of UpToDate disks, while it
// reaches a node whose disk is in another state.
func (c *cluster) needsStaleVote(node *member, s *native.Status) bool {
	current, stale := 0, 0
	for _, m := range c.disks {
		switch m.diskSeenBy(node, s) {
		case "":
		case "UpToDate":
			current++
		default:
			stale++
		}
	}
	return s.Quorum["0"] == "yes" && stale > 0 && current <= len(c.disks)/2
}

// reachesWitness tells whether a node, at its promotion, was connected to a node that had to know
// of a write. The witnesses are all nodes that the writer reached in then, its status at the write.
// A witness remembers in memory until it boots. If its disk was UpToDate and held the write, it
// also knows whenever that disk is attached.
func (c *cluster) reachesWitness(node *member, promotion moment, w *write, then *native.Status) bool {
	for _, m := range c.members {
		diskThen, diskNow := m.diskSeenBy(w.by.node, then), m.diskSeenBy(node, promotion.Status)
		if diskThen == "" || diskNow == "" {
			continue
		}
		inMemory := !m.bootedBetween(w.asked, promotion.at)
		onDisk := diskThen == "UpToDate" && slices.Contains(w.copies, m) && diskNow != "Diskless"
		if inMemory || onDisk {
			return true
		}
	}
	return false
}
