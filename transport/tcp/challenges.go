package tcp

import (
	"crypto/rand"
	"fmt"
	"slices"
	"sync"

	"github.com/urbd/urbd/transport/auth"
)

type challenge = [auth.ChallengeSize]byte

// challenges has the authentication challenges that a Connector has sent, and that are not answered yet.
//
// A peer that presents one of them is attempting a reflection attack: it wants another connection of ours to compute
// the answer that it owes. Below level 110 an answer names no node, so it would fit wherever the same secret is used.
type challenges struct {
	mu   sync.Mutex
	open []challenge
}

// begin makes a challenge. The caller calls end when nobody can answer it any more.
func (cs *challenges) begin() (c challenge, end func(), err error) {
	if _, err := rand.Read(c[:]); err != nil {
		return c, nil, fmt.Errorf("random bytes: %w", err)
	}
	cs.mu.Lock()
	defer cs.mu.Unlock()
	cs.open = append(cs.open, c)
	return c, func() {
		cs.mu.Lock()
		defer cs.mu.Unlock()
		i := slices.Index(cs.open, c)
		cs.open = slices.Delete(cs.open, i, i+1)
	}, nil
}

// ours reports whether the peer's challenge is, or begins with, one of ours.
func (cs *challenges) ours(presented []byte) bool {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	return len(presented) >= auth.ChallengeSize && slices.Contains(cs.open, challenge(presented[:auth.ChallengeSize]))
}
