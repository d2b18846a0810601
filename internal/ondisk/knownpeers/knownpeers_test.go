package knownpeers

import (
	"crypto/ed25519"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/internal/stored"
)

func newRoots(t *testing.T) statefile.Roots {
	return statefile.Roots{statefile.VarLib: filepath.Join(t.TempDir(), "lib"), statefile.Run: filepath.Join(t.TempDir(), "run")}
}

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// keyOfNewDaemon waits for the files however long they take.
func keyOfNewDaemon(roots statefile.Roots, whyVolatile string) ed25519.PrivateKey {
	k := &OwnKey{Roots: roots, WhyVolatile: func(string) string { return whyVolatile }, OnError: func(error) {}}
	k.check(nil, func() {})
	return k.key
}

func TestKeyOutlastsTheLossOfEitherFolder(t *testing.T) {
	roots := newRoots(t)
	first := keyOfNewDaemon(roots, "")
	path := statefile.NodeKey.Path(roots[statefile.VarLib])
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Fatal(info, err)
	}
	for i, lose := range []func() error{
		func() error { return os.RemoveAll(roots[statefile.VarLib]) },
		func() error { return os.RemoveAll(roots[statefile.Run]) },
		func() error { return os.WriteFile(path, []byte("damage"), 0o600) },
		func() error { return os.RemoveAll(roots[statefile.Run]) },
	} {
		must(t, lose())
		if !first.Equal(keyOfNewDaemon(roots, "")) {
			t.Fatalf("another key after loss %d", i)
		}
	}
}

func TestNoKeyThatARebootWouldLose(t *testing.T) {
	roots := newRoots(t)
	if keyOfNewDaemon(roots, "it lies on tmpfs") != nil {
		t.Error("a key in a volatile folder")
	}
	must(t, os.Symlink("missing/folder", roots[statefile.VarLib]))
	if keyOfNewDaemon(roots, "") != nil {
		t.Error("a key that is not stored")
	}
}

func TestBook(t *testing.T) {
	home := statefile.NewHome(newRoots(t), "r0")
	reopen := func(b *Book) *Book {
		t.Helper()
		must(t, home.Use(statefile.Peers, b.write))
		b, err := Open(home)
		must(t, err)
		return b
	}
	b, err := Open(home)
	must(t, err)
	first, second := ed25519.PublicKey("first"), ed25519.PublicKey("second")
	if !b.Remember(1, "beta", first) || b.Remember(1, "beta", second) || !b.Remember(2, "gamma", first) || !b.Remember(2, "delta", second) {
		t.Fatal("only another host may take the place of a known one")
	}
	must(t, home.Rename("r1", func(takeName func()) error { takeName(); return nil }))
	if b = reopen(b); !first.Equal(b.Known(1, "beta")) || !second.Equal(b.Known(2, "delta")) || b.Known(2, "gamma") != nil || b.WaivesSecret() {
		t.Fatalf("after a rename: %+v", b.pages)
	}
	b.Forget(1 << 1)
	if b = reopen(b); b.NodeIDs() != 1<<2 {
		t.Fatalf("after beta is forgotten: %+v", b.pages)
	}
	must(t, os.WriteFile(home.Path(statefile.Peers), []byte("damage"), 0o644))
	if b, err = Open(home); !stored.IsRefused(err) || b.Remember(1, "beta", second) || b.WaivesSecret() {
		t.Fatalf("after damage: %+v, %v", b.pages, err)
	}
	must(t, home.Use(statefile.Peers, b.write))
	b, _ = Open(home)
	if !b.IsLost(1) {
		t.Fatalf("after damage and a reboot: %+v", b.pages)
	}
	b.Accept(1 << 1)
	if b = reopen(b); b.IsLost(1) || !b.IsAccepted(1) || !b.IsLost(2) {
		t.Fatalf("after beta alone is accepted: %+v", b.pages)
	}
	if !b.Remember(1, "beta", second) || b.IsAccepted(1) || !second.Equal(reopen(b).Known(1, "beta")) {
		t.Fatalf("after beta has connected: %+v", b.pages)
	}
}
