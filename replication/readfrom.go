package replication

import "github.com/urbd/urbd/replication/state"

// This file is which disk serves a read.

// Values of the option read-balancing (enum drbd_read_balancing).
const (
	rbPreferLocal = iota
	rbPreferRemote
	rbRoundRobin
	rbLeastPending
	rbCongestedRemote
	rb32KStriping // the next ones have stripes of twice the size
)

// congestedDisk is from how many requests in flight on a disk counts as congested.
const congestedDisk = 64

// readPeer returns the peer with good data that has least to do for us, nil if none may be read from.
// Of equals each has its turn.
func (d *Device) readPeer() (best *PeerDevice) {
	all := d.pds()
	for i := range all {
		p := all[(int(d.lastRead)+1+i)%len(all)]
		if p != nil && p.established() && p.disk == state.UpToDate && !p.leaving && !p.conn.net.NoRemoteRead &&
			(best == nil || p.pending < best.pending) {
			best = p
		}
	}
	return best
}

// balanced returns the peer that is to serve a read which our disk could, nil if that does.
func (d *Device) balanced(r *Request) *PeerDevice {
	how := d.conf.ReadBalancing
	if how == rbPreferLocal {
		return nil
	}
	p := d.readPeer()
	if p == nil {
		return nil
	}
	var remote bool
	switch how {
	case rbPreferRemote:
		remote = true
	case rbRoundRobin:
		d.readAway = !d.readAway
		remote = d.readAway
	case rbLeastPending:
		remote = p.pending < d.local
	case rbCongestedRemote:
		remote = d.local >= congestedDisk
	default:
		remote = r.sector>>(6+how-rb32KStriping)&1 != 0
	}
	if !remote {
		return nil
	}
	return p
}

// unreadable tells whether good data are there, but only on peers that may not be read from: nothing
// is to be waited for.
func (d *Device) unreadable() bool { return d.upToDatePeer() != nil && d.readPeer() == nil }
