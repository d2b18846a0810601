package auth

import (
	"crypto/hmac"
	"encoding/binary"
	"errors"
	"fmt"
)

const (
	// ChallengeSize is the size of the challenge that we send (CHALLENGE_LEN).
	ChallengeSize = 64
	// maxChallenge84 is the largest that a level below 110 accepts.
	maxChallenge84 = 2 * ChallengeSize
	// SecretMax is the largest shared secret, in bytes (SHARED_SECRET_MAX).
	SecretMax = 64
	// level110 is the first protocol version whose responses name the node.
	level110 = 110
)

// Every error of a State wraps one of these, which says what becomes of the connection.
var (
	ErrStandAlone = errors.New("not to be tried again") // disconnect, go to StandAlone
	ErrRetry      = errors.New("to be tried again")     // drop the connection, connect again
)

// Params are what a connection's authentication depends on.
type Params struct {
	Alg     string // cram-hmac-alg
	Secret  string // shared-secret
	Version uint32 // agreed protocol version
	Self    uint32 // our node-id; from level 110 on
	Peer    uint32 // the peer's
}

// State is one authentication. It is good for one connection attempt.
type State struct {
	p         Params
	challenge [ChallengeSize]byte
	size      int  // of a response, in bytes
	answered  bool // the peer's challenge came
	done      bool // the peer's response was right
}

// New starts an authentication; challenge has to be random. It fails if the
// parameters cannot be used.
func New(p Params, challenge [ChallengeSize]byte) (*State, error) {
	if err := Check(p.Alg); err != nil {
		return nil, err
	}
	if len(p.Secret) > SecretMax {
		return nil, fmt.Errorf("shared-secret of %d bytes: at most %d are possible", len(p.Secret), SecretMax)
	}
	return &State{p: p, challenge: challenge, size: algorithms[p.Alg]().Size()}, nil
}

// Challenge returns the payload of our P_AUTH_CHALLENGE. It belongs to s.
func (s *State) Challenge() []byte { return s.challenge[:] }

// OnChallenge takes the payload of the peer's P_AUTH_CHALLENGE and returns that
// of our P_AUTH_RESPONSE.
func (s *State) OnChallenge(peer []byte) (response []byte, err error) {
	switch {
	case s.answered:
		return nil, fmt.Errorf("second AuthChallenge packet: %w", ErrStandAlone)
	case len(peer) < ChallengeSize:
		return nil, fmt.Errorf("AuthChallenge payload too small, %d bytes: %w", len(peer), ErrStandAlone)
	case len(peer) > s.maxChallenge():
		return nil, fmt.Errorf("AuthChallenge payload too big, %d bytes: %w", len(peer), ErrStandAlone)
	case hmac.Equal(peer[:ChallengeSize], s.challenge[:]):
		// A peer that mirrors our challenge wants us to compute its answer.
		return nil, fmt.Errorf("peer presented the same challenge: %w", ErrStandAlone)
	}
	s.answered = true
	return s.p.response(peer, s.p.Self), nil
}

func (s *State) maxChallenge() int {
	if s.p.Version < level110 {
		return maxChallenge84
	}
	return ChallengeSize
}

// OnResponse takes the payload of the peer's P_AUTH_RESPONSE. Without an error
// the peer knows the shared secret.
func (s *State) OnResponse(response []byte) error {
	want := s.p.response(s.challenge[:], s.p.Peer)
	switch {
	case !s.answered:
		return fmt.Errorf("expected AuthChallenge packet, received AuthResponse: %w", ErrStandAlone)
	case len(response) != len(want):
		return fmt.Errorf("expected AuthResponse packet of size %d, received %d: %w", len(want), len(response), ErrRetry)
	case !hmac.Equal(response, want):
		return fmt.Errorf("its answer does not fit the shared-secret that we have (cram-hmac-alg %s): %w", s.p.Alg, ErrStandAlone)
	}
	s.done = true
	return nil
}

// ResponseSize returns the size of a P_AUTH_RESPONSE in bytes, both ways.
func (s *State) ResponseSize() int { return s.size }

// response answers a challenge in the name of a node. From level 110 on, the node's id follows the challenge as 32
// bits, big endian, so that no other node's answer fits.
func (p *Params) response(challenge []byte, node uint32) []byte {
	if p.Version < level110 {
		return hmacSum(p.Alg, p.Secret, challenge)
	}
	return hmacSum(p.Alg, p.Secret, challenge, binary.BigEndian.AppendUint32(nil, node))
}
