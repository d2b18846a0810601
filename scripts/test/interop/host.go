package main

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/urbd/urbd/scripts/gotool"
	"github.com/urbd/urbd/scripts/lab/vm"
	"github.com/urbd/urbd/scripts/test/interop/rows"
)

// Lines by which a guest tells the host. Everything else is printed as it is.
const (
	passMark = "pass "
	failMark = "FAIL "
)

// results counts rows over all guests.
type results struct {
	mu     sync.Mutex
	done   map[string]bool   // by row: passed
	said   map[string]string // by row that failed: how
	rules  map[int]bool      // of drbd_uuid_compare that a kernel has reported
	failed int
	silent bool // what guests tell is not printed
}

func newResults() *results {
	return &results{done: map[string]bool{}, said: map[string]string{}, rules: map[int]bool{}}
}

// build builds the programs, unless they are given, and returns where they are.
func build(ctx context.Context, o options) (string, error) {
	if o.bin != "" {
		return filepath.Abs(o.bin)
	}
	bin, err := filepath.Abs(filepath.Join(o.out, "bin"))
	if err == nil {
		err = os.RemoveAll(o.out)
	}
	if err == nil {
		err = gotool.Build(ctx, bin, programs...)
	}
	return bin, err
}

// outside shares the rows out among guests and sums up.
func outside(ctx context.Context, o options, all []*rows.Row) bool {
	bin, err := build(ctx, o)
	if err != nil {
		fmt.Fprintln(os.Stderr, "interop:", err)
		return false
	}
	t := newResults()
	guests := max(1, min(o.guests, len(all)))
	var running sync.WaitGroup
	for g := range guests {
		var share []string
		for i := g; i < len(all); i += guests {
			share = append(share, all[i].Name)
		}
		running.Go(func() { t.guest(ctx, o, bin, g, share) })
	}
	running.Wait()
	if !o.once {
		t.repeat(ctx, o, bin, all)
	}
	passed := 0
	for _, r := range all {
		if t.done[r.Name] {
			passed++
		}
	}
	if !o.nine() {
		t.reportRules(o, all)
	}
	fmt.Printf("%d rows, %d passed, %d failed\n", len(all), passed, len(all)-passed)
	return passed == len(all) && t.failed == 0
}

// guest runs rows in a machine of their own.
func (t *results) guest(ctx context.Context, o options, bin string, number int, share []string) {
	dir := filepath.Join(o.out, fmt.Sprintf("guest-%d", number))
	tables, err := filepath.Abs(o.tables)
	if err != nil {
		t.complain(err)
		return
	}
	args := []string{vm.Inside(filepath.Join(bin, "interop")), "-tables", vm.Inside(tables), "-pairs", o.pairs,
		"-run", "^(" + strings.Join(share, "|") + ")$"}
	if o.verbose {
		args = append(args, "-v")
	}
	in, out := io.Pipe()
	var reading sync.WaitGroup
	reading.Go(func() { t.read(in) })
	var errs bytes.Buffer
	r, err := vm.Run(ctx, vm.Config{Args: args, Env: []string{"URBD_BIN=" + vm.Inside(bin)}, Shares: shares(o, bin),
		FewSwitches: true, CPUs: o.cpus, Timeout: o.timeout, Result: dir, Stdout: out, Stderr: &errs})
	out.Close()
	reading.Wait()
	if err != nil || r.Status != 0 && r.Status != 1 {
		t.complain(fmt.Errorf("guest %d, status %d: %w\n%s", number, r.Status, err, errs.String()))
	}
	t.readRules(filepath.Join(dir, "interop", kernelLog))
	if text := vm.Complaint(dir); text != "" {
		t.complain(fmt.Errorf("guest %d: the kernel complained: %s", number, text))
	}
	fmt.Printf("guest %d: %v, logs in %s\n", number, r.Took.Round(1e9), dir)
}

func (t *results) complain(err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.failed++
	fmt.Fprintln(os.Stderr, "interop:", err)
}

// read follows what a guest tells.
func (t *results) read(in io.Reader) {
	lines := bufio.NewScanner(in)
	lines.Buffer(nil, 1<<20)
	row := ""
	for lines.Scan() {
		row = t.line(row, lines.Text())
	}
	io.Copy(io.Discard, in)
}

// line takes a line that may belong to row, which failed, and returns to which the next one
// may.
func (t *results) line(row, text string) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	words := strings.Fields(text)
	switch {
	case strings.HasPrefix(text, passMark) && len(words) > 1:
		t.done[words[1]] = true
		row = ""
	case strings.HasPrefix(text, failMark) && len(words) > 1:
		t.failed++
		row = words[1]
		t.said[row] = ""
	case row != "":
		t.said[row] += text + "\n"
	}
	if !t.silent {
		fmt.Println(text)
	}
	return row
}
