package replication

import (
	"github.com/urbd/urbd/replication/internal/syncrate"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// This file decides how fast a resync runs. The first part runs on the source, and holds the target's requests back
// while applications are at work. The second runs on the target, and limits the requests in flight. A resync is called
// automatic if the configuration names no rate, so that urbd chooses the speed.

// This part throttles a resync on its source, so that the applications there keep their speed.

// Applications go before the resync of their volume. While they are at work on the source, the source
// answers resync requests only as fast as the applications make progress, and at least at c-min-rate. Each
// answered application request earns the resync some credit. The credit is worth less time than the request
// took on both nodes, so the applications keep more than half of their speed. It also limits how much resync
// data can lie in the data stream ahead of their next write.
//
// While no application request is in flight, the resync has the disks and the link to itself. Its requests
// in flight may then take as long as the applications have been silent. So a new application request is
// delayed by at most the pause before it, and an application that makes pauses keeps half of its speed too.
// With c-min-rate 0 the resync never waits. This takes the place of drbd_rs_should_slow_down.
//
// All that holds where the configuration names a rate. An automatic resync measures instead how much it
// delays the applications, and serves as many requests at a time as syncrate.Throttle allows. It also uses
// the pauses of applications that make regular ones.
//
// A c-min-rate other than the default replaces both ways. It then means what it means in DRBD: beside
// applications the resync gets that rate, and no more.
const (
	paceIdle      = syncrate.Tick // After so many ns without a request, the resync is not slowed down.
	paceBase      = 8             // The sectors that a request earns, whatever its size.
	paceMaxCredit = 512           // The most sectors that may be saved up.
	paceStep      = 256           // With so much credit, the waiting requests are looked at again.

	paceForgets = 10e9 // What was measured of the applications is dropped after so many ns without a resync.
	pauseGrows  = 64   // It takes about so many requests until longer pauses are relied on.
)

// paceCost is the time in ns that a resync request is assumed to take until one has been measured.
const paceCost = 2e6

// pace balances the applications of a volume against the resyncs of which it is the source.
type pace struct {
	last   int64 // The time at which the last application request was answered.
	credit int64 // Sectors that the resync has earned. It is negative if a request was served in advance.
	fixed  bool  // Only c-min-rate earns credit.
	held   int   // How many resync requests of the peer are waiting.
	cost   int64 // The ns that a resync request takes until the peer has acknowledged the answer.
	since  int64 // When the last resync request began or was acknowledged, whichever is later.

	throttle   syncrate.Throttle // How much an automatic resync may do beside the applications.
	pause      int64             // The applications have lately paused for at least so many ns between two requests.
	watchUntil int64             // Until then the requests of the applications are measured for the throttle.
}

// watching reports whether the volume is the source of an automatic resync.
func (w *pace) watching(now int64) bool { return now < w.watchUntil }

// idle reports whether the applications on this node have left the volume alone for a while. Requests that are
// suspended or wait in the admission queue do not count, because they may be waiting for the resync to give them a
// second copy.
func (d *Device) idle() bool {
	return (d.ublkRequests == d.admission.n || d.c.suspended()) && (d.pace.last == 0 || d.c.now-d.pace.last >= paceIdle)
}

// answered counts a request of the applications.
func (w *pace) answered(c *Core, r *Request) {
	pause := min(max(r.start-w.last, 0), paceIdle)
	w.last = c.now
	if w.fixed {
		return
	}
	if !w.watching(c.now) {
		w.earn(c, paceBase+int64(r.sectors())/2, paceMaxCredit)
		return
	}
	serving := r.dev.serving()
	w.throttle.Answered(c.now-r.start, pause, serving > 0 || w.since > r.start)
	w.pause = min(pause, w.pause+(pause-w.pause)/pauseGrows)
	c.mayProceed = c.mayProceed || w.held > 0 && (serving < w.throttle.Allowed() || r.dev.fitsIntoPause())
}

// earn adds sectors to the credit, but does not raise it above most.
func (w *pace) earn(c *Core, sectors, most int64) {
	w.credit = max(w.credit, min(w.credit+sectors, most))
	c.mayProceed = c.mayProceed || w.held > 0 && w.credit >= paceStep
}

// hold reports whether a resync request of the peer has to wait in favour of the applications, and counts it as held or
// as started.
func (d *Device) hold(r *peerReq) bool {
	w := &d.pace
	switch {
	case r.kind != prRSRead || r.active || r.p.repl != state.SyncSource || r.p.conf.CMinRate == 0:
		return false
	case d.idle():
		return false
	case w.credit > 0:
		w.credit -= int64(r.sectors())
		w.begin(d)
		return false
	case r.p.conf.namesMinRate(): // The request waits for the next tick.
	case w.watching(d.c.now):
		if d.serving() <= w.throttle.Allowed() || d.fitsIntoPause() { // The count of serving includes r itself.
			w.begin(d)
			return false
		}
	case d.ublkRequests == 0 && d.c.now >= d.pauseEnds():
		w.begin(d)
		return false
	case d.ublkRequests == 0:
		d.c.wake(d.pauseEnds())
	}
	w.held++
	r.held = true
	return true
}

// fitsIntoPause reports whether the resync requests that are served will probably have ended before
// the next request of the applications comes.
func (d *Device) fitsIntoPause() bool {
	w := &d.pace
	return d.ublkRequests == 0 && d.c.now+d.served()*w.costs() <= w.last+w.pause*3/4
}

// begin notes the time at which a resync request starts, if no other one is being served.
func (w *pace) begin(d *Device) {
	if d.served() == 1 {
		w.since = d.c.now
	}
}

// served is like serving, but returns at least 1.
func (d *Device) served() int64 { return int64(max(d.serving(), 1)) }

// serving returns how many resync requests are being served: they have arrived, are not held back, and are
// not acknowledged yet.
func (d *Device) serving() int {
	n := -d.pace.held
	for _, p := range d.peerDevices() {
		if p != nil && p.repl == state.SyncSource {
			n += p.traffic.Serving()
		}
	}
	return n
}

// pauseEnds returns the time at which the applications will have been silent for as long as the requests
// being served take.
func (d *Device) pauseEnds() int64 { return d.pace.last + d.served()*d.pace.costs() }

func (w *pace) costs() int64 {
	if w.cost == 0 {
		return paceCost
	}
	return w.cost
}

// acked updates the estimate of how long a resync request takes, from the acknowledgement of one.
func (w *pace) acked(d *Device) {
	if w.since != 0 {
		if sample := d.c.now - w.since; w.cost == 0 {
			w.cost = sample
		} else {
			w.cost += (sample - w.cost) / 8
		}
	}
	w.since = d.c.now
	d.c.mayProceed = d.c.mayProceed || w.held > 0 && (d.ublkRequests == 0 || w.watching(d.c.now))
}

// paceTimer lets waiting resync requests go on in a pause of the applications. It returns the time at which
// it wants to run again.
func (d *Device) paceTimer() int64 {
	if d.pace.held == 0 || d.ublkRequests > 0 {
		return 0
	}
	if (d.pace.fixed || d.pace.watching(d.c.now)) && !d.idle() {
		return d.pace.last + paceIdle
	}
	if end := d.pauseEnds() + d.pace.costs(); d.c.now < end { // The pause also has to pay for the next request.
		return end
	}
	d.c.mayProceed = true
	return 0
}

// namesMinRate reports whether the configuration says how fast a resync runs beside applications.
func (k *PeerDeviceConf) namesMinRate() bool {
	return k.CMinRate != 0 && k.CMinRate != DefaultPeerDeviceConf().CMinRate
}

// paceTick lets waiting resync requests go on at c-min-rate, or at once if no application is at work any
// more.
func (p *PeerDevice) paceTick() {
	d := p.dev
	w := &d.pace
	w.fixed = p.conf.namesMinRate()
	if p.conf.automatic() {
		if !w.watching(d.c.now - paceForgets) {
			w.throttle = syncrate.Throttle{}
		}
		w.watchUntil = d.c.now + 3*syncrate.Tick
	}
	if w.held > 0 {
		least := syncrate.PerTick(p.conf.CMinRate)
		w.earn(d.c, least, max(least, paceMaxCredit))
		d.c.mayProceed = true
	}
}

// This part paces a resync whose configuration names no rate, as its target. A new request is made
// whenever one ends, within a window that follows the link and the disks. The source gives way to
// its applications as described above.

// gentleRequest is the largest resync request for data while applications write, in bytes. A write
// that comes behind its answer on a link of 1 GBit/s waits for a quarter of a millisecond.
const gentleRequest = 32 << 10

// automatic reports whether urbd chooses the speed of a resync. An option of DRBD's rate controller
// that differs from its default brings that controller back. c-max-rate and c-min-rate only set bounds.
func (k *PeerDeviceConf) automatic() bool {
	d := DefaultPeerDeviceConf()
	return k.ResyncRate == d.ResyncRate && k.CPlanAhead == d.CPlanAhead && k.CDelayTarget == d.CDelayTarget && k.CFillTarget == d.CFillTarget
}

// rateLimit returns the limit of an automatic resync in KiB/s, or 0 if it has none.
func (k *PeerDeviceConf) rateLimit() uint32 {
	if k.CMaxRate == DefaultPeerDeviceConf().CMaxRate && !k.CMaxRateSet {
		return 0
	}
	return k.CMaxRate
}

// maxRequests is how many answers fit into max-buffers, within our share of the peer requests.
func (p *PeerDevice) maxRequests() int {
	return min(max(int(p.conn.net.MaxBuffers)/(rsRequest/unit.BlockSize), 1), 1024)
}

// windowOpen reports whether another request may be made now. The source can't measure applications that run on our
// node or on a third one, so while such applications are active we use the smaller, gentle window once the resync
// has reached c-min-rate.
func (p *PeerDevice) windowOpen() bool {
	if !p.rs.IsAutomatic() {
		return true
	}
	least := p.conf.CMinRate
	isGentle := least != 0 && p.rs.HasReached(least, p.traffic.Asked()) && p.dev.usedBesides(p)
	return len(p.traffic.Requests()) < min(p.rs.Window(isGentle), p.maxRequests())
}

// usedBesides reports whether applications have just used the volume on our node or on a peer other
// than but, which may be nil.
func (d *Device) usedBesides(but *PeerDevice) bool {
	if !d.idle() {
		return true
	}
	for _, p := range d.peerDevices() {
		if p != nil && p != but && p.usedAt != 0 && d.c.now-p.usedAt < paceIdle {
			return true
		}
	}
	return false
}

// dataRequestSize is the size of the largest request whose answer may bring data, in bytes.
func (p *PeerDevice) dataRequestSize() uint32 {
	if p.rs.IsAutomatic() && p.conf.CMinRate != 0 && p.dev.usedBesides(nil) {
		return gentleRequest
	}
	return rsRequest
}

// requestEnded tells the resync's window how long a successful request has taken.
func (p *PeerDevice) requestEnded(r *peerReq) { p.rs.RequestTook(p.dev.c.now - r.askedAt) }
