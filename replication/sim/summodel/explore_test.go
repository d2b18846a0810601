package summodel

import (
	"fmt"
	"hash/maphash"
	"slices"
	"strings"
)

// This file has the search, which visits every state breadth first.

// choices lets a step be written as plain code although it has several outcomes. The search runs the step again and again,
// and counts through the answers of choose like an odometer.
type choices struct {
	made []choice
	next int
}

type choice struct{ answer, options int }

// choose returns a number below options.
func (c *choices) choose(options int) int {
	if options == 1 {
		return 0
	}
	if c.next == len(c.made) {
		c.made = append(c.made, choice{0, options})
	}
	c.next++
	return c.made[c.next-1].answer
}

func (c *choices) either() bool { return c.choose(2) == 1 }

// advance prepares the next combination of answers, and reports whether there is one.
func (c *choices) advance() bool {
	c.next = 0
	for len(c.made) > 0 {
		last := &c.made[len(c.made)-1]
		last.answer++
		if last.answer < last.options {
			return true
		}
		c.made = c.made[:len(c.made)-1]
	}
	return false
}

// narration collects what a step does. It is switched on only to print a history.
type narration struct {
	isNarrating bool
	phrases     []string
}

func (n *narration) say(format string, args ...any) {
	if n.isNarrating {
		n.phrases = append(n.phrases, fmt.Sprintf(format, args...))
	}
}

// outcomes takes each step from a world in each possible way, and yields with the result in r. The order is always the same.
func (r *run) outcomes(from *world, yield func() bool) {
	r.world = *from
	for _, step := range steps {
		for more := true; more; more = r.advance() {
			isPossible := step(r)
			if !isPossible {
				continue
			}
			r.settle()
			if !yield() {
				r.choices = choices{}
				return
			}
			r.world, r.phrases = *from, nil
		}
	}
}

// origin says how the search first came to a state: by which outcome of which earlier state.
type origin struct{ parent, outcome int32 }

type result struct {
	states    int
	violation violation // It is empty if all properties hold.
	history   string    // No history with fewer steps ends in a violation.
}

// explore visits every state of a configuration, or stops at the first violation.
func explore(c config) result {
	c.blocks = max(c.blocks, 1)
	r, seed := &run{config: &c}, maphash.MakeSeed()
	level, origins := []world{newWorld(&c)}, []origin{{}}
	seen := map[uint64]struct{}{maphash.Comparable(seed, level[0]): {}}
	var next []world
	var at origin
	for len(level) > 0 {
		for i := range level {
			at.outcome = 0
			r.outcomes(&level[i], func() bool {
				if r.violation != "" {
					return false
				}
				known := len(seen)
				seen[maphash.Comparable(seed, r.world)] = struct{}{}
				if len(seen) > known {
					next, origins = append(next, r.world), append(origins, at)
				}
				at.outcome++
				return true
			})
			if r.violation != "" {
				return result{len(seen), r.violation, narrate(&c, origins, at)}
			}
			at.parent++
		}
		level, next = next, level[:0]
	}
	return result{states: len(seen)}
}

// narrate plays the history again that ends with last, and returns a line for each step.
func narrate(c *config, origins []origin, last origin) string {
	path := []int32{last.outcome}
	for at := last.parent; at != 0; at = origins[at].parent {
		path = append(path, origins[at].outcome)
	}
	slices.Reverse(path)
	r := &run{world: newWorld(c), config: c, narration: narration{isNarrating: true}}
	var text strings.Builder
	for n, outcome := range path {
		from := r.world
		r.phrases = nil
		r.outcomes(&from, func() bool {
			outcome--
			return outcome >= 0
		})
		fmt.Fprintf(&text, "%3d. %s\n", n+1, strings.Join(r.phrases, "; "))
	}
	return text.String()
}
