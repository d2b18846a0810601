package lab

import (
	"os"
	"path/filepath"
	"strconv"
	"time"
)

// TB is what a lab needs of a *testing.T. Fatalf does not return.
type TB interface {
	Helper()
	Name() string
	Failed() bool
	Logf(format string, args ...any)
	Errorf(format string, args ...any)
	Fatalf(format string, args ...any)
	Cleanup(func())
}

// InGuest tells whether this process runs in a guest, where a lab may reshape
// network and disks.
func InGuest() bool { return os.Getenv("URBD_GUEST") == "1" }

// CellEnv names the folder for labs in a process that may reshape network and disks, too,
// since it has namespaces of its own: scripts/test/native makes such a cell.
const CellEnv = "URBD_CELL"

// place is where labs have their files, and logs that outlive them.
func place() (files, logs string) {
	if cell := os.Getenv(CellEnv); cell != "" {
		return cell, filepath.Join(cell, "result")
	}
	return "/tmp", "/result"
}

// Scale stretches a time limit by URBD_TIME_SCALE (a number, 1 by default): the
// one knob for slow machines.
func Scale(d time.Duration) time.Duration {
	f, err := strconv.ParseFloat(os.Getenv("URBD_TIME_SCALE"), 64)
	if err != nil || f <= 0 {
		return d
	}
	return time.Duration(float64(d) * f)
}

// Seed is where chance begins in tests that draw: URBD_SEED, or another one each time.
func Seed() uint64 {
	seed, err := strconv.ParseUint(os.Getenv("URBD_SEED"), 10, 64)
	if err != nil {
		return uint64(time.Now().UnixNano())
	}
	return seed
}

// These are the shortest and the longest pause between two polls of Eventually. They are longer in a guest, where polls
// take the CPU from the work that they wait for.
var pollEvery, longestPause = 5 * time.Millisecond, 200 * time.Millisecond

func init() {
	if InGuest() {
		pollEvery, longestPause = 50*time.Millisecond, 600*time.Millisecond
	}
}

// pauseAfter returns the pause before the next poll, given how long the last poll and the whole wait have taken. A poll
// that starts programs would otherwise use up a core. A short wait stays short, and a cheap poll is repeated promptly.
func pauseAfter(look, waited time.Duration) time.Duration {
	return max(pollEvery, min(4*look, waited/4, longestPause))
}

// Eventually calls look until it returns nil. It ends the test with look's last error if look has
// returned no new error for the time within (scaled). what names the thing waited for.
func Eventually(t TB, within time.Duration, what string, look func() error) {
	t.Helper()
	begin := time.Now()
	deadline := NewDeadline(within)
	for {
		looked := time.Now()
		err := look()
		if err == nil {
			return
		}
		deadline.Observe(err.Error())
		if deadline.Remaining() < 0 {
			t.Fatalf("%s: %v: %v", what, deadline, err)
		}
		time.Sleep(pauseAfter(time.Since(looked), time.Since(begin)))
	}
}

// Stays calls look for the whole of d (scaled) and ends the test when it returns an
// error: for what must not happen.
func Stays(t TB, d time.Duration, what string, look func() error) {
	t.Helper()
	for begin := time.Now(); time.Since(begin) < Scale(d); {
		looked := time.Now()
		if err := look(); err != nil {
			t.Fatalf("%s: %v", what, err)
		}
		time.Sleep(pauseAfter(time.Since(looked), time.Since(begin)))
	}
}
