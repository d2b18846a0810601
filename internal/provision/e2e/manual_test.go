package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/urbd/urbd/scripts/test/native"
)

const witnessHeading = "Or two servers and a witness"

// The page has two ways to set the resource up, and goes on in the same way after both.
//
//urbd:short
func TestManual_FirstSteps(t *testing.T) {
	t.Run("tie-breaker", func(t *testing.T) { followFirstSteps(t, witnessHeading) })
	t.Run("witness", func(t *testing.T) { followFirstSteps(t, "Set up the resource") })
}

func followFirstSteps(t *testing.T, leftOut string) {
	r := newReader(t, "alpha", "beta", "gamma")
	alpha, beta := r.Nodes[0], r.Nodes[1]
	byHand := map[string]func(){"Pull a cable": alpha.Cut, "Put it back": alpha.Reconnect}
	for _, s := range sectionsOf(t, "first-steps.md") {
		if s.heading == serviceHeading { // The rest needs systemd, and is in TestManual_FirstService.
			break
		}
		if s.heading == leftOut {
			continue
		}
		if do := byHand[s.heading]; do != nil {
			do()
			delete(byHand, s.heading)
		}
		r.follow(s)
	}
	if len(byHand) > 0 {
		t.Fatalf("the page lacks the commands of %v", byHand)
	}
	r.enter(beta, "umount /mnt")
	r.expectWhole(2)
}

func TestManual_Measuring(t *testing.T) {
	r := newReader(t, "alpha", "beta")
	for _, s := range sectionsOf(t, "performance.md") {
		r.follow(s)
	}
	for _, file := range []string{"bare.txt", "replicated.txt"} {
		if text := string(contentOf(t, r.Nodes[0], "/run/home/"+file)); strings.Count(text, "IOPS=") != 5 {
			t.Errorf("%s has not five results:\n%s", file, text)
		}
	}
}

// thirdVote says what gamma is when a task begins.
type thirdVote string

const (
	tieBreaker thirdVote = "tie-breaker"
	aWitness   thirdVote = "witness"
	noVote     thirdVote = "pair"
)

var eitherVote = []thirdVote{tieBreaker, aWitness}

// task is what a section of the manual needs around its commands.
type task struct {
	before func(r *reader) // It brings about the situation that the section begins with.
	after  func(r *reader) // It checks what is special about the result.

	copies int         // So many disks have to be good and equal afterwards. With 0 there is no resource left.
	delta  bool        // A fourth machine is there.
	votes  []thirdVote // The task is done once with each of these. Without any, gamma is a tie-breaker.
}

// Each section of these pages that has commands has a row in tasks, and gets a resource of its own from init.
func TestManual_Tasks(t *testing.T) {
	sections := slices.Concat(sectionsOf(t, "routine.md"), sectionsOf(t, "trouble.md"), sectionsOf(t, "internals/commands.md"))
	if len(sections) != len(tasks) {
		t.Errorf("the manual has %d tasks, and the test has %d", len(sections), len(tasks))
	}
	for _, s := range sections {
		task, isKnown := tasks[s.heading]
		if !isKnown {
			t.Errorf("add a row for the section %q to tasks", s.heading)
			continue
		}
		if task.votes == nil {
			task.votes = []thirdVote{tieBreaker}
		}
		for _, vote := range task.votes {
			t.Run(s.heading+"/"+string(vote), func(t *testing.T) {
				r := task.setUp(t, vote)
				r.follow(s)
				if task.copies > 0 {
					r.expectWhole(task.copies)
				}
				if task.after != nil {
					task.after(r)
				}
			})
		}
	}
}

// setUp makes the resource of the first steps, with a file on its volume.
func (task task) setUp(t *testing.T, vote thirdVote) *reader {
	names, init := []string{"alpha", "beta", "gamma"}, "urbdadm init demo alpha:/dev/sdb beta:/dev/sdb"
	if task.delta {
		names = append(names, "delta")
	}
	r := newReader(t, names...)
	switch vote {
	case tieBreaker:
		init += " gamma:none"
	case aWitness:
		r.on("gamma", "urbd witness")
		r.on("alpha", "echo TOKEN >token")
		init += " --witness gamma --token-file token"
	}
	r.on("alpha", init+" && urbdadm wait-sync demo && mkdir files && echo hello >files/hello")
	r.on("alpha", "mkfs.ext4 -q -E lazy_itable_init=0 -d files /dev/drbd1")
	if vote != noVote {
		r.awaitPromise()
	}
	if task.before != nil {
		task.before(r)
	}
	return r
}

var tasks = map[string]task{
	"Reboot a node": {copies: 2, votes: eitherVote},
	"Upgrade urbd":  {copies: 2},
	"Compare the disks": {copies: 2, after: func(r *reader) {
		expectText(r.t, r.on("beta", "urbdadm health demo || true"), "All copies were equal")
	}},
	"A snapshot of the lower disk": {copies: 2, after: func(r *reader) {
		expectText(r.t, r.on("alpha", "tar -xzOf /var/backups/demo.tar.gz ./hello"), "hello")
	}},
	"Change an option": {copies: 2, after: func(r *reader) { expectText(r.t, r.on("beta", "urbdsetup show demo"), "204800k") }},
	"Replace a disk": {copies: 2, votes: eitherVote, after: func(r *reader) {
		expectText(r.t, r.on("beta", "urbdsetup show demo"), "/dev/sdc")
		slots := "max-peers 4;"
		if r.witness != nil {
			slots = "max-peers 3;" // A witness can never get a disk.
		}
		expectText(r.t, r.on("beta", "urbdadm down demo; urbdadm apply-al demo; urbdadm dump-md demo"), slots)
	}},
	"Grow a volume": {copies: 2,
		before: func(r *reader) { r.node("alpha").Disk(0).Grow(48, 0xaa); r.node("beta").Disk(0).Grow(48, 0xbb) },
		after: func(r *reader) {
			expectText(r.t, r.on("alpha", "dumpe2fs -h /dev/drbd1 | tr -s ' '"), "Block count: 49052\n", "Block size: 1024\n")
		}},
	"Add a volume": {copies: 2, after: func(r *reader) { expectText(r.t, r.on("beta", "urbdadm dstate demo/1"), "UpToDate/UpToDate") }},
	"Add bitmap slots": {copies: 2,
		before: func(r *reader) { r.node("beta").Disk(0).Grow(33, 0xaa) },
		after: func(r *reader) {
			expectText(r.t, r.on("beta", "urbdadm down demo; urbdadm apply-al demo; urbdadm dump-md demo"), "max-peers 7;")
		}},
	"Add a node":                  {copies: 3, delta: true, after: hasTimers},
	"Give a pair a tie-breaker":   {copies: 2, votes: []thirdVote{noVote}},
	"Give a pair a witness":       {copies: 2, votes: []thirdVote{noVote}},
	"Give the tie-breaker a disk": {copies: 3},
	"Replace a node":              {copies: 2, delta: true, before: func(r *reader) { r.lose(r.node("beta")) }},
	"Remove a node":               {copies: 2, delta: true, before: func(r *reader) { r.followTask("routine.md", "Add a node") }},
	"Replace a server that has a witness": {copies: 2, delta: true, votes: []thirdVote{aWitness},
		before: func(r *reader) { r.lose(r.node("beta")) }},
	"Remove a resource": {
		before: func(r *reader) { r.on("alpha", "mount /dev/drbd1 /mnt") },
		after: func(r *reader) {
			expectText(r.t, r.on("beta", "mount /dev/sdb /mnt; cat /mnt/hello; umount /mnt"), "hello")
			r.on("alpha", "urbdadm init demo alpha:/dev/sdc beta:/dev/sdc gamma:none") // Nothing is left that is in the way.
		}},

	"The Primary has died": {copies: 2, votes: eitherVote,
		before: func(r *reader) { r.cutPower(r.node("alpha")); r.await(r.node("beta"), "the loss of alpha", lostAlpha) },
		after:  func(r *reader) { expectText(r.t, r.on("beta", "urbdadm role demo"), "Primary") }},
	"The old Primary is back": {copies: 2, before: func(r *reader) {
		r.on("alpha", "mount /dev/drbd1 /mnt; sync /mnt")
		r.node("alpha").Cut()
		r.await(r.node("beta"), "the loss of alpha", lostAlpha)
		r.await(r.node("beta"), "the promotion", "urbdadm primary demo")
		r.node("alpha").Reconnect()
	}},
	"All nodes were off": {copies: 2, before: func(r *reader) {
		r.Each(r.cutPower)
		r.Each(r.boot)
	}},
	"The witness is away": {copies: 2, votes: []thirdVote{aWitness}, before: func(r *reader) {
		r.witness.Kill()
		for _, n := range r.members() {
			awaitOutput(r.t, n, "urbdadm health demo", "could not survive the loss of a node now")
		}
	}},
	"A disk has failed": {copies: 2, before: func(r *reader) {
		r.on("beta", "urbdadm detach --force demo")
		r.on("alpha", "mount /dev/drbd1 /mnt; echo more >/mnt/more; umount /mnt")
	}},
	"A verify has found differences": {copies: 2,
		before: func(r *reader) { damageBeta(r); r.on("beta", "urbdadm scrub demo || test $? = 1") },
		after: func(r *reader) {
			expectEqual(r.t, "the disk of beta", stored(r.t, r.node("beta").Disk(0), 31*mib), stored(r.t, r.node("alpha").Disk(0), 31*mib))
		}},
}

// hasTimers checks that init and apply have switched the monthly scrub on.
func hasTimers(r *reader) { r.Each(func(n *native.Node) { n.Run("test", "-e", timerLink) }) }

const lostAlpha = "urbdadm cstate demo:alpha | grep -q Connecting"

// damageBeta changes a block of beta's disk that lies beyond what expectWhole compares.
func damageBeta(r *reader) {
	r.on("beta", "dd if=/dev/urandom of=/dev/sdb bs=4k seek=7800 count=1 oflag=direct")
}

func (r *reader) on(node, command string) string {
	r.t.Helper()
	return r.enter(r.node(node), command)
}

func (r *reader) followTask(page, heading string) {
	all := sectionsOf(r.t, page)
	r.follow(all[slices.IndexFunc(all, func(s section) bool { return s.heading == heading })])
}

func (r *reader) awaitPromise() {
	for _, n := range r.members() {
		r.await(n, "the promise", `urbdsetup status demo --json | grep -q '"promise": "urbd"'`)
	}
}

// expectWhole boots a node that is still off. It then demands that all nodes are connected and run what their equal
// files say, that the promise holds, and that so many disks are equal and have the file of the first steps.
func (r *reader) expectWhole(copies int) {
	r.t.Helper()
	members := r.members()
	for _, n := range members {
		if r.devices[n] != nil {
			r.enter(n, "umount /mnt")
		}
	}
	for _, n := range members {
		if !isServed(n) {
			r.boot(n)
		}
	}
	peers := len(hostSection.FindAll(contentOf(r.t, members[0], resourceFile), -1)) - 1
	var disks []string
	for _, n := range members {
		r.await(n, "all connections", fmt.Sprintf("test $(urbdadm cstate demo | grep -c '^Connected') = %d", peers))
		r.await(n, "good disks", "! urbdsetup status demo | grep -E 'replication:|Inconsistent|Outdated|Consistent|Negotiating|client:no'")
		expectEqual(r.t, "the file of "+n.Name, contentOf(r.t, n, resourceFile), contentOf(r.t, members[0], resourceFile))
		if steps := r.enter(n, "urbdadm --dry-run adjust demo"); steps != "" {
			r.t.Errorf("%s does not run what its file says:\n%s", n.Name, steps)
		}
	}
	r.awaitPromise()
	for _, n := range members {
		if disk := strings.TrimSpace(r.enter(n, "urbdadm sh-ll-dev demo/0")); disk != "none" {
			r.enter(n, "dd if="+disk+" of=copy bs=1M count=30 iflag=direct; truncate -s 48M copy")
			expectText(r.t, r.enter(n, "debugfs -c -R 'cat hello' copy"), "hello")
			disks = append(disks, r.enter(n, "cksum <copy; rm copy"))
		}
	}
	if len(disks) != copies || len(slices.Compact(slices.Clone(disks))) != 1 {
		r.t.Errorf("the disks have the checksums %q, want %d equal ones", disks, copies)
	}
}

// isServed reports whether a daemon answers on a node, which after an upgrade is not the one that the test has started.
func isServed(n *native.Node) bool {
	_, err := n.Try("urbd", "probe", "live")
	return err == nil
}
