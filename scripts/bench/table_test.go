package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"
)

// versus are the ratios of the native table: the pair beside QEMU's replication, and
// beside a node without a peer, which is what replication costs, and beside the bare disks.
var versus = [][2]string{{"urbd", "quorum"}, {"urbd", "urbd-alone"}, {"urbd", "disks"}}

func each(s *sample) float64 { return s.Each }

// writeNative leaves table and JSON in dir, if there is one, and prints the table.
func (r *results) writeNative(dir string) error {
	var b strings.Builder
	fmt.Fprintf(&b, "\n%s\n", strings.Join(r.Machine, "\n"))
	fmt.Fprintf(&b, "files of %d MiB, NBD on Unix sockets; medians of %d rounds of %v, ± half the range\n\n", r.SizeMB, r.Rounds, r.Time)
	r.printNative(&b)
	fmt.Print(b.String())
	if dir == "" {
		return nil
	}
	return errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(filepath.Join(dir, "native.txt"), []byte(b.String()), 0o644),
		r.save(filepath.Join(dir, "native.json")))
}

// printNative writes two tables, with a row for each workload and a column for each
// subject.
func (r *results) printNative(w io.Writer) {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', tabwriter.AlignRight)
	r.rows(t, "operations/s, MiB/s", value, func(c *cell) string {
		return fmt.Sprintf("%s ±%.0f%%", number(c.median(value)), 100*c.spread())
	})
	fmt.Fprintln(t)
	r.rows(t, "µs of CPU time each", each, func(c *cell) string { return number(c.median(each)) })
	t.Flush()
}

func (r *results) rows(w io.Writer, head string, of func(*sample) float64, text func(*cell) string) {
	var subjects, done []string
	for _, c := range r.Cells {
		if !slices.Contains(subjects, c.Subject) {
			subjects = append(subjects, c.Subject)
		}
	}
	fmt.Fprintf(w, "%s\t%s\t", head, strings.Join(subjects, "\t"))
	for _, v := range versus {
		fmt.Fprintf(w, "%s/%s\t", v[0], v[1])
	}
	fmt.Fprintln(w)
	for _, c := range r.Cells {
		if slices.Contains(done, c.Workload) {
			continue
		}
		done = append(done, c.Workload)
		get := func(subject string) *cell { return r.find(c.Medium, c.Protocol, c.Workload, subject) }
		fmt.Fprintf(w, "%s\t", c.Workload)
		for _, s := range subjects {
			fmt.Fprintf(w, "%s\t", text(get(s)))
		}
		for _, v := range versus {
			fmt.Fprintf(w, "%s\t", times(get(v[0]).median(of)/get(v[1]).median(of)))
		}
		fmt.Fprintln(w)
	}
}
