package engine

import (
	"testing"
	"time"
)

func TestOneHangCountsOnce(t *testing.T) {
	const second = int64(time.Second)
	var s slowness
	for i := range int64(32) {
		s.add(100*second+i, 112*second+i)
	}
	s.add(113*second, 115*second)
	if got, want := s.lately(116*second), (Slowness{Times: 2, Took: 2 * time.Second}); got != want {
		t.Errorf("a hang and a slow request: %+v, want %+v", got, want)
	}
	if isFirst := s.add(200*second, 202*second); !isFirst || s.Times != 1 {
		t.Errorf("after a quiet minute: %+v", s)
	}
}
