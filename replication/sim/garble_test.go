package sim

import (
	"cmp"
	"encoding/binary"
	"strings"
	"testing"

	"github.com/urbd/urbd/transport/wire"
)

// garbler changes single packets of a run. It prefers the kinds of packet that it has seen least.
type garbler struct {
	dice Rand
	skip int // How many packets pass unchanged first, so that all parts of a run get their turn.
	seen map[wire.Code]int
}

// The header of DRBD 9's packets has the volume at byte 4 and the code at byte 6.
const volumeAt, codeAt, headerLen = 4, 6, 16

func (g *garbler) garble(packet []byte) {
	g.skip--
	if g.skip > 0 {
		return
	}
	code := wire.Code(binary.BigEndian.Uint16(packet[codeAt:]))
	g.seen[code]++
	if g.dice.Intn(10+g.seen[code]/4) != 0 {
		return
	}
	body := packet[headerLen:]
	if len(body) < 4 || g.dice.Chance(0.1) {
		binary.BigEndian.PutUint16(packet[volumeAt:], []uint16{0, 1, 7, wire.VolumeNone}[g.dice.Intn(4)])
		return
	}
	if g.dice.Chance(0.5) {
		body[g.dice.Intn(len(body))] ^= 1 << g.dice.Intn(8)
		return
	}
	edges := []uint32{0, 1, 31, 32, 64, 255, 1 << 31, 1<<32 - 1}
	binary.BigEndian.PutUint32(body[g.dice.Intn(len(body)/4)*4:], edges[g.dice.Intn(len(edges))])
}

// A peer's fault must not make the core panic. Here the nodes of a cluster's run get packets in which a field is
// wrong. The run may then fail in any other way, since a peer that lies can spoil data. -cluster.seed
// and -cluster.seeds choose other runs.
func TestGarbledPackets(t *testing.T) {
	first := max(*clusterSeed, 1)
	for seed := first; seed < first+cmp.Or(*clusterSeeds, 20); seed++ {
		s := newClusterRun(Options{Seed: seed})
		s.thinOut(seed, &s.Conf)
		g := &garbler{dice: Rand{seed}, seen: map[wire.Code]int{}}
		g.skip = g.dice.Intn(10000)
		s.garble, s.quiet = g.garble, true
		fail := s.attempt(s.run)
		if fail != nil && panicsInTheCore(fail.What) {
			t.Errorf("seed %d: %s", seed, fail.What)
		}
	}
}

// panicsInTheCore reports whether a failure is a panic whose innermost function of ours is not the simulator's.
func panicsInTheCore(failure string) bool {
	_, stack, panicked := strings.Cut(failure, "\npanic(")
	_, innermost, _ := strings.Cut(stack, "\ngithub.com/urbd/urbd/")
	return panicked && !strings.HasPrefix(innermost, "replication/sim.")
}
