package main

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// workload is one kind of I/O, or an event whose time counts.
type workload struct {
	name   string
	args   []string // of fio; nil: see measure
	mib    bool     // MiB/s instead of IOPS
	limits bool     // is measured on the limits too
	always bool     // under every protocol, not only C

	// measure is what is not fio's. It returns the figure and its unit.
	measure func(m *play, p pair) (float64, error)
	unit    string
	less    bool // less is better
}

func fioLoad(name, rw, bs string, depth int, more ...string) workload {
	return workload{
		name: name,
		args: append([]string{"--rw=" + rw, "--bs=" + bs, fmt.Sprintf("--iodepth=%d", depth)}, more...),
		mib:  bs != "4k", unit: map[bool]string{true: "MiB/s", false: "IOPS"}[bs != "4k"],
	}
}

func (w workload) withLimits() workload { w.limits = true; return w }
func (w workload) everywhere() workload { w.always = true; return w }

// workloads in the order in which they are measured.
var workloads = []workload{
	fioLoad("randwrite-4k-QD1", "randwrite", "4k", 1).withLimits().everywhere(),
	fioLoad("randwrite-4k-QD8", "randwrite", "4k", 8),
	fioLoad("randwrite-4k-QD32", "randwrite", "4k", 32).withLimits().everywhere(),
	fioLoad("randwrite-4k-QD128", "randwrite", "4k", 128).everywhere(),
	fioLoad("randread-4k-QD1", "randread", "4k", 1),
	fioLoad("randread-4k-QD32", "randread", "4k", 32).withLimits(),
	fioLoad("randwrite-64k-QD16", "randwrite", "64k", 16),
	fioLoad("write-1m-QD8", "write", "1m", 8).withLimits().everywhere(),
	fioLoad("read-1m-QD8", "read", "1m", 8),
	fioLoad("mix70-4k-QD32", "randrw", "4k", 32, "--rwmixread=70"),
	fioLoad("fsync-4k-QD1", "randwrite", "4k", 1, "--fdatasync=1"),
	{name: "randwrite-in-resync-4k-QD8", measure: (*play).writeInResync, unit: "IOPS"},
	{name: "resync-full", measure: (*play).fullResync, unit: "MiB/s"},
	{name: "reconnect-1%", measure: (*play).reconnect, unit: "s", less: true},
}

// block is what is measured in turns: a medium and a protocol.
type block struct {
	medium, protocol string
	workloads        []workload
}

// blocks in the order in which they are measured. Protocol A is only of interest
// where the network and the peer count.
func blocks(o options) (all []block) {
	want := regexp.MustCompile(o.run)
	kinds := []block{{medium: "ram", protocol: "C"}, {medium: "ram", protocol: "A"}, {medium: "virtio", protocol: "C"}}
	if o.nine {
		kinds = []block{{medium: twoNodes, protocol: "C"}, {medium: withDisk, protocol: "C"}, {medium: withoutDisk, protocol: "C"},
			{medium: withQuorum, protocol: "C"}}
	}
	for _, b := range kinds {
		for _, w := range workloads {
			if (b.protocol == "C" || w.always) && (!o.nine || w.measure == nil) && want.MatchString(b.medium+"/"+b.protocol+"/"+w.name) {
				b.workloads = append(b.workloads, w)
			}
		}
		if len(b.workloads) > 0 {
			all = append(all, b)
		}
	}
	big := block{medium: large, protocol: "C"}
	for _, w := range largeWorkloads {
		if !o.nine && strings.HasPrefix(o.run, large+"/") && want.MatchString(large+"/C/"+w.name) {
			big.workloads = append(big.workloads, w)
		}
	}
	if len(big.workloads) > 0 {
		all = append(all, big)
	}
	return all
}

// selects tells whether anything on that medium is measured.
func selects(o options, medium string) bool {
	return slices.ContainsFunc(blocks(o), func(b block) bool { return b.medium == medium })
}
