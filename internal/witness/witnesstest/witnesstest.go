// Package witnesstest runs a witness inside a test.
package witnesstest

import (
	"context"
	"net"
	"sync"
	"testing"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/internal/witness"
	"github.com/urbd/urbd/internal/witness/link"
)

// A Witness listens on loopback, and has one site.
type Witness struct {
	Address string
	Token   link.Token
	Folder  witness.Folder

	// Stop ends the witness. The end of the test does that too.
	Stop func()
}

// Start runs a new witness.
func Start(t testing.TB) *Witness {
	t.Helper()
	w := &Witness{Address: "127.0.0.1:0", Folder: witness.Folder(t.TempDir())}
	var err error
	if w.Token, err = w.Folder.Token("default"); err != nil {
		t.Fatal(err)
	}
	w.Resume(t)
	return w
}

// Resume runs the witness again after Stop, with its address and its folder.
func (w *Witness) Resume(t testing.TB) {
	t.Helper()
	ln, err := net.Listen("tcp", w.Address)
	if err != nil {
		t.Fatal(err)
	}
	running, err := witness.Open(witness.Config{Folder: w.Folder, Log: zerolog.New(zerolog.NewTestWriter(t)).With().Timestamp().Logger()})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var serving sync.WaitGroup
	serving.Go(func() { running.Serve(ctx, ln) })
	w.Address = ln.Addr().String()
	w.Stop = sync.OnceFunc(func() {
		cancel()
		serving.Wait()
		running.Close()
	})
	t.Cleanup(w.Stop)
}
