package main

import (
	"bytes"
	"runtime"
	"testing"
	"time"

	"github.com/rs/zerolog"
)

func TestPollers(t *testing.T) {
	for _, row := range []struct {
		value string
		us    time.Duration
		warns bool
	}{{"", 250, false}, {"0", 0, false}, {"50", 50, false}, {"1000", 1000, false}, {"1001", 250, true}, {"-1", 250, true}, {"off", 250, true}} {
		t.Setenv("URBD_POLL_US", row.value)
		threads, limit := 4, row.us*time.Microsecond
		if limit == 0 || runtime.NumCPU() == 1 {
			threads, limit = 0, 0
		}
		var log bytes.Buffer
		if n, d := pollers(zerolog.New(&log), 8); n != threads || d != limit || (log.Len() > 0) != row.warns {
			t.Errorf("%q: %d threads for %v, and %q", row.value, n, d, &log)
		}
	}
}
