package main

import (
	"os"
	"runtime"
	"runtime/debug"
	"syscall"

	"github.com/rs/zerolog"
	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/proc/stall"
	"github.com/urbd/urbd/ublk/uring"
)

const mclOnFault = 4 // MCL_ONFAULT: pages are locked as they are used

// harden prepares the process for serving block devices to its own machine. The OOM killer must spare it, its
// allocations must not wait for writeback to its own devices, and the Go runtime must not slow it down. A setting that
// fails is only logged, because it matters only under memory pressure.
func harden(log zerolog.Logger) {
	stall.Limit()
	if err := os.WriteFile("/proc/self/oom_score_adj", []byte("-1000"), 0); err != nil {
		log.Warn().Err(err).Msg("oom_score_adj")
	}
	const prSetIOFlusher = 57
	if _, _, errno := syscall.AllThreadsSyscall(syscall.SYS_PRCTL, prSetIOFlusher, 1, 0); errno != 0 {
		log.Warn().Err(errno).Msg("PR_SET_IO_FLUSHER")
	}
	unlimited := unix.Rlimit{Cur: unix.RLIM_INFINITY, Max: unix.RLIM_INFINITY}
	if err := unix.Setrlimit(unix.RLIMIT_MEMLOCK, &unlimited); err != nil {
		log.Warn().Err(err).Msg("RLIMIT_MEMLOCK")
	}
	// A page that was swapped out to one of our devices could only be read back through this daemon.
	if err := unix.Mlockall(unix.MCL_CURRENT | unix.MCL_FUTURE | mclOnFault); err != nil {
		log.Warn().Err(err).Msg("mlockall")
	}
	// A thread that returns from io_uring may need a free P of Go's scheduler, so the process gets more Ps than CPUs.
	n := runtime.GOMAXPROCS(0)
	runtime.GOMAXPROCS(n + 8)
	uring.KeepProcessors(n + 4)
	uring.PollFirst(pollers(log, n))
	debug.SetGCPercent(100)
}
