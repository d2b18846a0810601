package advicestorm

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"github.com/urbd/urbd/internal/pause"
	"github.com/urbd/urbd/scripts/test/native"
)

// The service is a gateway to the volume's socket. Each machine runs a client, the clerk, which writes whenever the
// gateway lets it, also while the machine is cut off. So a second writer would be seen.

const gatewaySocket = "/etc/gateway.sock"

func serveGateway() error {
	_ = os.Remove(gatewaySocket) // Listen says if it is still there.
	ln, err := net.Listen("unix", gatewaySocket)
	for err == nil {
		var client net.Conn
		if client, err = ln.Accept(); err == nil {
			go relay(client)
		}
	}
	return err
}

// relay leaves errors to the client, whose connection ends.
func relay(client net.Conn) {
	defer client.Close()
	volume, err := net.Dial("unix", "/run/urbd/nbd/1.sock")
	if err != nil {
		return
	}
	go func() {
		_, _ = io.Copy(volume, client)
		volume.Close()
	}()
	_, _ = io.Copy(client, volume)
}

func (s *site) startClerks() {
	var clerks sync.WaitGroup
	ctx := s.t.Context()
	for _, m := range s.all {
		clerks.Go(func() {
			for pause.For(ctx, 200*time.Millisecond) == nil {
				if client, err := native.Dial(m.Root(gatewaySocket)); err == nil {
					s.work(ctx, client, m.Name)
				}
			}
		})
	}
	s.t.Cleanup(func() {
		clerks.Wait()
		if err := s.ledger.verdict(); err != nil {
			s.t.Error(err)
		}
	})
}

// work reads all blocks, and then writes until a request fails.
func (s *site) work(ctx context.Context, client *native.Client, node string) {
	defer client.Close()
	defer context.AfterFunc(ctx, func() { client.Close() })()
	since, image := s.ledger.mark(), make([]byte, blocks*blockSize)
	const piece = 1 << 20
	for at := 0; at < len(image); at += piece {
		if client.Do(native.Read, 0, int64(at), image[at:at+piece]) != nil {
			return
		}
	}
	s.ledger.judge("the volume on "+node, image, since)
	for own := (&term{node: node}); pause.For(ctx, 50*time.Millisecond) == nil; {
		w := s.ledger.issue(own)
		if client.Do(native.Write, native.FUA, int64(w.number%blocks*blockSize), blockOf(w.number)) != nil {
			return
		}
		s.ledger.answer(w)
	}
}

// goesOn returns a check that succeeds when a second's worth of writes have been answered from now on.
func (s *site) goesOn() func() error {
	before := s.ledger.mark().answered
	return func() error {
		must(s.t, s.ledger.verdict())
		if s.ledger.mark().answered < before+20 {
			return errors.New("the service does not write")
		}
		return nil
	}
}

// holder returns the machine on which the service has written last.
func (s *site) holder() *machine {
	path := s.ledger.path()
	return s.machine(path[len(path)-1])
}

// machine returns nil for a name that no machine has.
func (s *site) machine(name string) *machine {
	for _, m := range s.all {
		if m.Name == name {
			return m
		}
	}
	return nil
}
