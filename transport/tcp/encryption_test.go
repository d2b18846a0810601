package tcp

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/transport/ktls"
)

func encrypting(t *testing.T) (a, b Params) {
	a, b = quick(t)
	a.PingTimeo, b.PingTimeo, a.Encryption, b.Encryption = unhurried, unhurried, &Encryption{}, &Encryption{}
	return a, b
}

func TestEncryption(t *testing.T) {
	const encrypted, inClear, refused = "encrypted", "in clear", "refused"
	for _, c := range []struct {
		name, want string
		change     func(a, b *Params)
	}{
		{"no secret", encrypted, func(a, b *Params) {}},
		{"demanded", encrypted, func(a, b *Params) { a.Encryption.Demanded, a.Secret, b.Secret = true, "s", "s" }},
		{"algorithm on one node", encrypted, func(a, b *Params) { a.CramAlg, a.Secret, b.Secret = "sha1", "s", "s" }},
		{"other secret", refused, func(a, b *Params) { a.Secret, b.Secret = "s", "t" }},
		{"any secret", encrypted, func(a, b *Params) { a.Secret, b.Secret, a.AnySecret, b.AnySecret = "s", "t", true, true }},
		{"older peer", inClear, func(a, b *Params) { b.Encryption = nil }},
		{"older peer with the secret", inClear, func(a, b *Params) {
			a.CramAlg, b.CramAlg, a.Secret, b.Secret, b.Encryption = "sha1", "sha1", "s", "s", nil
		}},
		{"older peer with another secret", refused, func(a, b *Params) {
			a.CramAlg, b.CramAlg, a.Secret, b.Secret, b.Encryption = "sha1", "sha1", "s", "t", nil
		}},
		{"tls no, the secret", inClear, func(a, b *Params) { a.Secret, b.Secret, a.Encryption, b.Encryption = "s", "s", nil, nil }},
		{"tls no, another secret", refused, func(a, b *Params) { a.Secret, b.Secret, a.Encryption, b.Encryption = "s", "t", nil, nil }},
	} {
		t.Run(c.name, func(t *testing.T) {
			a, b := encrypting(t)
			c.change(&a, &b)
			na, nb := pair(testContext(t), a, b, 0)
			for _, n := range []node{na, nb} {
				got := inClear
				if _, isRefused := errors.AsType[*Refused](n.err); isRefused {
					got = refused
				} else if n.err != nil {
					t.Fatal(n.err)
				} else {
					n.res.close()
					if n.res.Encrypted && n.res.Renewable {
						got = encrypted
					}
				}
				if got != c.want {
					t.Errorf("the connection is %s: %v", got, n.err)
				}
			}
		})
	}
}

// The first node never connects to such a peer, says why, and goes on trying.
func TestEncryptionTurnsAway(t *testing.T) {
	for _, c := range []struct {
		name, why string
		change    func(a, b *Params)
	}{
		{"demand", "does not encrypt", func(a, b *Params) { a.Encryption.Demanded, b.Encryption = true, nil }},
		{"renewal in clear", "does not encrypt", func(a, b *Params) { a.Encryption.Joins, b.Encryption = []byte("ours"), nil }},
		{"renewal of another", "another connection", func(a, b *Params) { a.Encryption.Joins, b.Encryption.Joins = []byte("ours"), []byte("other") }},
		{"secret on the peer only", "we have none", func(a, b *Params) { b.Secret = "s" }},
	} {
		t.Run(c.name, func(t *testing.T) {
			a, b := encrypting(t)
			c.change(&a, &b)
			all := testContext(t)
			ctx, giveUp := context.WithCancel(all)
			defer giveUp()
			a.Trouble = func(err error) {
				if strings.Contains(err.Error(), c.why) {
					giveUp()
				}
			}
			if na, _ := pair(ctx, a, b, 0); !errors.Is(na.err, context.Canceled) || all.Err() != nil {
				t.Errorf("%+v, %v", na.res, na.err)
			}
		})
	}
}

// The kernel of one node and the daemon of the other understand each other.
func TestKernelTLSBesideOurs(t *testing.T) {
	if os.Getenv("URBD_GUEST") == "1" {
		if out, err := exec.Command("modprobe", "-a", "tls", "gcm", "aesni-intel").CombinedOutput(); err != nil {
			t.Fatalf("modprobe: %v: %s", err, out)
		}
	} else if err := ktls.Available(); err != nil {
		t.Skip(err)
	}
	a, b := encrypting(t)
	var withKernel, withOurs Connector
	withOurs.kernel.asked.Do(func() {})
	ctx, mine, theirs := testContext(t), make(chan node, 1), make(chan node, 1)
	go side(ctx, &withKernel, a, mine)
	go side(ctx, &withOurs, b, theirs)
	na, nb := <-mine, <-theirs
	if na.err != nil || nb.err != nil {
		t.Fatal(na.err, nb.err)
	}
	defer na.res.close()
	if !ktls.Active(na.res.Data) || ktls.Active(nb.res.Data) {
		t.Error("both nodes encrypt in the same way")
	}
	nb.res.close()
	readable(na.res.Data)
	if n, err := unix.Read(na.res.Data, make([]byte, 1)); n != 0 || err != nil {
		t.Errorf("the kernel takes the end of our stream for %d bytes, %v", n, err)
	}
}
