package main

import (
	"encoding/json"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
)

// resultsFile has the results, in the guest's /result and in the output directory.
const resultsFile = "bench.json"

// results is a whole run.
type results struct {
	Machine []string
	Command string
	Rounds  int
	Time    time.Duration
	SizeMB  int
	Nine    bool   `json:",omitempty"`
	Release string `json:",omitempty"`
	Cells   []*cell
}

// cell is a workload on a subject.
type cell struct {
	Medium, Protocol, Workload, Subject, Unit string
	Less                                      bool // less is better
	Samples                                   []sample
}

func (r *results) add(b block, w workload, subject string, s sample) {
	c := r.find(b.medium, b.protocol, w.name, subject)
	if c == nil {
		c = &cell{Medium: b.medium, Protocol: b.protocol, Workload: w.name, Subject: subject, Unit: w.unit, Less: w.less}
		r.Cells = append(r.Cells, c)
	}
	c.Samples = append(c.Samples, s)
}

func (r *results) find(medium, protocol, workload, subject string) *cell {
	for _, c := range r.Cells {
		if c.Medium == medium && c.Protocol == protocol && c.Workload == workload && c.Subject == subject {
			return c
		}
	}
	return nil
}

// median of one of a sample's figures.
func (c *cell) median(of func(*sample) float64) float64 {
	v := c.sorted(of)
	n := len(v)
	if n == 0 {
		return 0
	}
	return (v[n/2] + v[(n-1)/2]) / 2
}

func (c *cell) sorted(of func(*sample) float64) []float64 {
	v := make([]float64, len(c.Samples))
	for i := range c.Samples {
		v[i] = of(&c.Samples[i])
	}
	slices.Sort(v)
	return v
}

func value(s *sample) float64 { return s.Value }
func p50(s *sample) float64   { return s.P50 }
func p99(s *sample) float64   { return s.P99 }
func cpu(s *sample) float64   { return s.CPU }
func ctxt(s *sample) float64  { return s.Ctxt }

// spread is half the distance of the extremes, relative to the median.
func (c *cell) spread() float64 {
	v := c.sorted(value)
	return (v[len(v)-1] - v[0]) / 2 / c.median(value)
}

// ratio is how much better c is than the kernel's module in the same run; NaN where
// that was not measured.
func (r *results) ratio(c *cell) float64 {
	k := r.find(c.Medium, c.Protocol, c.Workload, "drbd")
	if k == nil || k == c {
		return math.NaN()
	}
	if c.Less {
		return k.median(value) / c.median(value)
	}
	return c.median(value) / k.median(value)
}

func (r *results) save(path string) error {
	text, err := json.MarshalIndent(r, "", "\t")
	if err != nil {
		return err
	}
	return os.WriteFile(path, append(text, '\n'), 0o644)
}

func loadResults(path string) (*results, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	r := new(results)
	return r, json.Unmarshal(text, r)
}

// write leaves table, JSON and plot in dir, and prints the table.
func (r *results) write(dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	var b strings.Builder
	r.head(&b)
	r.print(&b)
	fmt.Print(b.String())
	if err := os.WriteFile(filepath.Join(dir, "bench.txt"), []byte(b.String()), 0o644); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(dir, "bench.svg"), []byte(r.plot()), 0o644); err != nil {
		return err
	}
	return r.save(filepath.Join(dir, resultsFile))
}

// head says what was measured where and how.
func (r *results) head(w io.Writer) {
	fmt.Fprintf(w, "\n%s\n", r.Command)
	for _, line := range r.Machine {
		fmt.Fprintln(w, line)
	}
	nodes, module := "two", "the kernel's"
	if r.Nine {
		nodes, module = "two or three", "DRBD 9's"
	}
	other := fmt.Sprintf("drbd = %s resources of %s module", nodes, module)
	if r.Release != "" {
		other = fmt.Sprintf("%s = %s resources of that commit's daemon", r.Release, nodes)
	}
	fmt.Fprintf(w, "%s nodes over 127.0.0.1: %s, urbd = %[1]s resources of one daemon\n", nodes, other)
	fmt.Fprintf(w, "disks of %d MiB, filled before; medians of %d rounds of %v, ± half the range; latency in µs\n", r.SizeMB, r.Rounds, r.Time)
	fmt.Fprintf(w, "cpu: seconds per GiB of the whole guest, fio included; ctxt: context switches per operation\n")
	fmt.Fprintf(w, "threads: µs per operation of each node's engine, the Primary's first\n\n")
}

// print writes the table.
func (r *results) print(w io.Writer) {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(t, "disk\tprot\tworkload\tsubject\tmedian\t\t±%\tp50\tp99\tcpu\tctxt\tto drbd\tcpu to drbd\tthreads\t")
	for _, c := range r.Cells {
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%s\t%s\t%.0f\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t\n", c.Medium, c.Protocol, c.Workload, c.Subject,
			number(c.median(value)), c.Unit, 100*c.spread(), number(c.median(p50)), number(c.median(p99)),
			number(c.median(cpu)), number(c.median(ctxt)), times(r.ratio(c)), times(r.cpuRatio(c)), c.threads())
	}
	t.Flush()
}

func (c *cell) threads() string {
	var each []string
	for i := range c.Samples[0].Threads {
		each = append(each, number(c.median(func(s *sample) float64 { return s.Threads[i] })))
	}
	return strings.Join(each, " ")
}

// cpuRatio is how much CPU time c takes against the kernel's module: less is better.
func (r *results) cpuRatio(c *cell) float64 {
	k := r.find(c.Medium, c.Protocol, c.Workload, "drbd")
	if k == nil || k == c || k.median(cpu) == 0 || c.median(cpu) == 0 {
		return math.NaN()
	}
	return c.median(cpu) / k.median(cpu)
}

// number prints three digits.
func number(v float64) string {
	switch {
	case v == 0:
		return "-"
	case v >= 100:
		return fmt.Sprintf("%.0f", v)
	case v >= 10:
		return fmt.Sprintf("%.1f", v)
	}
	return fmt.Sprintf("%.2f", v)
}

func times(v float64) string {
	if math.IsNaN(v) || math.IsInf(v, 0) {
		return ""
	}
	return fmt.Sprintf("%.2f", v)
}
