package scenario

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"
	"unsafe"

	"github.com/urbd/urbd/scripts/lab"
	"golang.org/x/sys/unix"
)

// A probe is a process that writes the same block of a file again and again, around
// the page cache and durable each time, and notes the writes that took long.
type probe struct {
	proc *lab.Proc
	path string
}

const (
	probeEnv   = "URBD_PROBE"
	probeSlow  = 10 * time.Millisecond // what is noted
	probePause = 2 * time.Millisecond  // between two writes
	probeEnd   = ".end"                // this file beside the probe's ends it
)

// probe starts one on a file that it makes.
func (h *host) probe(path string) *probe {
	h.t.Helper()
	return &probe{h.Start(strings.ReplaceAll(path[1:], "/", "-"), "env", probeEnv+"="+path, os.Args[0]), path}
}

// pause is a write that took long, on the monotonic clock.
type pause struct {
	start time.Duration
	took  time.Duration
}

// end stops the probe, which has to have had no error, and returns what it noted.
func (p *probe) end(h *host) []pause {
	h.t.Helper()
	h.Run("touch", p.path+probeEnd)
	p.proc.Done(30 * time.Second)
	var all []pause
	for line := range strings.Lines(p.proc.Log()) {
		start, took, _ := strings.Cut(strings.TrimSpace(line), " ")
		s, err := strconv.ParseInt(start, 10, 64)
		n, err2 := strconv.ParseInt(took, 10, 64)
		if err := errors.Join(err, err2); err != nil {
			h.t.Fatalf("probe: %q: %v", line, err)
		}
		all = append(all, pause{time.Duration(s), time.Duration(n)})
	}
	return all
}

// longest is the longest of those that were in progress between from and to.
func longest(all []pause, from, to time.Duration) (d time.Duration) {
	for _, p := range all {
		if p.start < to && p.start+p.took > from {
			d = max(d, p.took)
		}
	}
	return d
}

// ownPauses is pauses, but for one that two moments share: it counts where its middle is.
func ownPauses(all []pause, moments []time.Duration) []time.Duration {
	took := make([]time.Duration, len(moments)-1)
	for i := range took {
		for _, p := range all {
			if middle := p.start + p.took/2; middle >= moments[i] && middle < moments[i+1] {
				took[i] = max(took[i], p.took)
			}
		}
	}
	return took
}

// period returns the mean time from one write of a probe to the next, between two moments.
// It returns 0 if no write began in that time.
func period(all []pause, from, to time.Duration) time.Duration {
	var writes time.Duration
	for _, p := range all {
		if p.start >= from && p.start < to {
			writes++
		}
	}
	if writes == 0 {
		return 0
	}
	return (to - from) / writes
}

func monotonic() time.Duration {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &ts); err != nil {
		panic(err)
	}
	return time.Duration(ts.Nano())
}

// runProbe is the probe's process.
func runProbe(path string) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|unix.O_DIRECT|unix.O_DSYNC, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	out := bufio.NewWriter(os.Stdout)
	defer out.Flush()
	mem := make([]byte, 8192)
	block := mem[-uintptr(unsafe.Pointer(&mem[0]))&4095:][:4096]
	for {
		start := monotonic()
		if _, err := f.WriteAt(block, 0); err != nil {
			return err
		}
		if took := monotonic() - start; took >= probeSlow {
			fmt.Fprintln(out, int64(start), int64(took))
		}
		if _, err := os.Stat(path + probeEnd); err == nil {
			return os.Remove(path + probeEnd)
		}
		time.Sleep(probePause) // the pace of the probe
	}
}

func TestLab_Longest(t *testing.T) {
	all := []pause{{10, 5}, {20, 50}, {100, 7}}
	for _, c := range []struct{ from, to, want time.Duration }{{0, 10, 0}, {0, 11, 5}, {14, 20, 5}, {60, 65, 50}, {75, 200, 7}} {
		if got := longest(all, c.from, c.to); got != c.want {
			t.Errorf("%v to %v: %v, want %v", c.from, c.to, got, c.want)
		}
	}
}
