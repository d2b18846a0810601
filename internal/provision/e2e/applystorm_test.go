package e2e

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// applyStorm changes a cluster again and again.
type applyStorm struct {
	*workshop
	r      *rand.Rand
	diskMB int
	counts map[string]int
}

// TestApplyStorm has apply give a cluster under load random nodes and disks. It kills the command at any moment or
// breaks its ssh, and repeats it from any node, at times with other wanted nodes. URBD_STORM has the seconds of a long
// run.
//
// The test fails if a run is refused, if the load sees an error or waits for 8 seconds, if the Primary loses quorum, if
// the record ends, or if a disk lacks an answered write. No node, link or disk breaks while the command runs.
func TestApplyStorm(t *testing.T) {
	seed, rounds, end := uint64(1), 2, time.Now()
	if text := os.Getenv("URBD_STORM"); text != "" {
		seconds, err := strconv.Atoi(text)
		if err != nil {
			t.Fatalf("URBD_STORM=%s: %v", text, err)
		}
		seed, end = lab.Seed(), end.Add(time.Duration(seconds)*time.Second)
	}
	t.Logf("again: make long JOB=apply-storm SEED=%d", seed)
	s := &applyStorm{workshop: newWorkshop(t, threeNodes, "alpha", "beta", "gamma", "delta", "epsilon"),
		r: rand.New(rand.NewPCG(seed, 0)), diskMB: 32, counts: map[string]int{}}
	for nodes, round := threeNodes, 0; round < rounds || time.Now().Before(end); round++ {
		nodes = s.round(nodes)
	}
	t.Logf("%v; the longest wait of the load was %v", s.counts, time.Duration(s.longest.Load()).Round(time.Millisecond))
}

func (s *applyStorm) note(what, format string, args ...any) {
	s.counts[what]++
	s.t.Logf("%s %s: %s", time.Now().Format("15:04:05.000"), what, fmt.Sprintf(format, args...))
}

// round changes the cluster from some nodes, and returns those that it has then.
func (s *applyStorm) round(nodes string) string {
	s.load.Tireless = true
	s.startLoad(s.r.Uint64())
	var lost *native.Node
	switch n := s.oneOf(nodes); s.r.IntN(6) {
	case 0, 1:
		if n != s.primary {
			lost = n
			s.note("lost nodes", "%s", n.Name)
			s.lose(n)
		}
	case 2:
		s.growDisks()
	}
	wanted := s.wish(lost)
	for range 1 + s.r.IntN(3) {
		if s.r.IntN(2) == 0 {
			s.interrupt(s.oneOf(wanted), wanted)
		} else {
			s.breakSession(s.oneOf(wanted), wanted)
		}
		if s.r.IntN(4) == 0 {
			wanted = s.wish(lost)
			s.note("changed minds", "%s", wanted)
		}
	}
	on := s.oneOf(wanted)
	s.note("finished runs", "%s on %s", wanted, on.Name)
	s.t.Log(s.apply(on, withOverwrite(wanted)))
	if lost != nil {
		s.regain(lost)
		expectText(s.t, s.enter(lost, "urbdadm destroy demo --yes"), "is no longer a node")
	}
	s.endLoad()
	s.expectNodes(wanted)
	s.expectRoomIsUsed()
	if next := s.oneOf(wanted); next != s.primary {
		s.await(s.primary, "the demotion", "urbdadm secondary demo")
		s.primary = next
		s.primary.Run("urbdadm", "primary", "demo")
	}
	return wanted
}

func (s *applyStorm) oneOf(nodes string) *native.Node {
	words := strings.Fields(nodes)
	name, _, _ := strings.Cut(words[s.r.IntN(len(words))], ":")
	return s.node(name)
}

// wish draws three or more nodes with two or more disks. The Primary is among them, and a lost node is not.
func (s *applyStorm) wish(lost *native.Node) string {
	for {
		var words []string
		for _, n := range s.Nodes {
			if n == s.primary || n != lost && s.r.IntN(3) > 0 {
				words = append(words, n.Name+":"+[]string{"/dev/sdb", "/dev/sdb", "/dev/sdc", "none"}[s.r.IntN(4)])
			}
		}
		s.r.Shuffle(len(words), func(i, j int) { words[i], words[j] = words[j], words[i] })
		if nodes := strings.Join(words, " "); len(words) >= 3 && strings.Count(nodes, "/dev/") >= 2 {
			return nodes
		}
	}
}

// withOverwrite gives up what earlier rounds have left on the disks.
func withOverwrite(nodes string) string {
	for word := range strings.FieldsSeq(nodes) {
		if name, _, hasDisk := strings.Cut(word, ":/"); hasDisk {
			nodes += " --overwrite " + name
		}
	}
	return nodes
}

// interrupt ends a run some time after its plan. The run may succeed before that, and must not fail.
func (s *applyStorm) interrupt(on *native.Node, wanted string) {
	after := time.Duration(s.r.IntN(1+[]int{100, 600, 2500}[s.r.IntN(3)])) * time.Millisecond
	sig := []syscall.Signal{syscall.SIGKILL, syscall.SIGINT}[s.r.IntN(2)]
	run := on.Start(fmt.Sprint("apply-", time.Now().UnixNano()), command("apply demo --yes "+withOverwrite(wanted))...)
	lab.Eventually(s.t, time.Minute, "the plan", func() error {
		if log := run.Log(); run.Running() && !strings.Contains(log, "Plan for") {
			return fmt.Errorf("the output is %q", log)
		}
		return nil
	})
	time.Sleep(after) // the moment of the interruption
	if run.Running() {
		s.note("interruptions", "%s on %s, %v after %v", wanted, on.Name, sig, after)
		_ = syscall.Kill(run.Pid(), sig) // It may just have ended.
	}
	run.Wait(time.Minute)
	if log := run.Log(); strings.Contains(log, "Nothing was changed") || strings.Contains(log, "not complete yet") || strings.Contains(log, "panic") {
		s.t.Fatalf("apply %s on %s has failed:\n%s", wanted, on.Name, log)
	}
}

// breakingSSH is an ssh whose session ends in place of the request number $BREAK that would change something on its node.
const breakingSSH = `#!/bin/bash
exec /usr/bin/ssh "$@" < <(while IFS= read -r request; do
	[[ $request =~ \"Step\":\"(enrol|unvote|prepare|write|adjust|forget|resize|down|erase|remove)\" ]] && ((--BREAK == 0)) && exit
	printf '%s\n' "$request"
done)
`

// withBreak returns the words of an urbdadm whose sessions break.
func withBreak(t *testing.T, on *native.Node, number int, line string) []string {
	put(t, on, "/run/breaking/ssh", breakingSSH, 0o755)
	words := command(line)
	return slices.Concat([]string{"env", fmt.Sprint("BREAK=", number), strings.Replace(words[1], "=", "=/run/breaking:", 1)}, words[2:])
}

// breakSession stops a run exactly between two steps, which a signal seldom hits if the steps are short.
func (s *applyStorm) breakSession(on *native.Node, wanted string) {
	number := 1 + s.r.IntN(9)
	out, err := on.Exec(3*time.Minute, "", withBreak(s.t, on, number, "apply demo --yes "+withOverwrite(wanted))...)
	switch {
	case err == nil && out.Status == 0:
	case err == nil && strings.Contains(out.Stderr, "has ended there without an answer") && strings.Contains(out.Stderr, "repeat the same command"):
		s.note("broken sessions", "%s on %s, at request %d", wanted, on.Name, number)
	default:
		s.t.Fatalf("apply %s on %s has failed: %+v, %v", wanted, on.Name, out, err)
	}
}

func (s *applyStorm) growDisks() {
	if s.diskMB >= 64 {
		return
	}
	s.diskMB += 8
	s.note("growths", "%d MiB", s.diskMB)
	for i, n := range s.Nodes {
		for disk := range 2 {
			n.Disk(disk).Grow(s.diskMB, byte(i))
		}
	}
}

func (s *applyStorm) expectRoomIsUsed() {
	volume, err := native.Dial(s.primary.Socket(1))
	if err != nil {
		s.t.Fatal(err)
	}
	defer volume.Close()
	if volume.Size < int64(s.diskMB-1)*mib {
		s.t.Fatalf("the volume has %d bytes on disks of %d MiB", volume.Size, s.diskMB)
	}
}
