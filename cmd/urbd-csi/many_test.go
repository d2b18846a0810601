package main

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
)

var manyClaims = flag.Int("claims", 50, "how many claims BenchmarkManyClaims makes")

// cpuOf returns the seconds that a process has used, and those of its children that have ended.
func cpuOf(pid int) (own, children float64) {
	const ticks = 100
	_, rest, _ := strings.Cut(string(must(os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid)))), ") ")
	var user, system, childUser, childSystem float64
	must(fmt.Sscan(strings.Join(strings.Fields(rest)[11:], " "), &user, &system, &childUser, &childSystem))
	return (user + system) / ticks, (childUser + childSystem) / ticks
}

// timed prints the time of a step, and who has used the CPU. That depends less on the machine's other work.
func (s *site) timed(what string, step func()) {
	look := func() (used [5]float64) {
		used[0], used[1] = cpuOf(os.Getpid())
		for _, n := range s.nodes {
			agent, tools := cpuOf(n.agent.Pid())
			daemon, _ := cpuOf(n.Daemon().Pid())
			used[2], used[3], used[4] = used[2]+agent, used[3]+tools, used[4]+daemon
		}
		return used
	}
	began, before := time.Now(), look()
	step()
	fmt.Printf("%s: %.0f s; CPU seconds:", what, time.Since(began).Seconds())
	for i, used := range look() {
		fmt.Printf(" %s %.1f", []string{"controller", "its-tools", "agents", "their-tools", "daemons"}[i], used-before[i])
	}
	fmt.Println()
}

// BenchmarkManyClaims shows what grows with the number of volumes: a further claim, doing nothing, and the rebuild of a node.
func BenchmarkManyClaims(b *testing.B) {
	batch := min(*manyClaims, 50)
	s := newSite(b, time.Hour)
	for made := 0; made < *manyClaims; made += batch {
		s.timed(fmt.Sprintf("claims %d to %d", made+1, made+batch), func() {
			var all errgroup.Group
			all.SetLimit(8)
			for i := range batch {
				all.Go(func() error {
					c := s.newClaim(fmt.Sprint(made+i), "", 4*mib)
					_, err := s.CreateVolume(b.Context(), c.request)
					c.bind()
					return err
				})
			}
			check(b, all.Wait())
		})
	}
	s.timed("doing nothing", func() { time.Sleep(20 * time.Second) })

	rebuilt := min(*manyClaims, 10)
	gamma := s.nodes[2]
	gamma.reinstall()

	s.timed(fmt.Sprintf("the first %d volumes on a node that was installed anew", rebuilt), func() {
		s.await("the rebuild", func() error {
			if files, _ := os.ReadDir(gamma.Root("/etc/urbd.d")); len(files) < rebuilt {
				return fmt.Errorf("%d volumes are there", len(files))
			}
			return nil
		})
	})
}
