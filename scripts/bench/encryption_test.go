package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/urbd/urbd/scripts/test/native"
)

// encryptionLoads are measured in real time, because encryption costs CPU time and no waits.
var encryptionLoads = []struct {
	title   string
	gigabit bool
	workload
}{
	{"4 KiB write", false, fioLoad("small", "randwrite", "4k", 1)},
	{"32 of those at once", false, fioLoad("many", "randwrite", "4k", 32)},
	{"stream", false, fioLoad("stream", "write", "1m", 8)},
	{"stream over gigabit", true, fioLoad("gigabit", "write", "1m", 8)},
}

// measureEncryption has a pair on disks in memory write in clear and encrypted, in turns, and returns the table.
func measureEncryption(t *testing.T) string {
	c := native.New(t, native.Options{NoTimeouts: true})
	primary := c.Nodes[0]
	primary.Run("urbdadm", "primary", native.Resource)
	s := &server{name: "urbd", socket: primary.Socket(native.Minor(0, 0)), pids: []int{primary.Daemon().Pid(), c.Nodes[1].Daemon().Pid()}}
	s.fill(t)
	var r results
	const inClear, encrypted = "tls no;", ""
	for range bench.rounds {
		for _, net := range []string{inClear, encrypted} {
			c.Adjust(func(o *native.Options) { o.Net = net })
			for _, load := range encryptionLoads {
				if load.gigabit {
					primary.Run("tc", "qdisc", "add", "dev", "eth0", "root", "tbf", "rate", "1gbit", "burst", "512k", "latency", "100ms")
				}
				r.add(block{}, load.workload, net, s.measure(t, load.workload))
				if load.gigabit {
					primary.Run("tc", "qdisc", "del", "dev", "eth0", "root")
				}
			}
		}
	}
	var b strings.Builder
	b.WriteString("| | in clear | encrypted | share | CPU time of both daemons for a write |\n| --- | --- | --- | --- | --- |\n")
	for _, load := range encryptionLoads {
		without, with := r.find("", "", load.name, inClear), r.find("", "", load.name, encrypted)
		fmt.Fprintf(&b, "| %s | %s %s | %s %[3]s | %[5]s | %s µs and %s µs |\n", load.title, number(without.median(value)), load.unit,
			number(with.median(value)), times(with.median(value)/without.median(value)), number(without.median(each)), number(with.median(each)))
	}
	return b.String()
}
