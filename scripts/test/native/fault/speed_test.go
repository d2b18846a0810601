package fault

import (
	"slices"
	"testing"
	"time"
)

func TestScheduleEndsRequests(t *testing.T) {
	const ms = time.Millisecond
	type request struct {
		kind  requestKind
		at, n int64
	}
	requests := []request{{writing, 0, 1000}, {writing, 1000, 1000}, {reading, 1 << 30, 2000}, {zeroing, 0, 1 << 30}, {flushing, 0, 0}}
	for name, x := range map[string]struct {
		speed Speed
		want  []time.Duration
	}{
		"no limits":     {Speed{}, []time.Duration{0, 0, 0, 0, 0}},
		"all at once":   {Speed{Access: ms, Flush: 5 * ms}, []time.Duration{ms, ms, ms, ms, 5 * ms}},
		"two at once":   {Speed{Access: ms, Flush: 5 * ms, Depth: 2}, []time.Duration{ms, ms, 2 * ms, 2 * ms, 7 * ms}},
		"a shared rate": {Speed{MBps: 1}, []time.Duration{ms, 2 * ms, 4 * ms, 0, 0}},
		"a spindle":     {Speed{Seek: 8 * ms, Flush: 5 * ms, MBps: 1, Depth: 1}, []time.Duration{ms, 2 * ms, 12 * ms, 20 * ms, 25 * ms}},
	} {
		var s schedule
		s.set(x.speed)
		now := time.Now()
		var got []time.Duration
		for _, r := range requests {
			got = append(got, s.book(now, r.kind, r.at, r.n).Sub(now))
		}
		if !slices.Equal(got, x.want) {
			t.Errorf("%s: the requests end after %v, want %v", name, got, x.want)
		}
		if want := (Counts{Reads: 1, Writes: 2, Zeroings: 1, Flushes: 1, BytesRead: 2000, BytesWritten: 2000, BytesZeroed: 1 << 30}); s.counted() != want {
			t.Errorf("%s: counted %+v, want %+v", name, s.counted(), want)
		}
	}
}
