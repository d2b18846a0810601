package disk

import (
	"time"

	"golang.org/x/sys/unix"
)

// This file has the two operations that keep a resync thin: FindHole on the source, and Clear on the target.
//
// Both begin with a survey, in which a goroutine asks the file system where the holes are. One survey
// runs at a time, and serves all operations that were submitted before it began. Its findings about
// holes are never kept for a later operation. So a survey sees every write that had ended when the
// operation was submitted, exactly as a read does.

// NoHole is the errno of a FindHole whose range has data, or may have some.
const NoHole = int32(unix.ENXIO)

// provisioningTTL is how long the result of provisioningOf is cached.
const provisioningTTL = 2 * time.Second

// surveys are the operations of a Device that need a survey.
type surveys struct {
	waiting fifo    // They wait for the next survey.
	served  fifo    // The running survey is for them, and for the operation whose lane it occupies.
	running *survey // It is nil if no survey runs.

	known   provisioning
	expires time.Time
}

// survey is the work of one goroutine.
type survey struct {
	ranges []span
	known  *provisioning // It is nil if the goroutine has to examine the device.
	found  chan findings
}

type findings struct {
	provisioning
	holes []bool // For each range.
}

func (s *survey) run(fd int) unix.Errno {
	var f findings
	if s.known != nil {
		f.provisioning = *s.known
	} else {
		f.provisioning = provisioningOf(fd)
	}
	f.holes = f.findHoles(fd, s.ranges)
	s.found <- f
	return 0
}

// FindHole ends without an error if the n bytes from off are known to read as zeroes, and with NoHole
// otherwise. It reads no data. No write to the range may be in flight.
func (d *Device) FindHole(id uint64, off, n uint64) {
	d.submitSurveyed(d.start(id, d.data, opSurvey, off, n), findingHole)
}

// Clear makes n bytes from off read as zeroes. It keeps a thin device thin, and a fully allocated device allocated.
// With discard it deallocates the range on any device that can, as Discard does. The exception is a thin pool that is
// known not to zero new chunks: an application may have written these zeroes, and they would not last there. A device
// with several copies, such as a mirror, is told to write zeroes and may unmap them.
func (d *Device) Clear(id uint64, off, n uint64, discard bool) {
	o := d.start(id, d.data, opSurvey, off, n)
	o.discard = discard
	d.submitSurveyed(o, clearing)
}

func (d *Device) submitSurveyed(o *op, s stage) {
	if o.errno != 0 || o.n == 0 {
		d.submit(o)
		return
	}
	d.busy++
	o.stage, o.all = s, span{o.off, o.off + o.n}
	if q := &d.surveys; !q.known.hasMap && time.Now().Before(q.expires) {
		d.afterSurvey(o, false)
	} else {
		q.waiting.push(o)
		d.beginSurvey()
	}
	d.pump()
}

// beginSurvey starts a survey for all operations that wait, unless one runs.
func (d *Device) beginSurvey() {
	q := &d.surveys
	first := q.waiting.head
	if q.running != nil || first == nil {
		return
	}
	q.running = &survey{found: make(chan findings, 1)}
	if time.Now().Before(q.expires) {
		known := q.known
		q.running.known = &known
	}
	for o := first; o != nil; o = o.next {
		q.running.ranges = append(q.running.ranges, o.all)
	}
	q.waiting.pop()
	q.served, q.waiting = q.waiting, fifo{}
	d.queue(first)
}

// endSurvey lets all operations of the survey go on. first is the one in whose lane the survey ran.
func (d *Device) endSurvey(first *op) {
	q := &d.surveys
	var f findings
	select {
	case f = <-q.running.found:
		if q.running.known == nil {
			q.expires = time.Now().Add(provisioningTTL)
		}
	default: // The goroutine could not be started, so nothing is known.
		f.holes, q.expires = make([]bool, len(q.running.ranges)), time.Time{}
	}
	q.known, q.running = f.provisioning, nil
	first.errno = 0
	d.afterSurvey(first, f.holes[0])
	for _, hole := range f.holes[1:] {
		o := q.served.head
		q.served.pop()
		d.afterSurvey(o, hole)
	}
	d.beginSurvey()
}

// afterSurvey queues what remains to be done for o.
func (d *Device) afterSurvey(o *op, hole bool) {
	f, known := o.file, &d.surveys.known
	finding := o.stage == findingHole
	o.stage = noStage
	o.begin(mainPart)
	mayUnmap := o.discard && !known.showsOldData || known.sparse
	deallocates := mayUnmap && (known.zeroesStay || known.readProves && f.limits.Discard)
	switch {
	case hole:
		o.code = opNop
	case finding:
		o.code, o.stage = opNop, foundData
	case deallocates:
		d.deallocate(o)
		return
	case f.block && known.zeroesStay && !known.full: // It may be thin, so zeroes are written only over other data.
		d.wipe(o, o.all.from)
		return
	case mayUnmap:
		o.code = opPunch
	default:
		o.code = opZeroRange
	}
	d.queue(d.chooseZeroMethod(o))
}
