package main

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/interop/pair"
	"github.com/urbd/urbd/scripts/test/interop/rows"
)

// diskMB is the size of lower disks: a few extents of the activity log.
const diskMB = 16

// inside runs rows in a guest. Their order does not matter, because a row leaves a pair as it found it.
func inside(o options, all []*rows.Row) {
	t := &host{}
	failed := false
	func() {
		defer t.end()
		pairs, err := stage(t, strings.Split(o.pairs, ","), all)
		if err != nil {
			t.Fatalf("%v", err)
		}
		failed = !runAll(o, pairs, all)
	}()
	if failed || t.Failed() {
		os.Exit(1)
	}
}

// stage builds the pairs.
func stage(t *host, names []string, all []*rows.Row) (pairs []*pair.Cluster, err error) {
	spaces, root := pair.Hosts(names...)
	load := func() error { return modprobe("drbd", "minor_count=64", "usermode_helper=disabled") }
	if strings.Contains(names[0], "9") {
		load = func() error { return pair.Load9(os.Getenv(modules9Env)) }
	} else if err := os.Setenv("URBD_PAIR_LEVEL", "101"); err != nil { // two of urbd are compared with two of 8.4
		return nil, err
	}
	if err := load(); err != nil {
		return nil, err
	}
	if err := pair.LoadPrograms(os.Getenv("URBD_BIN")); err != nil {
		return nil, err
	}
	if len(spaces) == 0 {
		spaces = []string{"nobody"}
	}
	l := lab.New(t, lab.Options{Nodes: spaces, Root: root, Disks: disks(all), DiskMB: diskMB, Flakey: true, Modules: []string{"ublk_drv"}})
	l.StartRoot(strings.TrimSuffix(strings.TrimPrefix(kernelLog, "root-"), ".log"), "dmesg", "--follow")
	for i, name := range names {
		pairs = append(pairs, pair.NewCluster(l, name, i+1))
		t.Cleanup(pairs[i].KeepTools())
	}
	if slices.ContainsFunc(all, needsTLS) {
		err = pair.Certify(t, l, os.Getenv(tlshdEnv), pairs)
	}
	return pairs, err
}

// disks is how many lower disks a node needs.
func disks(all []*rows.Row) int {
	for _, r := range all {
		if r.Takes("second") {
			return 2
		}
	}
	return 1
}

func modprobe(args ...string) error { return lab.Here(append([]string{"modprobe"}, args...)...) }

// runAll takes every pair through all rows, each at its own pace, and compares the
// pairs as soon as all of them are through a row.
func runAll(o options, pairs []*pair.Cluster, all []*rows.Row) (ok bool) {
	type result struct {
		row *rows.Row
		out rows.Outcome
	}
	results := make(chan result)
	for _, p := range pairs {
		go func() {
			broken := error(nil)
			for _, r := range all {
				if !r.Runs(p.Name) {
					continue
				}
				out := rows.Outcome{Pair: p.Name, Err: broken}
				if broken == nil {
					out = through(p, r)
				}
				if out.Fatal && p.Broken() {
					broken = fmt.Errorf("the pair was lost in row %s", r.Name)
				}
				results <- result{r, out}
			}
		}()
	}
	outcomes := map[*rows.Row][]rows.Outcome{}
	ok = true
	for left := expected(pairs, all); left > 0; left-- {
		got := <-results
		outcomes[got.row] = append(outcomes[got.row], got.out)
		if len(outcomes[got.row]) == expected(pairs, []*rows.Row{got.row}) && !verdict(o, got.row, outcomes[got.row]) {
			ok = false
		}
	}
	return ok
}

// through takes a pair through a row. Two kernel nodes say what is right, so theirs has
// to be an answer.
func through(p *pair.Cluster, r *rows.Row) rows.Outcome {
	run := func() rows.Outcome { return rows.Run(p, r) }
	if p.Name != pair.Reference {
		return run()
	}
	return rows.Reference(r, run, func(text string) { fmt.Println(text) })
}

// expected is how many outcomes there will be.
func expected(pairs []*pair.Cluster, all []*rows.Row) (n int) {
	for _, r := range all {
		for _, p := range pairs {
			if r.Runs(p.Name) {
				n++
			}
		}
	}
	return n
}

// verdict compares each pair's outcome of a row with that of the first pair.
func verdict(o options, r *rows.Row, outcomes []rows.Outcome) bool {
	slices.SortFunc(outcomes, func(a, b rows.Outcome) int { return strings.Compare(a.Pair, b.Pair) })
	text, ok := rows.Compare(outcomes)
	mark := passMark
	if !ok {
		mark = failMark
	}
	fmt.Printf("%s%s%s\n%s", mark, r.Name, rows.Times(outcomes), text)
	if o.verbose {
		fmt.Print(rows.Story(outcomes))
	}
	return ok
}
