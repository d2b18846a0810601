package syncrate

import "testing"

// link delivers so many sectors a tick at most, of what was asked for a while ago.
type link struct {
	most  int64
	asked [3]int64 // on the way to the source
	ready int64    // there, and to be sent
	out   int64
}

func (l *link) tick(ask int64) (in int64) {
	l.ready += l.asked[0]
	l.asked = [3]int64{l.asked[1], l.asked[2], ask}
	in = min(l.ready, l.most)
	l.ready -= in
	l.out += ask - in
	return in
}

// The controller comes to ask for what the link delivers, with as much on its way as is wanted.
func TestControllerFillsTheLink(t *testing.T) {
	for _, x := range []struct {
		o    Options
		fill int64
	}{
		{Options{Rate: 250, PlanAhead: 20, FillTarget: 20000}, 20000},
		{Options{Rate: 50000, PlanAhead: 20, DelayTarget: 10}, 40000}, // what comes in a second
		{Options{Rate: 100000, PlanAhead: 5, FillTarget: 20000}, 20000},
	} {
		var c Controller
		c.Init()
		l := link{most: 4000}
		in, asked := int64(0), int64(0)
		for tick := range 2000 {
			n := c.Next(&x.o, in, l.out, 0)
			if tick >= 1900 {
				asked += n
			}
			in = l.tick(n)
		}
		if asked < 3900*100 || asked > 4100*100 || l.out < x.fill*3/4 || l.out > x.fill*5/4 {
			t.Errorf("%+v: %d sectors a tick of 4000, %d on their way", x.o, asked/100, l.out)
		}
	}
}

func TestControllerKeepsToItsLimits(t *testing.T) {
	var c Controller
	c.Init()
	if n := c.Next(&Options{Rate: 1000}, 7, 9, 1<<40); n != 200 || c.Want != 1000 {
		t.Errorf("a fixed rate of 1000 KiB/s is %d sectors a tick, shown as %d", n, c.Want)
	}
	o := Options{Rate: 1 << 20, PlanAhead: 20, FillTarget: 100, MaxRate: 5000}
	for range 10 {
		if n := c.Next(&o, 1<<20, 0, 1<<20); n != 1000 || c.Want != 5000 {
			t.Errorf("at most 5000 KiB/s is %d sectors a tick, shown as %d", n, c.Want)
		}
	}
	if n := c.Next(&o, 0, 1<<30, 0); n != 0 {
		t.Errorf("%d sectors with far too many on their way", n)
	}
	c = Controller{}
	c.Init()
	if n := c.Next(&Options{Rate: 1000, PlanAhead: 20, FillTarget: 1}, 0, 0, 0); n != 200 {
		t.Errorf("a resync begins with %d sectors a tick, not at its rate", n)
	}
}

func TestMeter(t *testing.T) {
	var m Meter
	m.Start(0, 1_000_000)
	if kib, rest := m.Rate(10e9, 1_000_000); kib != 0 || rest != -1 {
		t.Errorf("nothing done: %d KiB/s, %d ns left", kib, rest)
	}
	left := uint64(1_000_000)
	for now := int64(0); now < 60e9; now += Tick {
		m.Mark(now, left)
		left -= 1000 // 4 KiB each, in 0.1 s
	}
	if kib, rest := m.Rate(60e9, left); kib != 40000 || rest != int64(left)*1e5 {
		t.Errorf("%d KiB/s, %d ns left of %d bits", kib, rest, left)
	}
}

// A resync of 100 TiB at 1 GiB/s takes 102,400 seconds.
func TestMeterOfALargeVolume(t *testing.T) {
	const left, bitsPerSecond = 100 << 28, 1 << 18
	var m Meter
	m.Start(0, left+bitsPerSecond)
	if kib, rest := m.Rate(1e9, left); kib != 1<<20 || rest != 102_400e9 {
		t.Errorf("%d KiB/s, %d ns left", kib, rest)
	}
}
