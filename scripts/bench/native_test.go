package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/scripts/test/native"
)

// The native bench is a test, since that is what can have a cluster on this machine.
// As such it measures little, and sees that all subjects do their work;
// "make bench NATIVE=1" has it take its time.
var bench struct {
	rounds int
	time   time.Duration
	sizeMB int
	run    string
	dir    string
	out    string
	slow   string
	unit   time.Duration
}

func TestMain(m *testing.M) {
	flag.IntVar(&bench.rounds, "rounds", 1, "native bench: how often everything is measured")
	flag.DurationVar(&bench.time, "time", 50*time.Millisecond, "native bench: length of one measurement")
	flag.IntVar(&bench.sizeMB, "size", 16, "native bench: disks in MiB")
	flag.StringVar(&bench.run, "load", "QD1$", "native bench: only workloads that match this `regexp`")
	flag.StringVar(&bench.dir, "dir", "", "native bench: `directory` for the disks, on the medium that counts")
	flag.StringVar(&bench.out, "out", "", "native bench: `directory` for tables")
	flag.StringVar(&bench.slow, "slow", "ssd/commit$", "slow disks and links: only cells that match this `regexp`")
	flag.DurationVar(&bench.unit, "unit", 20*time.Millisecond, "slow disks and links: length of a wait that is counted")
	native.Main(m)
}

// nativeLoads are fio's workloads in the order in which they are measured. Its engine nbd
// knows one kind of flush.
var nativeLoads = []workload{
	fioLoad("randwrite-4k-QD1", "randwrite", "4k", 1),
	fioLoad("randwrite-4k-QD8", "randwrite", "4k", 8),
	fioLoad("randwrite-4k-QD32", "randwrite", "4k", 32),
	fioLoad("randwrite-4k-QD128", "randwrite", "4k", 128),
	fioLoad("write-1m-QD8", "write", "1m", 8),
	fioLoad("randread-4k-QD32", "randread", "4k", 32),
	fioLoad("write+flush-4k-QD1", "randwrite", "4k", 1, "--fsync=1"),
}

// TestNative measures urbd beside what QEMU has for the same, on this machine and by its
// clock.
func TestNative(t *testing.T) {
	dir, err := os.MkdirTemp(bench.dir, "urbd-bench-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	all := startServers(t, dir)
	r := &results{Rounds: bench.rounds, Time: bench.time, SizeMB: bench.sizeMB}
	var host busyness
	host.begin()
	before := served(all)
	takeTurns(t, r, all)
	r.Machine = []string{cpuModel() + ", " + kernelRelease(t), host.beside("servers and fio", served(all)-before+childrenCPU()-host.own), "urbd: " + commit(t.Context())}
	for _, s := range all {
		s.compare(t)
	}
	if err := r.writeNative(bench.out); err != nil {
		t.Error(err)
	}
}

// takeTurns measures round by round, workload by workload, server by server, each round
// beginning with another one.
func takeTurns(t *testing.T, r *results, all []*server) {
	want := regexp.MustCompile(bench.run)
	for round := range bench.rounds {
		for _, w := range nativeLoads {
			if !want.MatchString(w.name) {
				continue
			}
			for i := range all {
				s := all[(i+round)%len(all)]
				r.add(block{medium: "file", protocol: "C"}, w, s.name, s.measure(t, w))
			}
		}
		t.Logf("round %d of %d", round+1, bench.rounds)
	}
}

// server is a subject: processes that serve a disk by NBD. Without a socket it is the bare
// disks: fio works on two files side by side, which says what the medium gives to a pair.
type server struct {
	name     string
	socket   string
	pids     []int
	files    []string // of the bare disks
	replicas []string // files; two have to hold the same data
}

// fio runs it with args on the server's disk, through one connection.
func (s *server) fio(t *testing.T, args ...string) []byte {
	t.Helper()
	jobs := []string{"--ioengine=nbd", "--name=bench", "--uri=nbd+unix:///?socket=" + s.socket}
	if s.socket == "" {
		jobs = []string{"--ioengine=io_uring", "--direct=1", "--iodepth_batch_submit=0", "--iodepth_batch_complete_max=128", "--group_reporting",
			"--name=bench", "--filename=" + s.files[0], "--name=bench", "--filename=" + s.files[1]}
	}
	text, err := runFio(context.Background(), slices.Concat([]string{fmt.Sprintf("--size=%dm", bench.sizeMB), "--output-format=json"}, args, jobs))
	if err != nil {
		t.Fatalf("%s: %v", s.name, err)
	}
	return text
}

// fill writes all of the disk, so that no first touch of a page is measured.
func (s *server) fill(t *testing.T) { s.fio(t, "--rw=write", "--bs=1m", "--iodepth=8") }

func (s *server) measure(t *testing.T, w workload) sample {
	before := s.cpu()
	text := s.fio(t, append([]string{"--norandommap=1", "--randrepeat=0", "--time_based", fmt.Sprintf("--runtime=%dms", bench.time.Milliseconds())}, w.args...)...)
	used := s.cpu() - before
	s.fio(t, "--rw=write", "--bs=4k", "--number_ios=2", "--fsync=1") // the next subject finds the disk's cache clean
	var r fioResult
	if err := json.Unmarshal(afterWarnings(text), &r); err != nil || len(r.Jobs) != 1 || r.Jobs[0].Error != 0 {
		t.Fatalf("%s on %s: %v\n%s", w.name, s.name, err, text)
	}
	x, job := r.sample(w), &r.Jobs[0]
	if s.socket == "" {
		x.Value /= float64(len(s.files))
	}
	if job.Read.N+job.Write.N == 0 || used <= 0 && len(s.pids) > 0 {
		t.Fatalf("%s on %s: nothing was done, in %v of CPU time\n%s", w.name, s.name, used, text)
	}
	x.Each = float64(used.Nanoseconds()) / 1e3 / (job.Read.N + job.Write.N)
	return x
}

// cpu is the CPU time that the processes have had, with the threads that the kernel has
// for their I/O.
func (s *server) cpu() (sum time.Duration) {
	for _, pid := range s.pids {
		var ts unix.Timespec
		clock := int32(^pid<<3 | 2) // of all threads of a process, as clock_getcpuclockid(3) makes it
		if err := unix.ClockGettime(clock, &ts); err != nil {
			panic(fmt.Sprintf("CPU time of %s, process %d: %v", s.name, pid, err)) // fio would have failed before
		}
		sum += time.Duration(ts.Nano())
	}
	return sum
}

func served(all []*server) (sum time.Duration) {
	for _, s := range all {
		sum += s.cpu()
	}
	return sum
}

// compare fails if the replicas differ where fio wrote.
func (s *server) compare(t *testing.T) {
	t.Helper()
	if len(s.replicas) == 2 {
		if err := try(t.Context(), "cmp", fmt.Sprintf("--bytes=%d", bench.sizeMB<<20), s.replicas[0], s.replicas[1]); err != nil {
			t.Errorf("%s: its replicas: %v", s.name, err)
		}
	}
}

func kernelRelease(t *testing.T) string {
	var u unix.Utsname
	if err := unix.Uname(&u); err != nil {
		t.Fatal(err)
	}
	return "Linux " + unix.ByteSliceToString(u.Release[:])
}
