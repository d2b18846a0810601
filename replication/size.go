package replication

import (
	"fmt"

	"github.com/urbd/urbd/replication/bitmap"
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/replication/uuid"
)

// Codes of drbd_adm_resize that are no state changes' (enum drbd_ret_code).
const (
	errResizeResync   state.RV = 130
	errImplicitShrink state.RV = 170
)

// newSize is drbd_new_dev_size of 8.4: what both disks and the option size
// allow. assume takes an unconnected peer for large enough. Else nothing grows
// without a peer, as in DRBD 9: 8.4 goes by what the last connection told, and
// two nodes that grew apart take the new space for equal.
func (d *Device) newSize(user unit.Sector, assume bool) unit.Sector {
	peer := unit.Sector(0)
	connected := false
	for _, p := range d.pds() {
		if p == nil || p.conn.state != state.Connected {
			continue
		}
		connected = true
		if p.peerSize != 0 && (peer == 0 || p.peerSize < peer) {
			peer = p.peerSize
		}
	}
	mine, la := d.offer(), d.super.EffectiveSize
	if !connected && assume {
		peer = mine
	}
	var s unit.Sector
	switch {
	case peer != 0 && mine != 0:
		s = min(peer, mine)
	case la != 0:
		s = minNonZero(la, minNonZero(mine, peer))
	default:
		s = max(mine, peer)
	}
	if la != 0 && !assume && d.c.cluster.is {
		s = minNonZero(s, d.sizeWithAbsent())
	}
	if user != 0 && user <= s {
		s = user
	}
	return s
}

// sizeWithAbsent is the limit while the disk of some node is out of sight, which may have no room
// for more: the largest size that a node has already. 0 if all have told theirs.
func (d *Device) sizeWithAbsent() unit.Sector {
	var told nodes.Set
	most := max(d.size, d.super.EffectiveSize)
	for _, p := range d.pds() {
		if p != nil && p.conn.state == state.Connected && p.peerSize != 0 {
			told |= nodes.Of(int(p.conn.peer))
			most = max(most, p.peerHad)
		}
	}
	if _, some := d.diskOutside(told); !some {
		return 0
	}
	return most
}

// diskOutside finds another node that is known to have a disk, and is not one of these.
func (d *Device) diskOutside(these nodes.Set) (node int, found bool) {
	for _, p := range d.pds() {
		if p != nil && p.client() {
			these |= p.conn.node()
		}
	}
	for id := range d.super.Peers {
		if id != int(d.c.cfg.NodeID) && !these.Has(id) && d.super.Peers[id].Flags&md.PeerDeviceSeen != 0 {
			return id, true
		}
	}
	return 0, false
}

func minNonZero(a, b unit.Sector) unit.Sector {
	if a == 0 || b != 0 && b < a {
		return b
	}
	return a
}

// determineSize brings the volume to the size that is agreed on now: bitmap,
// superblock, and the device that applications see. New bits are set unless
// noResync. Mirrors drbd_determine_dev_size.
func (d *Device) determineSize(assume, noResync bool) sizeChange {
	return d.changeSize(d.newSize(d.userSize, assume), noResync)
}

// changeSize is determineSize for a size that is known.
func (d *Device) changeSize(s unit.Sector, noResync bool) sizeChange {
	if s == d.size && d.bm != nil && d.bm.Bits() == unit.BitsFor(s) {
		return sizeUnchanged
	}
	from := d.size
	if d.bm != nil {
		d.meta.forgetPages()
		d.bm.Resize(unit.BitsFor(s), d.spareFor(unit.BitsFor(s)), !noResync)
		d.writeSize(s)
	}
	d.setSize(s)
	switch {
	case from == 0:
		return sizeGrewFromZero
	case s > from:
		return sizeGrew
	case s < from:
		return sizeShrunk
	}
	return sizeUnchanged
}

// spareFor is memory for a bitmap of so many bits, nil if what the shell brought
// is used up: bitmaps grow once, at the first attach, as a rule.
func (d *Device) spareFor(bits unit.Bit) []uint64 {
	n := bitmap.WordsFor(bits, d.bm.Slots())
	if n == 0 || n > len(d.spare) {
		return nil
	}
	words := d.spare[:n]
	d.spare = nil
	return words
}

// writeSize has the new size written, behind the bitmap that it is valid with.
func (d *Device) writeSize(s unit.Sector) {
	d.meta.writeBitmap(func(ok bool) {
		if ok && d.bm != nil {
			d.super.EffectiveSize = s
			d.meta.sync(nil)
		}
	})
}

// setSize is the only place that moves the size.
func (d *Device) setSize(s unit.Sector) {
	d.c.unsettle()
	if s != d.size {
		d.c.out.Trace = append(d.c.out.Trace, Transition{Kind: StSize, Vol: int(d.vol), Conn: -1,
			Why: fmt.Sprintf("%d -> %d sectors", d.size, s)})
		d.grewFrom, d.size = d.size, s
	}
}

// mustClaim tells whether we grew during a handshake that found equal
// generations, so that nobody would synchronise the new space.
func (p *PeerDevice) mustClaim(peerRole state.Role, peerDisk state.Disk) bool {
	said, _ := p.dev.ids.Heard(int(p.conn.peer))
	return p.grew && min(p.dev.shownDisk(), peerDisk) >= state.Consistent && p.gen().Bitmap == 0 &&
		said.Bitmap == 0 && p.claimsNewSpace(peerRole)
}

// yieldClaim makes the peer the source of new space that both nodes claim: with a bitmap UUID each
// they pass for equal, and nobody would synchronise it. A peer that announces no dirty bits claims
// no more than that either (onlyNewSpace), and one of the two gives in.
func (p *PeerDevice) yieldClaim(peerRole state.Role) bool {
	d := p.dev
	said, _ := d.ids.Heard(int(p.conn.peer))
	first := said.DirtyBits > 0 || peerRole == state.Primary || !p.conn.resolve
	if d.c.inUse() || !first || !p.onlyNewSpace() || said.Bitmap == 0 || !uuid.Same(d.ids.Current(), said.Current) {
		return false
	}
	d.ids.DropBitmap(int(p.conn.peer))
	d.meta.sync(nil)
	return true
}

// claimsNewSpace tells whether it is for us to claim: the Primary does, of equals
// that both grew just one, as both would be equal again. A disk that grew as it was attached
// claims, but not in use: then the peer began a generation when the last one went.
func (p *PeerDevice) claimsNewSpace(peerRole state.Role) bool {
	mine, peers := p.dev.c.role == state.Primary, peerRole == state.Primary
	if p.established() && p.dev.disk == state.Negotiating {
		return !p.dev.c.inUse() && !peers
	}
	return mine && !peers || mine == peers && (p.conn.resolve || p.peerHad >= p.dev.size)
}

// onlyNewSpace tells whether all that is marked toward the peer is space by which the volume
// grew, and claimed for that: no changes of ours, which a peer that went on as a Primary would
// have to find split brain for.
func (p *PeerDevice) onlyNewSpace() bool {
	d, g := p.dev, p.gen()
	return d.grewFrom > 0 && d.grewFrom < d.size && d.ids.Claimed(&g) &&
		p.slot >= 0 && d.bm.Count(p.slot, 0, unit.BitOf(d.grewFrom)) == 0
}

// peerResized ends the resize that somebody waits for when all peers have
// answered, or gone.
func (d *Device) peerResized(p *PeerDevice) {
	w := d.wanted
	if w == nil {
		return
	}
	if p != nil && p.owesSizes {
		p.owesSizes = false
		w.peers--
	}
	if w.peers > 0 {
		return
	}
	d.wanted = nil
	rv, text := d.resizeOutcome(w.cmd)
	d.c.reply(w.cmd.ID, rv, text)
}

// resizeOutcome says which peer keeps the volume from the size that was asked for.
// One that is Primary refuses for a reason that somebody should know of.
func (d *Device) resizeOutcome(cmd *Command) (state.RV, string) {
	if d.disk < state.Negotiating {
		return state.SSNoLocalDisk, "the disk was lost meanwhile"
	}
	want := d.offer()
	if d.userSize != 0 {
		want = min(want, d.userSize)
	}
	for _, p := range d.pds() {
		if p == nil || !p.established() || d.size >= want {
			continue
		}
		if p.disk < state.Inconsistent {
			return state.SSSuccess, fmt.Sprintf("the volume stays at %d sectors until node %d has a disk", d.size, p.conn.peer)
		}
		if p.peerSize == 0 || p.peerSize > d.size {
			continue
		}
		text := fmt.Sprintf("the volume stays at %d sectors: that is what node %d offers", d.size, p.conn.peer)
		if p.conn.role != state.Primary {
			return state.SSSuccess, text
		}
		return state.SSNotSupported, text + ", which is Primary: its backing device has not grown, or its device is in use and its kernel can't resize it (UPDATE_SIZE, Linux 6.16)"
	}
	return state.SSSuccess, ""
}
