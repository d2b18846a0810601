package record

import (
	"flag"
	"fmt"
	"hash/maphash"
	"slices"
	"testing"
	"unsafe"
)

// This file searches all states of a small world, breadth first. "make long JOB=explore" runs the large cases.

var large = flag.Bool("explore", false, "search the large cases too")

// moreTerms bounds the terms that may be claimed in a search. Two nodes could outbid each other for ever.
const moreTerms = 2

// terms returns the count of the highest term that has been claimed.
func (w *world) terms() (most Term) {
	for i := range w.nodes {
		most = max(most, w.nodes[i].rules.highest>>countFrom)
	}
	return most
}

// firstWorld plays the beginning of a case.
func (s *search) firstWorld(without rule) *world {
	w := newWorld(s.disks, s.primary, without)
	if s.withAdmin {
		w.admitAdmin()
	}
	for _, line := range s.begin {
		w.prepare(line)
	}
	w.left = s.bounds
	return w
}

// explore returns how many states there are, and the shortest story that breaks a promise, if there is one.
func (s *search) explore(without rule) (states int, found *finding) {
	first := s.firstWorld(without)
	type origin struct {
		from int32
		by   step
	}
	var (
		seed     = maphash.MakeSeed()
		seen     = map[uint64]struct{}{}
		origins  = []origin{{}}
		frontier = []*world{first}
		at       int32
		last     step
		scratch  = new(world)
	)
	defer func() {
		if r := recover(); r != nil {
			steps := []string{last.String()}
			for ; at != 0; at = origins[at].from {
				steps = append(steps, origins[at].by.String())
			}
			slices.Reverse(steps)
			states, found = len(origins), &finding{s, without, r.(violation), steps}
		}
	}()
	for ; len(frontier) > 0; at++ {
		w := frontier[0]
		frontier[0], frontier = nil, frontier[1:]
		w.successors(func(by step, do func(*world)) {
			*scratch, last = *w, by
			do(scratch)
			if scratch.terms() > first.terms()+moreTerms {
				return
			}
			// Padding may make two equal worlds differ, which only costs time.
			sum := maphash.Bytes(seed, unsafe.Slice((*byte)(unsafe.Pointer(scratch)), unsafe.Sizeof(*scratch)))
			if _, known := seen[sum]; !known {
				scratch.checkReads()
				seen[sum] = struct{}{}
				origins, frontier = append(origins, origin{at, by}), append(frontier, scratch)
				scratch = new(world)
			}
		})
	}
	return len(origins), nil
}

//urbd:long
func TestExplore(t *testing.T) {
	for _, s := range slices.Concat(searches, adminSearches, snapshotSearches) {
		if !s.large || *large {
			s.expectNoFinding(t)
		}
	}
}

func (s *search) expectNoFinding(t *testing.T) {
	states, found := s.explore(0)
	fmt.Printf("%s: %d states within terms:%d %v\n", s.name, states, moreTerms, s.bounds)
	if found != nil {
		t.Errorf("A promise is broken. Put these lines into a file, and play it with 'make long JOB=story FILE=...':\n%v", found)
	}
}

// Without any one safety rule, a promise is broken.
//
//urbd:long
func TestEachRuleIsNeeded(t *testing.T) {
	last := ruleReplacedPrimary
	for _, s := range searches {
		last = slices.Max(append([]rule{last}, s.needs...))
	}
	for r := ruleMajorityCommit; r <= last; r++ {
		at := slices.IndexFunc(searches, func(s search) bool { return slices.Contains(s.needs, r) })
		if at < 0 && r <= ruleReplacedPrimary {
			t.Errorf("no case needs rule %v", r)
		}
		if at < 0 {
			continue
		}
		if _, found := searches[at].explore(r); found == nil {
			t.Errorf("%s: nothing goes wrong without rule %v", searches[at].name, r)
		} else {
			found.compareWithFile(t, fmt.Sprintf("rule-%02d", r))
		}
	}
}
