package e2e

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// longestWait is how long the load may be without an answer while a cluster is changed. A node that dies costs 2 seconds.
const longestWait = 8 * time.Second

// workshop is a resource from init that is changed under load. It checks what the load sees, and what is left.
type workshop struct {
	*reader
	primary *native.Node
	load    native.Load
	lineage uint64 // That of the record, or 0 while there is none.

	logged    int          // The length of the Primary's log at the start of the load.
	longest   atomic.Int64 // The longest time without an answer.
	stopWatch chan struct{}
}

func newWorkshop(t *testing.T, nodes string, machines ...string) *workshop {
	return newWorkshopOf(newReader(t, machines...), nodes)
}

func newWorkshopOf(r *reader, nodes string) *workshop {
	w := &workshop{reader: r}
	w.primary = w.Nodes[0]
	w.on("alpha", "urbdadm init demo "+nodes+" && urbdadm wait-sync demo")
	if len(strings.Fields(nodes)) > 2 {
		w.awaitRecord()
	}
	return w
}

func (w *workshop) awaitRecord() {
	w.awaitPromise()
	w.lineage = w.primary.LineageOf("demo")
}

func (w *workshop) startLoad(seed uint64) {
	w.logged = len(w.primary.Daemon().Log())
	w.load.Span = 8 * mib
	w.load.Start(w.primary, 1, seed)
	stop := make(chan struct{})
	w.stopWatch = stop
	go func() {
		done, since := w.load.Done.Load(), time.Now()
		for tick := time.Tick(20 * time.Millisecond); ; {
			select {
			case <-stop:
				return
			case <-w.t.Context().Done():
				return
			case <-tick:
			}
			if now := w.load.Done.Load(); now != done {
				done, since = now, time.Now()
			}
			w.longest.Store(max(w.longest.Load(), int64(time.Since(since))))
		}
	}()
}

// endLoad fails if the load has seen an error or has waited, or if the Primary has been without quorum.
func (w *workshop) endLoad() {
	w.t.Helper()
	w.load.Await(w.t)
	close(w.stopWatch)
	w.load.End(w.t)
	if longest := time.Duration(w.longest.Load()); longest > lab.Scale(longestWait) || w.load.HungUp.Load() > 0 {
		w.t.Fatalf("the load has waited for %v, and has lost %d requests with their connection", longest, w.load.HungUp.Load())
	}
	if log := w.primary.Daemon().Log()[w.logged:]; strings.Contains(log, "quorum=false") {
		w.t.Fatalf("the Primary has lost quorum:\n%s", log)
	}
}

// command returns the words of an urbdadm that finds the stand-ins.
func command(line string) []string {
	return append([]string{"env", "PATH=/run/bin:" + os.Getenv("PATH"), "urbdadm"}, strings.Fields(line)...)
}

// apply runs the command on a node, and returns its output.
func (w *workshop) apply(on *native.Node, nodes string) string {
	w.t.Helper()
	return on.RunFor(3*time.Minute, command("apply demo --yes "+nodes)...)
}

// refuses demands that a command fails with some words, and leaves all files and daemons as they are.
func (w *workshop) refuses(on *native.Node, line string, words ...string) {
	w.t.Helper()
	picture := func() (all string) {
		for _, n := range w.Nodes {
			all += n.Shell("cat /etc/urbd.conf /etc/urbd.d/* 2>&1 || true; urbdsetup show 2>&1 || true")
		}
		return all
	}
	before := picture()
	expectText(w.t, on.Fails(command(line)...).Stderr, append(words, "Nothing was changed")...)
	if after := picture(); after != before {
		w.t.Fatalf("%s has changed the nodes from:\n%s\nto:\n%s", line, before, after)
	}
}

var diskNumbers = map[string]int{"/dev/sdb": 0, "/dev/sdc": 1}

// expectNodes demands that the resource has exactly these nodes and disks, that all disks have what the load was told, and
// that the record is still the first one. The load must not run.
func (w *workshop) expectNodes(nodes string) {
	w.t.Helper()
	wanted := map[*native.Node]string{}
	for word := range strings.FieldsSeq(nodes) {
		name, disk, _ := strings.Cut(word, ":")
		wanted[w.node(name)] = disk
	}
	const look = `exec 2>&1; echo "$(urbdadm sh-ll-dev demo/0) $(urbdadm dstate demo | cut -d/ -f1) $(urbdadm cstate demo | sort | uniq -c | xargs)"
		urbdadm --dry-run adjust demo; ls ` + enabledLink
	w.Each(func(n *native.Node) {
		disk, isMember := wanted[n]
		if !isMember {
			if _, err := os.Stat(n.Root("/etc/ssh/away")); err != nil {
				w.expectClean(n)
			}
			return
		}
		state := map[bool]string{true: "Diskless", false: "UpToDate"}[disk == "none"]
		if got, want := n.Shell(look), fmt.Sprintf("%s %s %d Connected\n%s", disk, state, len(wanted)-1, enabledLink); strings.TrimSpace(got) != want {
			w.t.Fatalf("%s has:\n%s\nwant:\n%s", n.Name, got, want)
		}
		if got := n.LineageOf("demo"); w.lineage != 0 && got != w.lineage {
			w.t.Fatalf("%s has the record %#x, and the first one was %#x", n.Name, got, w.lineage)
		}
	})
	for n, disk := range wanted {
		if disk != "none" {
			if err := w.load.Holds(n.Disk(diskNumbers[disk])); err != nil {
				w.t.Fatalf("%s of %s: %v", disk, n.Name, err)
			}
		}
	}
}

// expectClean demands that a node is as it was before init.
func (r *reader) expectClean(n *native.Node) {
	r.t.Helper()
	left := n.Shell(`urbdsetup show | grep resource || true; ls -d /etc/urbd.* ` + enabledLink + ` /var/lib/urbd/votes/demo /var/lib/urbd/disks/demo.* /var/lib/urbd/scrub/demo 2>/dev/null || true`)
	if strings.TrimSpace(left) != "" {
		r.t.Fatalf("%s still has:\n%s", n.Name, left)
	}
}

func (w *workshop) fileOf(n *native.Node) string { return string(contentOf(w.t, n, resourceFile)) }

// edit changes the file on some nodes.
func (w *workshop) edit(old, new string, nodes ...*native.Node) {
	w.t.Helper()
	for _, n := range nodes {
		expectText(w.t, w.fileOf(n), old)
		put(w.t, n, resourceFile, strings.ReplaceAll(w.fileOf(n), old, new), 0o600)
	}
}

// expectOrder demands that a text has some words in their order.
func expectOrder(t *testing.T, got string, words ...string) {
	t.Helper()
	expectText(t, got, words...)
	if !slices.IsSortedFunc(words, func(a, b string) int { return strings.Index(got, a) - strings.Index(got, b) }) {
		t.Fatalf("%q are in another order in:\n%s", words, got)
	}
}
