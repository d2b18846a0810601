package tcp

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"errors"
	"net/netip"
	"os"
	"os/exec"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/urbd/urbd/transport/ktls"
	"github.com/urbd/urbd/transport/route"
	"github.com/urbd/urbd/transport/wire"
)

// memory is a Memory for a test in which one attempt runs at a time.
type memory struct{ key ed25519.PublicKey }

func (m *memory) Known() ed25519.PublicKey { return m.key }

func (m *memory) Remember(key ed25519.PublicKey) bool {
	m.key = key
	return true
}

func keyOf(fill byte) func() ed25519.PrivateKey {
	return func() ed25519.PrivateKey { return ed25519.NewKeyFromSeed(bytes.Repeat([]byte{fill}, ed25519.SeedSize)) }
}

func publicKeyOf(fill byte) ed25519.PublicKey { return keyOf(fill)().Public().(ed25519.PublicKey) }

func TestNodesRememberEachOther(t *testing.T) {
	a, b := encrypting(t)
	a.Key, b.Key, a.KeyStore, b.KeyStore = keyOf(1), keyOf(2), &memory{}, &memory{}
	for range 2 {
		na, nb := pair(testContext(t), a, b, 0)
		if na.err != nil || nb.err != nil {
			t.Fatal(na.err, nb.err)
		}
		na.res.close()
		nb.res.close()
		if !publicKeyOf(2).Equal(a.KeyStore.Known()) || !publicKeyOf(1).Equal(b.KeyStore.Known()) {
			t.Fatalf("they remember %x and %x", a.KeyStore.Known(), b.KeyStore.Known())
		}
	}
}

// After a boot the folder of the key may answer only when the node has long begun to dial.
func TestKeyThatComesLateIsShown(t *testing.T) {
	a, b := encrypting(t)
	var wasRefused atomic.Bool
	a.KeyStore, b.Trouble = &memory{publicKeyOf(2)}, func(err error) {
		if errors.Is(err, ErrUnknownToPeer) {
			wasRefused.Store(true)
		}
	}
	b.Key = func() ed25519.PrivateKey {
		if !wasRefused.Load() {
			return nil
		}
		return keyOf(2)()
	}
	na, nb := pair(testContext(t), a, b, 0)
	if na.err != nil || nb.err != nil {
		t.Fatal(na.err, nb.err)
	}
	na.res.close()
	nb.res.close()
}

func TestWhoIsTurnedAway(t *testing.T) {
	for _, c := range []struct {
		name   string
		want   error
		change func(a, b *Params)
	}{
		{"another key", errOtherKey, func(a, b *Params) { b.Key = keyOf(3) }},
		{"another key with the secret", errOtherKey, func(a, b *Params) { a.Secret, b.Secret, b.Key = "s", "s", keyOf(3) }},
		{"our file is damaged", errLostKey, func(a, b *Params) { a.KeyStore = &memory{LostKey} }},
		{"no key", errNoKey, func(a, b *Params) { b.Key = nil }},
		{"clear text", errClearAgain, func(a, b *Params) { b.Encryption = nil }},
		{"we have another key", ErrUnknownToPeer, func(a, b *Params) { a.KeyStore, b.KeyStore = &memory{}, &memory{publicKeyOf(3)} }},
		{"clear text without the secret", errSecretUnproved, func(a, b *Params) { a.KeyStore, a.Secret, b.Encryption = &memory{}, "s", nil }},
	} {
		t.Run(c.name, func(t *testing.T) {
			a, b := encrypting(t)
			a.Key, b.Key, a.KeyStore = keyOf(1), keyOf(2), &memory{publicKeyOf(2)}
			c.change(&a, &b)
			known, all := a.KeyStore.Known(), testContext(t)
			ctx, giveUp := context.WithCancel(all)
			defer giveUp()
			a.Trouble = func(err error) {
				if errors.Is(err, c.want) {
					giveUp()
				}
			}
			var peer sync.WaitGroup
			peer.Go(func() {
				for ctx.Err() == nil {
					if res, err := new(Connector).Dial(ctx, b); err == nil {
						defer res.close()
					}
				}
			})
			res, err := new(Connector).Dial(ctx, a)
			giveUp()
			peer.Wait()
			if !errors.Is(err, context.Canceled) || all.Err() != nil || !known.Equal(a.KeyStore.Known()) {
				t.Errorf("%+v, %v, and the node remembers %x", res, err, a.KeyStore.Known())
			}
		})
	}
}

func TestSecretIsWaived(t *testing.T) {
	a, b := encrypting(t)
	a.Secret, a.WaivesSecret, b.Encryption = "s", true, nil
	na, nb := pair(testContext(t), a, b, 0)
	if na.err != nil || nb.err != nil {
		t.Fatal(na.err, nb.err)
	}
	na.res.close()
	nb.res.close()
}

// Certificates need the kernel's TLS, so the two ends are made up here.
func TestProofBelongsToOneConnection(t *testing.T) {
	ends := func(ours, theirs byte) ktls.Ends { return ktls.Ends{Ours: [32]byte{ours}, Theirs: [32]byte{theirs}} }
	path := func(local, remote string) route.Path {
		return route.Path{Local: netip.MustParseAddrPort(local), Remote: netip.MustParseAddrPort(remote)}
	}
	otherPorts := path("127.0.0.2:7790", "127.0.0.1:7790")
	for _, c := range []struct {
		name   string
		want   error
		change func(peer *attempt)
	}{
		{"the same connection", nil, func(*attempt) {}},
		{"a rename", nil, func(peer *attempt) { peer.p.Resource = "r1" }},
		{"translated addresses", nil, func(peer *attempt) { peer.path = otherPorts }},
		{"another resource", errOtherPort, func(peer *attempt) { peer.p.Resource, peer.path = "r1", otherPorts }},
		{"another control stream", errOtherStream, func(peer *attempt) { peer.controlEnds = ends(5, 6) }},
		{"the signature of another connection", errNoKey, func(peer *attempt) { peer.dataEnds = ends(5, 6) }},
		{"the signature of our end", errNoKey, func(peer *attempt) { peer.dataEnds = ends(1, 2) }},
	} {
		a := &attempt{p: &Params{TLS: &ktls.Options{}, Resource: "r0", KeyStore: &memory{publicKeyOf(2)}},
			path: path("127.0.0.1:7789", "127.0.0.2:7789"), dataEnds: ends(1, 2), controlEnds: ends(3, 4)}
		peer := &attempt{p: &Params{TLS: &ktls.Options{}, Resource: "r0"}, key: keyOf(2)(),
			path: path("127.0.0.2:7789", "127.0.0.1:7789"), dataEnds: ends(2, 1), controlEnds: ends(4, 3)}
		c.change(peer)
		if _, err := a.recognise(wire.HelloIn(wire.Hello{Proof: peer.proof()}.Packet()).Proof); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, err, c.want)
		}
	}
}

// Go reads that setting when a process starts.
func TestEncryptionUnderFIPS(t *testing.T) {
	test := exec.CommandContext(testContext(t), "/proc/self/exe", "-test.run=^TestNodesRememberEachOther$")
	test.Env = append(os.Environ(), "GODEBUG=fips140=on")
	if out, err := test.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}
