package main

import (
	"encoding/xml"
	"io"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// two is a run of one workload on both pairs.
func two(less bool, drbd, urbd []float64) *results {
	r := &results{Rounds: len(drbd), Time: time.Second}
	w := workload{name: "w", unit: "IOPS", less: less}
	for i := range drbd {
		r.add(block{medium: "ram", protocol: "C"}, w, "drbd", sample{Value: drbd[i], CPU: 2})
		r.add(block{medium: "ram", protocol: "C"}, w, "urbd", sample{Value: urbd[i], CPU: 1})
	}
	return r
}

//urbd:short
func TestRatio(t *testing.T) {
	for _, x := range []struct {
		less       bool
		drbd, urbd []float64
		want       float64
	}{
		{false, []float64{10, 30, 20}, []float64{20, 40, 90}, 2},
		{false, []float64{10, 20}, []float64{30, 30}, 2},
		{true, []float64{4, 4, 4}, []float64{2, 2, 100}, 2},
	} {
		r := two(x.less, x.drbd, x.urbd)
		if got := r.ratio(r.Cells[1]); got != x.want {
			t.Errorf("%+v: ratio %v", x, got)
		}
		if got := r.ratio(r.Cells[0]); !math.IsNaN(got) {
			t.Errorf("%+v: ratio of the kernel's module to itself is %v", x, got)
		}
		if got := r.cpuRatio(r.Cells[1]); got != 0.5 {
			t.Errorf("%+v: CPU ratio %v", x, got)
		}
	}
	if r := two(false, []float64{10, 20, 30}, []float64{1, 1, 1}); r.Cells[0].spread() != 0.5 {
		t.Errorf("spread %v", r.Cells[0].spread())
	}
}

//urbd:short
func TestLoad(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"bench.prerun.txt":  "cpu  100 0 50 800 50 0 0 0 0 0\ncpu0 1 2 3 4 5 6 7 8 9 10\nctxt 1000\n",
		"bench.postrun.txt": "cpu  200 0 150 900 50 0 0 0 0 0\ncpu0 1 2 3 4 5 6 7 8 9 10\nctxt 4000\n",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	l, err := readLoad(dir)
	if err != nil {
		t.Fatal(err)
	}
	if perGiB, busy, ctxt := l.of(1<<29, 1000); perGiB != 4 || busy != 2.0/3 || ctxt != 3 {
		t.Errorf("%v s/GiB, busy %v, %v switches per operation", perGiB, busy, ctxt)
	}
	if perGiB, _, _ := l.of(0, 0); perGiB != 0 {
		t.Errorf("no load has %v s/GiB", perGiB)
	}
}

//urbd:short
func TestBlocks(t *testing.T) {
	all := blocks(options{run: "."})
	if len(all) != 3 || len(all[0].workloads) != len(workloads) || len(all[1].workloads) >= len(workloads) {
		t.Errorf("blocks: %+v", all)
	}
	if some := blocks(options{run: "large/"}); len(some) != 1 || len(some[0].workloads) != len(largeWorkloads) {
		t.Errorf("blocks: %+v", some)
	}
	if some := blocks(options{run: "virtio/C/fsync"}); len(some) != 1 || len(some[0].workloads) != 1 {
		t.Errorf("blocks: %+v", some)
	}
}

//urbd:short
func TestReport(t *testing.T) {
	r := two(false, []float64{10}, []float64{25})
	var b strings.Builder
	r.head(&b)
	r.print(&b)
	if !strings.Contains(b.String(), "2.50") {
		t.Errorf("no ratio in\n%s", b.String())
	}
	d := xml.NewDecoder(strings.NewReader(r.plot()))
	for {
		if _, err := d.Token(); err == io.EOF {
			break
		} else if err != nil {
			t.Fatal(err)
		}
	}
}
