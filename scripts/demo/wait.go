package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/scripts/lab"
)

const (
	// pollInterval is the shortest pause between two polls. After a slow poll the pause is as long as the poll was, which
	// leaves CPU time to what we wait for.
	pollInterval = 100 * time.Millisecond

	// longestPoll is the most that one poll and its pause count toward a stall. The demo may have been suspended meanwhile.
	longestPoll = 10 * time.Second

	// reportInterval is how often a long wait says where it stands. That output is the progress that watchOutput sees.
	reportInterval = 20 * time.Second
)

// overload returns how many times slower than usual a program runs here: the load average for each CPU, and at least 1.
// It is a variable for the sake of tests.
var overload = func() float64 {
	var info unix.Sysinfo_t
	if err := unix.Sysinfo(&info); err != nil {
		return 1
	}
	return max(1, float64(info.Loads[0])/(1<<unix.SI_LOAD_SHIFT)/float64(runtime.NumCPU()))
}

// A poll returns a description of the present state, and whether the wait is over.
type poll func() (state string, done bool)

// awaitProgress polls until the wait is over, however long that takes. It fails only if no new state has appeared for the
// time stall. A return to an earlier state is no progress, so a connection that comes and goes forever ends the wait too.
// Some steps show nothing until they end, such as the boot of a guest. So an overloaded machine gets that much more time.
func awaitProgress(ctx context.Context, stall time.Duration, look poll) error {
	seen := map[string]bool{}
	var idle time.Duration
	for {
		began := time.Now()
		state, done := look()
		switch {
		case done:
			return nil
		case !seen[state]:
			seen[state], idle = true, 0
		case idle >= stall:
			return fmt.Errorf("no progress for %v: %s", stall, state)
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(max(pollInterval, time.Since(began))):
		}
		idle += time.Duration(float64(min(time.Since(began), longestPoll)) / overload())
	}
}

// await is awaitProgress for a step of the play, which a stall ends.
func (s *stage) await(what string, look poll) {
	reported := time.Now()
	err := awaitProgress(context.Background(), lab.Scale(s.stall), func() (string, bool) {
		state, done := look()
		if !done && time.Since(reported) >= reportInterval {
			s.say("waiting for %s: %s", what, state)
			reported = time.Now()
		}
		return state, done
	})
	if err != nil {
		s.Fatalf("%s: %v", what, err)
	}
}

// completedIO describes how many requests the ublk devices have completed: reads, writes, discards and flushes.
func completedIO() string {
	var requests int64
	files, _ := filepath.Glob("/sys/block/ublkb*/stat")
	for _, file := range files {
		text, _ := os.ReadFile(file) // The device may just have gone.
		for i, field := range strings.Fields(string(text)) {
			if i == 0 || i == 4 || i == 11 || i == 15 { // Documentation/block/stat.rst
				var n int64
				fmt.Sscan(field, &n)
				requests += n
			}
		}
	}
	return fmt.Sprintf("%d requests completed", requests)
}

// countingWriter counts the bytes that pass through it.
type countingWriter struct {
	to    io.Writer
	bytes atomic.Int64
}

func (w *countingWriter) Write(p []byte) (int, error) {
	w.bytes.Add(int64(len(p)))
	return w.to.Write(p)
}

// watchOutput calls run, and cancels its context if it writes nothing for the time stall. That ends a play which hangs
// outside of its own waits, and a guest whose kernel hangs. Silence counts only once started returns true.
func watchOutput(ctx context.Context, stall time.Duration, to io.Writer, started func() bool, run func(context.Context, io.Writer) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	out := &countingWriter{to: to}
	go func() {
		cancel(awaitProgress(ctx, stall, func() (string, bool) {
			if !started() {
				return time.Now().String(), false
			}
			return fmt.Sprintf("the play is silent after %d bytes of output", out.bytes.Load()), false
		}))
	}()
	return run(ctx, out)
}
