package e2e

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// farLine gives a round trip of 100 ms.
var farLine = lab.Netem{Delay: 50 * time.Millisecond, Loss: 2}

const (
	stormBlocks  = 64
	stormTimeout = 3 * time.Minute
)

// witnessStorm is two servers behind address translation and a far witness. It plays the promoter, and writes numbered blocks.
type witnessStorm struct {
	t                  *testing.T
	primary, secondary *native.Node
	far                *lab.Node

	witness         *lab.Proc
	folders, starts int
	routers         int

	tenure   atomic.Uint64 // It counts the promotions that have succeeded.
	numbers  atomic.Uint64 // The number of the last write that was issued.
	mu       sync.Mutex
	answered [stormBlocks]uint64 // The highest number that each block was given by an answered write.
	writes   map[uint64]int      // How many writes were answered in each tenure.
	clients  map[*native.Node][]*native.Client
	writers  sync.WaitGroup
}

var witnessTroubles = []struct {
	name  string
	cause func(*witnessStorm)
}{
	{"the Primary is cut off", func(s *witnessStorm) {
		old, tenure := s.primary, s.tenure.Load()
		old.Cut()
		s.failOver()
		s.startWriter(old, tenure)
		s.awaitWrites()
		old.Reconnect()
		s.eventually("the demotion", func() error { return s.try(old, "secondary", "--force") })
		s.hangUp(old)
	}},
	{"the witness dies", func(s *witnessStorm) { s.witness.Kill(); s.awaitWrites(); s.startWitness() }},
	{"the Primary dies", func(s *witnessStorm) { old := s.primary; s.cutPower(old); s.failOver(); s.boot(old) }},
	{"the Secondary dies", func(s *witnessStorm) { s.cutPower(s.secondary); s.awaitWrites(); s.boot(s.secondary) }},
	{"the Secondary is cut off", func(s *witnessStorm) {
		s.secondary.Cut()
		s.awaitWrites()
		s.refuseSecondary()
		s.secondary.Reconnect()
	}},
	{"the witness is cut off", func(s *witnessStorm) { s.far.Cut(); s.awaitLossOfWitness(); s.far.Degrade(farLine) }},
	{"the routers get other addresses", func(s *witnessStorm) { s.translate(); s.awaitWrites() }},
	{"the witness loses its folder", func(s *witnessStorm) {
		s.witness.Kill()
		s.folders++
		options := s.startWitness()
		s.eventually("the replacement", func() error { return s.try(s.primary, "apply", options...) })
	}},
	{"the Secondary misses writes, and is alone with the witness", func(s *witnessStorm) {
		s.cutPower(s.secondary)
		s.awaitWrites()
		s.cutPower(s.primary)
		s.boot(s.secondary)
		s.refuseSecondary()
		s.boot(s.primary)
		s.promote(s.primary)
	}},
}

// TestWitnessStorm checks that no answered write is lost, and that there is never a second writer. URBD_STORM has the seconds
// of a long run. Every step waits for its outcome, so a connection that a busy machine loses only makes the test longer.
//
// The two servers are behind address translation, and the witness is 100 ms away with 2 % loss. A server's death ends its
// daemon, and loses no cache. replication/sim/untrusted_test.go has a witness that lies.
func TestWitnessStorm(t *testing.T) {
	end := time.Now()
	if text := os.Getenv("URBD_STORM"); text != "" {
		seconds, err := strconv.Atoi(text)
		if err != nil {
			t.Fatalf("URBD_STORM=%s: %v", text, err)
		}
		end = end.Add(time.Duration(seconds) * time.Second)
	}
	t.Logf("again: make long JOB=witness-storm SEED=%d", lab.Seed())
	s, r, counts := newWitnessStorm(t), rand.New(rand.NewPCG(lab.Seed(), 0)), map[string]int{}
	for round := 0; round < 2 || time.Now().Before(end); round++ {
		trouble := witnessTroubles[round%len(witnessTroubles)]
		if round >= len(witnessTroubles) {
			trouble = witnessTroubles[r.IntN(len(witnessTroubles))]
		}
		s.awaitWhole()
		t.Logf("%s %s", time.Now().Format("15:04:05.000"), trouble.name)
		counts[trouble.name]++
		trouble.cause(s)
	}
	s.awaitWhole()
	s.hangUp(s.primary)
	s.writers.Wait()
	s.checkBlocks(s.primary)
	s.eventually("equal disks", func() error {
		if string(stored(t, s.primary.Disk(0), stormBlocks*4096)) != string(stored(t, s.secondary.Disk(0), stormBlocks*4096)) {
			return errors.New("they differ")
		}
		return nil
	})
	t.Logf("%v; %d writes", counts, s.numbers.Load())
}

func newWitnessStorm(t *testing.T) *witnessStorm {
	c := freshMachinesWith(t, native.Options{Nodes: []string{"alpha", "beta", "far"}, Faults: true})
	s := &witnessStorm{t: t, primary: c.Nodes[0], secondary: c.Nodes[1], far: c.Nodes[2].Node,
		writes: map[uint64]int{}, clients: map[*native.Node][]*native.Client{}}
	t.Cleanup(func() {
		s.hangUp(s.primary)
		s.hangUp(s.secondary)
		s.writers.Wait()
	})
	s.translate()
	s.far.Degrade(farLine)
	words := append([]string{"alpha:/dev/sdb", "beta:/dev/sdb"}, s.startWitness()...)
	s.eventually("init", func() error { return s.try(s.primary, "init", words...) })
	s.promote(s.primary)
	return s
}

func (s *witnessStorm) eventually(what string, try func() error) {
	s.t.Helper()
	lab.Eventually(s.t, stormTimeout, what, try)
}

func (s *witnessStorm) try(n *native.Node, verb string, words ...string) error {
	out, err := n.Exec(stormTimeout, "", append([]string{"urbdadm", verb, "demo"}, words...)...)
	if err == nil && out.Status != 0 {
		err = fmt.Errorf("%s: %s: %+v", n.Name, verb, out)
	}
	return err
}

func (s *witnessStorm) translate() {
	for _, n := range []*native.Node{s.primary, s.secondary} {
		s.routers++
		n.Masquerade(fmt.Sprint("10.77.0.", 10+s.routers), s.far)
	}
}

// startWitness returns the options that name the witness.
func (s *witnessStorm) startWitness() []string {
	var token string
	s.starts++
	s.witness, token = startWitnessIn(s.far, fmt.Sprint("witness", s.starts), fmt.Sprint("/run/witness", s.folders))
	return []string{"--witness", "far", "--token", token, "--yes"}
}

// cutPower ends a server without a word to its peers.
func (s *witnessStorm) cutPower(n *native.Node) {
	n.Cut()
	n.Kill()
	s.hangUp(n)
	n.Shell("rm -rf /run/urbd/*")
}

func (s *witnessStorm) boot(n *native.Node) {
	n.Reconnect()
	n.Boot()
	n.Run("urbdadm", "up", "demo")
}

func (s *witnessStorm) failOver() {
	s.primary, s.secondary = s.secondary, s.primary
	s.promote(s.primary)
}

func (s *witnessStorm) promote(n *native.Node) {
	s.eventually("the promotion of "+n.Name, func() error { return s.try(n, "primary") })
	tenure := s.tenure.Add(1)
	s.checkBlocks(n)
	s.startWriter(n, tenure)
	s.awaitWrites()
}

// refuseSecondary is for a Secondary that lacks answered writes.
func (s *witnessStorm) refuseSecondary() {
	if s.try(s.secondary, "primary") == nil {
		s.t.Fatalf("%s has been promoted, and lacks writes", s.secondary.Name)
	}
}

func (s *witnessStorm) awaitLossOfWitness() {
	for _, n := range []*native.Node{s.primary, s.secondary} {
		s.eventually(n.Name+" loses the witness", func() error {
			_, err := n.Try("sh", "-c", "! urbdadm cstate demo:witness | grep -q ^Connected")
			return err
		})
	}
	s.awaitWrites()
}

// awaitWhole waits until either server could go on without the other one.
func (s *witnessStorm) awaitWhole() {
	for _, n := range []*native.Node{s.secondary, s.primary} {
		s.eventually("the others could do without "+n.Name, func() error {
			_, err := n.Try("sh", "-c", "urbdadm health demo | tr -s ' \n' ' ' | grep -q 'Good copies in reach: 2 of 2.*keeps it if any one peer is lost'")
			return err
		})
	}
	s.awaitWrites()
}

// awaitWrites waits until the present Primary has answered some further writes.
func (s *witnessStorm) awaitWrites() {
	count := func() int {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.writes[s.tenure.Load()]
	}
	before := count()
	s.eventually("writes on "+s.primary.Name, func() error {
		if count() < before+5 {
			return errors.New("too few were answered")
		}
		return nil
	})
}

// startWriter writes to a node that was promoted for some tenure, until a write fails.
func (s *witnessStorm) startWriter(n *native.Node, tenure uint64) {
	client, err := native.Dial(n.Socket(1))
	if err != nil && tenure != s.tenure.Load() {
		return // The former Primary lets nobody in.
	} else if err != nil {
		s.t.Fatal(err)
	}
	s.clients[n] = append(s.clients[n], client)
	s.writers.Go(func() {
		for block := make([]byte, 4096); ; time.Sleep(10 * time.Millisecond) {
			issuedIn, number := s.tenure.Load(), s.numbers.Add(1)
			binary.BigEndian.PutUint64(block, number)
			if client.Do(native.Write, native.FUA, int64(number%stormBlocks)*4096, block) != nil {
				return
			}
			if issuedIn != tenure {
				s.t.Errorf("%s has answered write %d, which was issued after another promotion", n.Name, number)
			}
			s.mu.Lock()
			s.answered[number%stormBlocks] = max(s.answered[number%stormBlocks], number)
			s.writes[tenure]++
			s.mu.Unlock()
		}
	})
}

func (s *witnessStorm) hangUp(n *native.Node) {
	for _, client := range s.clients[n] {
		_ = client.Close() // Its writer ends with the error.
	}
	s.clients[n] = nil
}

// checkBlocks reads all blocks. Each has the last write that was answered, or a later one.
func (s *witnessStorm) checkBlocks(n *native.Node) {
	s.mu.Lock()
	answered := s.answered
	s.mu.Unlock()
	blocks := make([]byte, stormBlocks*4096)
	client, err := native.Dial(n.Socket(1))
	if err == nil {
		err = errors.Join(client.Do(native.Read, 0, 0, blocks), client.Close())
	}
	if err != nil {
		s.t.Fatal(err)
	}
	for i, want := range answered {
		if got := binary.BigEndian.Uint64(blocks[i*4096:]); got < want {
			s.t.Fatalf("block %d has write %d on %s, and write %d was answered", i, got, n.Name, want)
		}
	}
}
