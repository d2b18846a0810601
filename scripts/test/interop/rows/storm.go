package rows

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"

	"github.com/urbd/urbd/scripts/test/interop/pair"
)

// stormDepth is how many writes of a storm a node has under way.
const stormDepth = 4

// stormBlock is the unit of a storm's writes in bytes; they have 1 to 8 of it.
const stormBlock = 4096

// storm OFFSET LENGTH COUNT issues overlapping writes in one range. Any of them may win, so only the step same-data
// compares the result.
func (r *run) storm(n *pair.Node, args []string) (string, error) {
	s, err := parseSpan(args)
	if err != nil || len(args) < 3 || s.Length < 8*stormBlock {
		return "", errors.Join(err, fmt.Errorf("want OFFSET LENGTH COUNT"))
	}
	count, err := strconv.Atoi(args[2])
	if err != nil {
		return "", err
	}
	j := r.start("storm on "+n.Label, func() error {
		var all sync.WaitGroup
		errs := make([]error, stormDepth)
		for i := range errs {
			rnd := rand.New(rand.NewPCG(r.seed, uint64(r.step<<8+n.ID<<4+i)))
			all.Go(func() { errs[i] = stormWriter(n, s, count/stormDepth, rnd) })
		}
		all.Wait()
		return errors.Join(errs...)
	})
	if said := r.finish(j); said != "ok" {
		return "", fmt.Errorf("storm on %s: %s", n.Label, said)
	}
	return "", nil
}

// stormWriter writes count times within s, a block after the other.
func stormWriter(n *pair.Node, s span, count int, rnd *rand.Rand) error {
	buf := pair.Aligned(8 * stormBlock)
	for range count {
		b := buf[:(1+rnd.IntN(8))*stormBlock]
		mark := byte(rnd.Uint32())
		for i := range b {
			b[i] = mark
		}
		at := s.From + uint64(rnd.IntN(int(s.Length-uint64(len(b)))/stormBlock+1))*stormBlock
		if err := n.Write(at, b); err != nil {
			return err
		}
	}
	return nil
}
