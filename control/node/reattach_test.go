package node

import (
	"testing"
	"time"

	"github.com/urbd/urbd/control"
)

func TestReattachBacksOff(t *testing.T) {
	var c reattachState
	now := time.Minute
	for i, seconds := range []time.Duration{0, 10, 20, 40, 80, 160, 320, 600, 600} {
		now += 59 * time.Minute
		c.noteHang(&control.DiskConf{}, now)
		if c.pause() != seconds*time.Second {
			t.Errorf("hang %d has the pause %v, want %d s", i+1, c.pause(), seconds)
		}
	}
	c.hangs = 1000
	if c.pause() != reattachBackoff.Max {
		t.Errorf("hang 1000 has the pause %v", c.pause())
	}
	c.noteHang(&control.DiskConf{}, now+time.Hour)
	if c.pause() != 0 {
		t.Errorf("after an hour without a hang the pause is %v", c.pause())
	}
}
