package record

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// This file makes seeded random walks through the explorer's world. They check the same promises as the search, and
// progress too.

var walks = flag.Uint64("walks", 1500, "how many random walks TestRandomWalks makes")

// walkLength is how many steps a walk tries.
const walkLength = 300

// walk makes random steps, with far more faults than a search could cover. It returns the steps, and the promise that
// they break, if any.
func (w *world) walk(dice *rand.Rand) (steps []string, broken violation) {
	defer catch(&broken)
	weights := map[step]float64{} // Each walk has its own slow links and frequent faults.
	for range walkLength {
		var (
			sum    float64
			chosen step
			act    func(*world)
		)
		w.successors(func(s step, do func(*world)) {
			if weights[s] == 0 {
				weights[s] = drawWeight(s, dice)
			}
			sum += weights[s]
			if dice.Float64()*sum < weights[s] {
				chosen, act = s, do
			}
		})
		before := *w
		steps = append(steps, chosen.String())
		act(w)
		if *w == before {
			steps = steps[:len(steps)-1]
			continue
		}
		w.checkReads()
		if len(steps)%3 == 0 { // This check takes most of the time.
			w.checkProgress()
		}
	}
	return steps, ""
}

// drawWeight says how likely a step is. Faults and commands are rare, so that the nodes get somewhere between them.
func drawWeight(s step, dice *rand.Rand) float64 {
	weight := []float64{0.1, 1, 1, 3}[dice.IntN(4)]
	for _, rare := range []string{"loses", "is to be", "is replaced", "is demoted", "fails", "looks after", "to drop", "goes by"} {
		if strings.Contains(s.what, rare) {
			return weight / 20
		}
	}
	return weight
}

// replay makes the given steps after the beginning of a case, and returns what they break. It returns "" if one of
// them cannot happen.
func (s *search) replay(steps []string) (broken violation) {
	defer catch(&broken)
	w := s.firstWorld(0)
	for _, line := range steps {
		act := w.stepNamed(line)
		if act == nil {
			return ""
		}
		act(w)
	}
	w.checkReads()
	w.checkProgress()
	return ""
}

// shorten leaves out the steps of a walk that its violation does not need.
func (s *search) shorten(steps []string, broken violation) []string {
	for before := 0; before != len(steps); {
		before = len(steps)
		for i := range slices.Backward(steps) {
			if fewer := slices.Concat(steps[:i], steps[i+1:]); s.replay(fewer) == broken {
				steps = fewer
			}
		}
	}
	return steps
}

// catch ends the panic of a violation, and stores that violation. It must be deferred.
func catch(broken *violation) {
	if r := recover(); r != nil {
		*broken = r.(violation)
	}
}

// walkBounds returns how often each thing may happen in a walk. Only a minority of the voters may lose their votes, so
// a vote is lost only if no other is lost, and no voter is dropped.
func (s *search) walkBounds(dice *rand.Rand) budget {
	b := budget{promotions: 3, writes: 3, reads: 4, losses: 4, joins: 12, crashes: 2, resumes: 3, leaves: 1, maintains: 2,
		withdrawals: 3, seconds: 3, demotions: 2}
	costsVoter := func(line string) bool {
		return strings.Contains(line, "loses its vote") || strings.Contains(line, "to drop")
	}
	if dice.IntN(3) == 0 && !slices.ContainsFunc(s.begin, costsVoter) {
		b.lostVotes, b.leaves = 1, 0
	}
	return b
}

//urbd:long
func TestRandomWalks(t *testing.T) {
	for seed := range *walks {
		s, dice := &searches[seed%uint64(len(searches))], rand.New(rand.NewPCG(seed, 0))
		w := s.firstWorld(0)
		w.left = s.walkBounds(dice)
		if steps, broken := w.walk(dice); broken != "" {
			t.Errorf("Walk %d breaks a promise:\n%v", seed, &finding{s, 0, broken, s.shorten(steps, broken)})
		}
	}
	fmt.Printf("%d random walks of up to %d steps\n", *walks, walkLength)
}
