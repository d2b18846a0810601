package lab

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

func TestDeadlineFollowsProgress(t *testing.T) {
	t.Setenv("URBD_TIME_SCALE", "1")
	for _, c := range []struct {
		name    string
		observe func(second int) int
		want    int // the second in which the wait ends
	}{
		{"nothing changes", func(int) int { return 0 }, 10},
		{"progress stops", func(s int) int { return min(s, 25) }, 35},
		{"two states alternate", func(s int) int { return s % 2 }, 11},
		{"a counter runs for good", func(s int) int { return s }, 10 * maxExtension},
	} {
		synctest.Test(t, func(t *testing.T) {
			d, second := NewDeadline(10*time.Second), 0
			for ; d.Remaining() > 0; second++ {
				d.Observe(fmt.Sprint(c.observe(second)))
				time.Sleep(time.Second)
			}
			if second != c.want || !MissedDeadline([]string{d.String()}, "") {
				t.Errorf("%s: the wait ends after %d s, want %d; it says %q", c.name, second, c.want, d)
			}
		})
	}
}

func TestMissedDeadline(t *testing.T) {
	const late = "alpha: equal disks: not within 30s: Primary"
	for _, c := range []struct {
		errors []string
		output string
		want   bool
	}{
		{[]string{late}, "", true},
		{[]string{late, "native: a node failed"}, "the log says: I/O error on the disk that the test broke", true},
		{[]string{"urbdadm apply r0: no end after 1m0s"}, "", true},
		{nil, late, false},
		{[]string{"the restored image is not the volume"}, "", false},
		{[]string{"exit code 2, want 0", late}, "", false},
		{[]string{late, "/dev/loop1 and /dev/loop2 differ at byte 0"}, "", false},
		{[]string{late, "the restored image is not the volume"}, "", false},
		{[]string{"the read: not within 30s: block 3 (byte 12288) holds 7 (whole: true); acknowledged is 8"}, "", false},
		{[]string{late}, "    urbd.log:\n        panic: a bit is set twice\n", false},
		{[]string{late}, "ERR the engine died\n", false},
		{[]string{late}, "WARNING: DATA RACE\n", false},
	} {
		if got := MissedDeadline(c.errors, c.output); got != c.want {
			t.Errorf("%q with the output %q: %v, want %v", c.errors, c.output, got, c.want)
		}
	}
}
