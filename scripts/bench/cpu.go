package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// cpuTicks are the machine's counters of /proc/stat.
type cpuTicks struct {
	busy, all uint64 // 10 ms each
	ctxt      uint64
}

func readTicks() cpuTicks {
	text, _ := os.ReadFile("/proc/stat")
	return parseTicks(string(text))
}

func parseTicks(text string) (t cpuTicks) {
	for line := range strings.Lines(text) {
		f := strings.Fields(line)
		switch {
		case len(f) > 8 && f[0] == "cpu":
			for i, v := range f[1:9] {
				n, _ := strconv.ParseUint(v, 10, 64)
				t.all += n
				if i != 3 && i != 4 { // idle, iowait
					t.busy += n
				}
			}
		case len(f) > 1 && f[0] == "ctxt":
			t.ctxt, _ = strconv.ParseUint(f[1], 10, 64)
		}
	}
	return t
}

// load has the machine's CPU counters from just before and just after fio's work. fio itself copies them, because
// starting it takes as long as the measurement. Nothing polls meanwhile: in an emulated guest that took a quarter of
// the time of the daemon's CPU.
type load struct{ before, after cpuTicks }

// looks returns the arguments that make fio copy those counters into files of its directory.
func looks() []string {
	return []string{"--exec_prerun=cat /proc/stat", "--exec_postrun=cat /proc/stat"}
}

// readLoad reads what fio left in dir.
func readLoad(dir string) (l load, err error) {
	for when, t := range map[string]*cpuTicks{"prerun": &l.before, "postrun": &l.after} {
		text, err := os.ReadFile(filepath.Join(dir, "bench."+when+".txt"))
		if err != nil {
			return l, err
		}
		*t = parseTicks(string(text))
	}
	return l, nil
}

// of is CPU seconds per GiB, the machine's load, and context switches per operation,
// for a load of so many bytes.
func (l load) of(bytes, ops float64) (perGiB, busy, ctxt float64) {
	all := l.after.all - l.before.all
	if bytes == 0 || ops == 0 || all == 0 {
		return 0, 0, 0
	}
	used := float64(l.after.busy - l.before.busy)
	return used / 100 / (bytes / (1 << 30)), used / float64(all), float64(l.after.ctxt-l.before.ctxt) / ops
}

// busyness measures how much of this machine's CPU time other programs have used.
type busyness struct {
	start cpuTicks
	own   time.Duration
}

func childrenCPU() time.Duration {
	var u unix.Rusage
	_ = unix.Getrusage(unix.RUSAGE_CHILDREN, &u)
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

func (b *busyness) begin() { b.start, b.own = readTicks(), childrenCPU() }

// end returns the shares of the guest, of other programs and of idle time since begin.
func (b *busyness) end() string { return b.beside("guest", childrenCPU()-b.own) }

// beside is like end, for a subject whose own CPU time is given.
func (b *busyness) beside(who string, own time.Duration) string {
	t := readTicks()
	all := float64(t.all-b.start.all) / 100
	busy := float64(t.busy-b.start.busy) / 100
	return fmt.Sprintf("host while it ran: %s %.0f %%, others %.0f %%, idle %.0f %% of its CPU time",
		who, 100*own.Seconds()/all, 100*max(0, busy-own.Seconds())/all, 100*(all-busy)/all)
}
