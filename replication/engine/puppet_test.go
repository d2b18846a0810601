package engine_test

import (
	"context"
	"testing"
	"time"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/compare"
	"github.com/urbd/urbd/replication/engine"
)

// puppet is a core that does what a test says. Its fields belong to the
// engine's thread once that runs.
type puppet struct {
	step   func(ev *replication.Event, fx *replication.Effects)
	fx     [2]replication.Effects
	cur    int
	timer  int64
	mayNot bool
	peers  []uint8 // by ConnIndex
	ticks  int
}

func (p *puppet) Step(ev *replication.Event) {
	if ev.Kind == replication.EvTick {
		p.ticks++
		p.timer = 0
	}
	if ev.Kind == replication.EvCommand && ev.Cmd.Kind == replication.CmdNewPeer {
		p.peers = append(p.peers, ev.Cmd.Peer)
	}
	if p.step != nil {
		p.step(ev, &p.fx[p.cur])
	}
}

func (p *puppet) Ready() *replication.Effects {
	fx := &p.fx[p.cur]
	p.cur ^= 1
	p.fx[p.cur] = replication.Effects{}
	return fx
}

func (p *puppet) NextTimer() int64                      { return p.timer }
func (p *puppet) CanReceive(replication.ConnIndex) bool { return !p.mayNot }

func (p *puppet) Shown(int) (uint16, replication.Shown, bool) { return 0, replication.Shown{}, false }
func (p *puppet) Status() *replication.Status                 { return &replication.Status{Name: "puppet"} }
func (p *puppet) TradesNotes(uint8) bool                      { return true }

func (p *puppet) Prospect(uint16, compare.Unverified) compare.Prospect { return compare.Prospect{} }

func (p *puppet) ConnOf(n uint8) (replication.ConnIndex, bool) {
	for i, x := range p.peers {
		if x == n {
			return replication.ConnIndex(i), true
		}
	}
	return 0, false
}

// answered replies to every command at once and does nothing else.
func answered(ev *replication.Event, fx *replication.Effects) bool {
	if ev.Kind != replication.EvCommand {
		return false
	}
	fx.Reply = append(fx.Reply, replication.Reply{ID: ev.Cmd.ID, Code: 1})
	return true
}

// start runs an engine until the test ends.
func start(t testing.TB, cfg engine.Config) *engine.Engine {
	t.Helper()
	cfg.Unlocked = true
	e, err := engine.Start(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := e.Stop(); err != nil {
			t.Error(err)
		}
	})
	return e
}

func background(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	t.Cleanup(cancel)
	return ctx
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// wait waits for something that another goroutine tells.
func wait[T any](t testing.TB, c <-chan T) T {
	t.Helper()
	select {
	case v := <-c:
		return v
	case <-time.After(20 * time.Second):
		t.Fatal("nothing came within 20 s")
		panic("unreachable")
	}
}

// command gives the core a command and wants an answer.
func command(t testing.TB, e *engine.Engine, cmd *replication.Command) replication.Reply {
	t.Helper()
	r, err := e.Command(background(t), cmd)
	check(t, err)
	return r
}
