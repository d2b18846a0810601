package node

import (
	"math"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/actlog"
	"github.com/urbd/urbd/transport/linkspeed"
	"github.com/urbd/urbd/transport/route"
)

// This file limits the activity log of a volume for which nobody has set al-extents. All that is in the
// log is copied after a crash, and that resync should take less than a minute.

// logGrowsTo returns how many extents the core may give the log of a volume, or 0 if al-extents is set.
// A value that equals the default counts as not set. Netlink dumps, show and adjust cannot tell the two
// apart, so any other rule would give one configuration different logs, depending on how it was applied.
func (r *resource) logGrowsTo(volume uint32, c *control.DiskConf) uint32 {
	if c.ALExtents != actlog.DefaultSlots {
		return 0
	}
	return extentsPerMinute(r.slowestResync(volume))
}

// extentsPerMinute returns how many extents a resync copies in a minute at a rate in KiB/s. The result stays
// between DRBD's default and the number of extents that an on-disk activity log of the usual size can hold.
func extentsPerMinute(rate uint64) uint32 {
	const extentKiB = 4096
	return uint32(min(max(rate*60/extentKiB, actlog.DefaultSlots), replication.AutomaticALExtents))
}

// slowestResync returns the lowest rate in KiB/s that the options or the network interfaces allow to a resync with
// any peer that has a disk. It returns math.MaxUint32 if no limit is known.
func (r *resource) slowestResync(volume uint32) uint64 {
	rate := uint64(math.MaxUint32)
	var paths []route.Path
	r.mu.Lock()
	for _, c := range r.conns {
		if conf, set := c.peerDeviceConfs[volume]; set {
			if !conf.Bitmap {
				continue
			}
			rate = min(rate, configuredRate(&conf))
		}
		paths = append(paths, r.planFor(uint8(c.peer)).paths...)
	}
	r.mu.Unlock()
	for _, p := range paths {
		rate = min(rate, linkRate(speedOf(p)))
	}
	return rate
}

// configuredRate returns the rate in KiB/s to which the options hold a resync.
func configuredRate(c *control.PeerDeviceConf) uint64 {
	switch {
	case c.Unlimited():
		return math.MaxUint32
	case c.CPlanAhead == 0:
		return uint64(c.ResyncRate)
	}
	return uint64(c.CMaxRate)
}

// linkRate returns the rate in KiB/s of a resync that has 80 % of a link. 0 Mbit/s is an unknown speed.
func linkRate(mbit uint32) uint64 {
	if mbit == 0 {
		return math.MaxUint32
	}
	return uint64(mbit) * 1e6 / 8 / 1024 * 80 / 100
}

// speedOf returns the speed in Mbit/s of the interface that a path uses, or 0 if it is not known.
func speedOf(p route.Path) uint32 {
	leave, err := p.Enter()
	if err != nil {
		return 0
	}
	defer leave()
	return linkspeed.Toward(p.Local.Addr(), p.Remote.Addr())
}
