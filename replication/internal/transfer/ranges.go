package transfer

import (
	"github.com/urbd/urbd/replication/internal/syncrate"
	"github.com/urbd/urbd/replication/unit"
)

// This file lets the node that runs a verify (VerifyS) compare a range of blocks by one digest, if the peer supports
// that. A range counts only if it is equal. After any other result its blocks are asked for one by one, so differences
// and skipped blocks stay exact. While applications use the volume, the verify runs in short bursts with pauses between
// them.

const (
	// LongestRange is the most sectors of one request.
	LongestRange = 1 << 20 / unit.SectorSize
	// gentleRange is the most sectors in flight while applications use the volume.
	gentleRange = 128 << 10 / unit.SectorSize
	// While applications use the volume, the verify pauses this many times as long as its requests have taken, so that
	// it has the disks for a fifth of the time. With maxPause, in ns, it still makes about the 250 KiB/s of the default
	// c-min-rate.
	pausePerWork = 4
	maxPause     = 500e6
)

// ranges is the state of VerifyS that only a verify by ranges needs.
type ranges struct {
	toRecheck []Span // These ranges were not shown to be equal. Their blocks are asked for next.

	window      syncrate.Window
	peerIsUsed  bool  // The peer's last answer has said that its applications are at work.
	burstAt     int64 // When the requests began that are under way beside applications, or 0.
	pausesUntil int64
}

// Recheck closes an open range that was not shown to be equal, and queues its blocks to be compared one by one.
func (v *Verify) Recheck(r Span) {
	v.close(r)
	if !v.isTarget {
		v.toRecheck = append(v.toRecheck, r)
	}
}

// nextRecheck returns the next block of the ranges in toRecheck.
func (v *Verify) nextRecheck() Span {
	d := &v.toRecheck[0]
	r := Span{d.From, min(d.From+unit.SectorsPerBit, d.End)}
	d.From = r.End
	if d.From == d.End {
		v.toRecheck = v.toRecheck[1:]
	}
	return r
}

// TickAutomatic begins a tick of a verify whose configuration names no rate. limit is in KiB/s, or 0.
func (v *Verify) TickAutomatic(now int64, maxRanges int, limit uint32) {
	v.tick(now, v.left)
	v.window.Tick(now, maxRanges)
	v.allow(limit)
}

// RangeTook tells the window how long an equal range has taken.
func (v *Verify) RangeTook(ns int64) {
	if v.burstAt == 0 {
		v.window.Done(ns)
	}
}

// PeerAnswered notes whether the peer's applications were at work when it sent a digest.
func (v *Verify) PeerAnswered(isUsed bool) { v.peerIsUsed = isUsed }

// PeerIsUsed returns what the last such answer has said.
func (v *Verify) PeerIsUsed() bool { return v.peerIsUsed }

// Room returns how many sectors an automatic verify may ask for now, in ranges of at most longest sectors.
func (v *Verify) Room(now int64, longest unit.Sector, givesWay bool) unit.Sector {
	if v.burstAt != 0 && v.open == 0 {
		v.burstAt, v.pausesUntil = 0, now+min(pausePerWork*(now-v.burstAt), maxPause)
	}
	switch {
	case !givesWay:
		v.burstAt = 0
		all := unit.Sector(v.window.Size()) * longest
		return (all - min(all, v.openSectors)) / longest * longest
	case v.open > 0 || now < v.pausesUntil || !v.HasCredit():
		return 0
	}
	v.burstAt = now
	return min(gentleRange, longest)
}

// NextAsk returns the time of the next tick, or the end of a pause if that comes earlier.
func (v *Verify) NextAsk(now int64) int64 {
	if now < v.pausesUntil {
		return min(v.pausesUntil, v.nextTick)
	}
	return v.nextTick
}
