package main

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/urbd/urbd/scripts/gotool"
	"github.com/urbd/urbd/scripts/test/native"
)

// This file measures the limits that the CPU sets. Its clusters have disks in memory, and init's encryption and
// checksums.

var cpuLoads = []struct {
	title string
	workload
}{
	{"1 MiB write, 8 at once", fioLoad("stream", "write", "1m", 8)},
	{"1 MiB write", fioLoad("large", "write", "1m", 1)},
	{"4 KiB write, 32 at once", fioLoad("many", "randwrite", "4k", 32)},
	{"4 KiB write", fioLoad("small", "randwrite", "4k", 1)},
	{"write and flush", fioLoad("commit", "randwrite", "4k", 1, "--fsync=1")},
}

// cpuSubject is a cluster of three nodes, whose first one is Primary.
type cpuSubject struct {
	server
	engines threads // Of the Primary, and of a Secondary with a disk.
}

// cpuSample has requests per second, and µs of CPU time for each: of both threads, and of all daemons.
type cpuSample [4]float64

func newCPUSubject(t *testing.T, name string, disks int, o native.Options) *cpuSubject {
	o.Nodes, o.NoTimeouts = []string{"alpha", "beta", "gamma"}, true
	o.Diskless = o.Nodes[disks:]
	c := native.New(t, o)
	c.Nodes[0].Run("urbdadm", "primary", native.Resource)
	s := &cpuSubject{server: server{name: name, socket: c.Nodes[0].Socket(native.Minor(0, 0))}}
	for _, n := range c.Nodes {
		s.pids = append(s.pids, n.Daemon().Pid())
	}
	for _, pid := range s.pids[:2] {
		if err := await(t.Context(), "the thread of an engine", func() bool { return s.engines.findNext(pid) }); err != nil {
			t.Fatal(err)
		}
	}
	s.fill(t)
	return s
}

func (s *cpuSubject) sample(t *testing.T, w workload) cpuSample {
	before, all := s.engines.times(), s.cpu()
	x := s.measure(t, w)
	after, each := s.engines.times(), 1000*x.Each/float64(s.cpu()-all)
	return cpuSample{x.Value, (after[0] - before[0]) * each, (after[1] - before[1]) * each, x.Each}
}

// measureEncryption has this tree, the last release, and a plain cluster without encryption and checksums write in turns. It returns the table.
func measureEncryption(t *testing.T) string {
	t.Setenv("URBD_POLL_US", "0") // A thread that polls takes all the time that it gets.
	var b strings.Builder
	b.WriteString("| disks | load | | requests a second | Primary's thread, µs | a Secondary's thread, µs | all daemons, µs |\n")
	b.WriteString(strings.Repeat("| --- ", 7) + "|\n")
	subjects := []struct {
		name string
		native.Options
	}{
		{"urbd", native.Options{Checksums: true}},
		{"last", native.Options{Checksums: true, Program: filepath.Join(native.Release(t, gotool.Upgradable[0]), "urbd")}},
		{"plain", native.Options{Net: "tls no;"}},
	}
	for _, disks := range []int{2, 3} {
		samples := map[string][]cpuSample{}
		for range bench.rounds {
			for _, subject := range subjects {
				t.Run(fmt.Sprint(disks, "-", subject.name), func(t *testing.T) {
					s := newCPUSubject(t, subject.name, disks, subject.Options)
					for _, load := range cpuLoads {
						samples[load.name+s.name] = append(samples[load.name+s.name], s.sample(t, load.workload))
					}
				})
			}
		}
		for _, load := range cpuLoads {
			for _, subject := range subjects {
				if all := samples[load.name+subject.name]; all != nil {
					fmt.Fprintf(&b, "| %d | %s | %s |%s\n", disks, load.title, subject.name, mediansOf(all))
				}
			}
		}
	}
	return b.String()
}

func mediansOf(samples []cpuSample) (cells string) {
	for column := range len(cpuSample{}) {
		var all []float64
		for _, s := range samples {
			all = append(all, s[column])
		}
		slices.Sort(all)
		cells += " " + number(all[len(all)/2]) + " |"
	}
	return cells
}
