// Command interop compares urbd with kernel DRBD: every row of testdata/interop runs on
// a pair of kernel nodes, on mixed pairs in both roles and on a pair of urbd nodes, in
// guests, and what the pairs do is compared step by step.
//
//	go run ./scripts/test/interop
//	go run ./scripts/test/interop -run 'split-brain' -v
//	go run ./scripts/test/interop -tag quick
//	go run ./scripts/test/interop -list
//
// Rows with the tag 9 run beside DRBD 9 as well, where URBD_DRBD9 names a folder with its modules for
// the guest's kernel; with -pairs 99,9u,u9 these alone. Rows with the tag three run on three nodes
// there; with -pairs 999,u99,9uu these alone.
//
// A series ends with "N rows, N passed, N failed", and the exit status 1 if any failed.
//
// Answers, states, flags and data are compared. UUIDs are not, nor what docs/internals/compatibility.md names as differing
// among three nodes. Rows named rule-A-B are for the rules of drbd_uuid_compare, and a run in which no kernel reported one
// of them fails. Kernel nodes that do not come to rest are no reference: the row runs again, six times at most.
//
// The rows of three run 15 nodes in one guest, so each guest needs a core of its own. Beside a storm or the simulator,
// commands time out and even kernel nodes lose their connections. nice does not prevent that if the programs were started
// from different terminals, because Linux may share the CPU by session.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"regexp"
	"strings"
	"syscall"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/lab/vm"
	"github.com/urbd/urbd/scripts/test/interop/pair"
	"github.com/urbd/urbd/scripts/test/interop/rows"
)

// options are the flags.
type options struct {
	tables  string
	run     string
	pairs   string
	tag     string
	once    bool
	list    bool
	verbose bool
	guests  int
	cpus    int
	timeout time.Duration
	out     string
	bin     string
}

// allPairs are three series, each in guests of its own.
var allPairs = strings.Join(pair.Names, ",") + " " + strings.Join(pair.Names9, ",") + " " + strings.Join(pair.Names3, ",")

func main() {
	var o options
	flag.StringVar(&o.tables, "tables", "testdata/interop", "folder of the tables")
	flag.StringVar(&o.run, "run", ".", "only rows that match this `regexp`")
	flag.StringVar(&o.pairs, "pairs", allPairs, "which clusters: lists, the first of each says what is right")
	flag.BoolVar(&o.once, "once", false, "do not run a row again that has failed")
	flag.StringVar(&o.tag, "tag", "", "only rows that have this `tag`")
	flag.BoolVar(&o.list, "list", false, "print the rows")
	flag.BoolVar(&o.verbose, "v", false, "print what was seen after every step")
	flag.IntVar(&o.guests, "guests", vm.AtOnce(), "guests at once")
	flag.IntVar(&o.cpus, "cpus", 1, "virtual CPUs per guest; two cost the emulator half as much again")
	flag.DurationVar(&o.timeout, "timeout", 75*time.Minute, "limit per guest")
	flag.StringVar(&o.out, "out", "out/interop", "directory for programs and what guests leave behind")
	flag.StringVar(&o.bin, "bin", "", "directory with urbd, urbdsetup and interop; \"\" to build them")
	flag.Parse()
	all, err := choose(o)
	switch {
	case err != nil:
		fmt.Fprintln(os.Stderr, "interop:", err)
		os.Exit(1)
	case o.list:
		for _, r := range all {
			fmt.Println(r.Name, strings.Join(r.Tags, " "))
		}
	case lab.InGuest():
		inside(o, all)
	default:
		ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
		ok := true
		for o.pairs = range strings.FieldsSeq(o.pairs) {
			ok = series(ctx, o, all) && ok
		}
		stop()
		if !ok {
			os.Exit(1)
		}
	}
}

// choose reads the tables.
func choose(o options) (some []*rows.Row, err error) {
	re, err := regexp.Compile(o.run)
	if err != nil {
		return nil, err
	}
	all, err := rows.Load(o.tables)
	if lab.InGuest() {
		all = rowsFor(o.reference(), all)
	}
	for _, r := range all {
		if re.MatchString(r.Name) && (o.tag == "" || r.Has(o.tag)) {
			some = append(some, r)
		}
	}
	if err == nil && len(some) == 0 {
		err = fmt.Errorf("no row matches %q", o.run)
	}
	return some, err
}
