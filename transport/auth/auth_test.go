package auth

import (
	"bytes"
	"encoding/hex"
	"errors"
	"strings"
	"testing"
)

func unhex(t *testing.T, s string) []byte {
	t.Helper()
	b, err := hex.DecodeString(s)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func mustNew(t *testing.T, p Params, challenge []byte) *State {
	t.Helper()
	s, err := New(p, [ChallengeSize]byte(challenge))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// challenge returns n bytes that count up from first.
func challenge(first byte, n int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = first + byte(i)
	}
	return b
}

// TestResponse: constructed packets, one for each rule.
func TestResponse(t *testing.T) {
	for _, tc := range []struct {
		p    Params
		want string
	}{
		{Params{"sha1", "wire-spec-secret", 101, 1, 0}, "53af8c521653ab410401745a8e5077b6999e0d1b"},
		{Params{"sha256", "wire-spec-secret", 124, 1, 0}, "07f86f236a6c6cecb3a7ce2a1ec88944943bfd873d22ef3331d94e93f9480b67"},
	} {
		s := mustNew(t, tc.p, challenge(0x80, 64))
		got, err := s.OnChallenge(challenge(0, 64))
		if err != nil || hex.EncodeToString(got) != tc.want || len(got) != s.ResponseSize() {
			t.Errorf("%+v: %x, %v; want %s", tc.p, got, err, tc.want)
		}
	}
}

// TestCaptured plays either side of recorded authentications.
func TestCaptured(t *testing.T) {
	if len(captured) < 3 {
		t.Fatalf("%d recordings", len(captured))
	}
	for _, c := range captured {
		for _, side := range [][2]node{{c.x, c.y}, {c.y, c.x}} {
			self, peer := side[0], side[1]
			s := mustNew(t, Params{"sha256", "topsecret", c.version, self.id, peer.id}, unhex(t, self.challenge))
			got, err := s.OnChallenge(unhex(t, peer.challenge))
			if err != nil || hex.EncodeToString(got) != self.response {
				t.Errorf("%s, node %d: response %x, %v; want %s", c.name, self.id, got, err, self.response)
			}
			if err := s.OnResponse(unhex(t, peer.response)); err != nil || !s.Done() {
				t.Errorf("%s, node %d: %v", c.name, self.id, err)
			}
		}
	}
}

func TestBothWays(t *testing.T) {
	for alg := range algorithms {
		for _, version := range []uint32{86, 101, 109, 110, 124} {
			a := mustNew(t, Params{alg, "secret", version, 0, 1}, challenge(0, 64))
			b := mustNew(t, Params{alg, "secret", version, 1, 0}, challenge(64, 64))
			fromA, errA := a.OnChallenge(b.Challenge())
			fromB, errB := b.OnChallenge(a.Challenge())
			if errA != nil || errB != nil {
				t.Fatalf("%s, %d: %v, %v", alg, version, errA, errB)
			}
			if err := errors.Join(a.OnResponse(fromB), b.OnResponse(fromA)); err != nil || !a.Done() || !b.Done() {
				t.Errorf("%s, %d: %v", alg, version, err)
			}
		}
	}
}

func TestRefusals(t *testing.T) {
	p84, p9 := Params{"sha1", "secret", 101, 0, 1}, Params{"sha1", "secret", 110, 0, 1}
	own := challenge(0, 64)
	for _, tc := range []struct {
		name string
		p    Params
		peer []byte
		want error
	}{
		{"short", p84, challenge(9, 63), ErrStandAlone},
		{"empty", p84, nil, ErrStandAlone},
		{"64 bytes", p84, challenge(9, 64), nil},
		{"128 bytes", p84, challenge(9, 128), nil},
		{"129 bytes", p84, challenge(9, 129), ErrStandAlone},
		{"level 110, 64 bytes", p9, challenge(9, 64), nil},
		{"level 110, 65 bytes", p9, challenge(9, 65), ErrStandAlone},
		{"mirrored", p84, own, ErrStandAlone},
		{"mirrored, longer", p84, append(bytes.Clone(own), 1, 2, 3), ErrStandAlone},
	} {
		s := mustNew(t, tc.p, own)
		response, err := s.OnChallenge(tc.peer)
		if !errors.Is(err, tc.want) || (err == nil) != (response != nil) {
			t.Errorf("%s: %x, %v; want %v", tc.name, response, err, tc.want)
		}
	}
}

func TestWrongResponses(t *testing.T) {
	peer := challenge(9, 64)
	right := Params{"sha1", "secret", 101, 1, 0}
	answer := func(p Params) []byte {
		r, err := mustNew(t, p, peer).OnChallenge(challenge(0, 64))
		if err != nil {
			t.Fatal(err)
		}
		return r
	}
	for _, tc := range []struct {
		name     string
		response []byte
		want     error
	}{
		{"other secret", answer(Params{"sha1", "Secret", 101, 1, 0}), ErrStandAlone},
		{"other rule", answer(Params{"sha1", "secret", 110, 1, 0}), ErrStandAlone},
		{"other algorithm", answer(Params{"sha256", "secret", 101, 1, 0}), ErrRetry},
		{"short", answer(right)[:19], ErrRetry},
		{"empty", nil, ErrRetry},
		{"right", answer(right), nil},
	} {
		s := mustNew(t, Params{"sha1", "secret", 101, 0, 1}, challenge(0, 64))
		if _, err := s.OnChallenge(peer); err != nil {
			t.Fatal(err)
		}
		if err := s.OnResponse(tc.response); !errors.Is(err, tc.want) || s.Done() != (tc.want == nil) {
			t.Errorf("%s: %v, done %v; want %v", tc.name, err, s.Done(), tc.want)
		}
	}
}

// TestOtherNode: from level 110 on the answer of one node is not another's.
func TestOtherNode(t *testing.T) {
	s := mustNew(t, Params{"sha256", "secret", 124, 0, 2}, challenge(0, 64))
	other := mustNew(t, Params{"sha256", "secret", 124, 1, 0}, challenge(9, 64))
	if _, err := s.OnChallenge(other.Challenge()); err != nil {
		t.Fatal(err)
	}
	response, err := other.OnChallenge(s.Challenge())
	if err != nil {
		t.Fatal(err)
	}
	if err := s.OnResponse(response); !errors.Is(err, ErrStandAlone) {
		t.Errorf("response of node 1 for node 2: %v", err)
	}
}

func TestOrder(t *testing.T) {
	s := mustNew(t, Params{"sha256", "secret", 101, 0, 1}, challenge(0, 64))
	if err := s.OnResponse(make([]byte, 32)); !errors.Is(err, ErrStandAlone) {
		t.Errorf("response before the challenge: %v", err)
	}
	if _, err := s.OnChallenge(challenge(9, 64)); err != nil {
		t.Fatal(err)
	}
	if _, err := s.OnChallenge(challenge(10, 64)); !errors.Is(err, ErrStandAlone) {
		t.Errorf("second challenge: %v", err)
	}
}

func TestParams(t *testing.T) {
	for _, alg := range []string{"", "SHA1", "crc32c", "hmac(sha1)"} {
		if _, err := New(Params{Alg: alg}, [ChallengeSize]byte{}); !errors.Is(err, ErrUnknownAlg) {
			t.Errorf("New with %q: %v", alg, err)
		}
	}
	if _, err := New(Params{Alg: "sha1", Secret: strings.Repeat("x", 64)}, [ChallengeSize]byte{}); err != nil {
		t.Errorf("secret of 64 bytes: %v", err)
	}
	if _, err := New(Params{Alg: "sha1", Secret: strings.Repeat("x", 65)}, [ChallengeSize]byte{}); err == nil {
		t.Error("secret of 65 bytes: no error")
	}
}

// Done reports whether the peer was authenticated and has our response.
func (s *State) Done() bool { return s.done }
