package netlink

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/urbd/urbd/control/genl"
)

// holding keeps a request until its context ends.
type holding struct {
	echo
	has chan struct{}
}

func (h holding) Do(ctx context.Context, from Peer, m *genl.Message) (*genl.Message, error) {
	close(h.has)
	<-ctx.Done()
	return h.echo.Do(ctx, from, m)
}

// meanwhile returns what becomes of a request if something happens while a server has it.
func meanwhile(t *testing.T, happens func(s *Server, port uint32, end func())) error {
	port, h := testPort(), holding{has: make(chan struct{})}
	s, err := listen(port, h)
	if err != nil {
		t.Fatal(err)
	}
	ctx, end := context.WithCancel(t.Context())
	served, answered := make(chan error), make(chan error, 1)
	go func() { served <- s.Serve(ctx) }()
	defer func() { end(); <-served }()
	c := connect(t, port)
	go func() {
		_, err := c.Do(request("r0", 0))
		answered <- err
	}()
	<-h.has
	happens(s, port, end)
	select {
	case err = <-answered:
	case <-time.After(time.Minute):
		t.Fatal("the client waits for ever")
	}
	return err
}

func TestRequestAtHandOverIsAnswered(t *testing.T) {
	err := meanwhile(t, func(s *Server, _ uint32, end func()) {
		kept, err := s.Port()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = kept.Close() })
		end()
	})
	if err != nil {
		t.Error(err)
	}
}

func TestRequestAtQuickRestartFails(t *testing.T) {
	err := meanwhile(t, func(s *Server, port uint32, _ func()) {
		_ = s.Close()
		next, err := listen(port, echo{})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = next.Close() })
	})
	if !errors.Is(err, ErrGone) {
		t.Errorf("%v, want %v", err, ErrGone)
	}
}
