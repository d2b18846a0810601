package bind_test

import (
	"errors"
	"sync"
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/engine"
	"github.com/urbd/urbd/replication/engine/enginetest"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// The disk of one node hangs under load, and that node may be the Primary. Applications go on once detach
// --force or disk-timeout has given the disk up, and another disk takes its place. The old disk carries
// out its I/O much later.
func TestScenario_disk_timeout(t *testing.T) {
	for _, c := range []struct {
		name    string
		node    int
		timeout bool
	}{{"primary, detach", 0, false}, {"primary, disk-timeout", 0, true}, {"secondary, disk-timeout", 1, true}} {
		t.Run(c.name, func(t *testing.T) {
			net := enginetest.NewNet()
			nodes := [2]*node{newNode(t, 0, net.Node(0)), newNode(t, 1, net.Node(1))}
			a, b, ill := nodes[0], nodes[1], nodes[c.node]
			ill.stall = &enginetest.Stall{}
			if c.timeout {
				ill.conf.DiskTimeout = 3
			}
			join(a, b)
			model := make([]byte, 8<<20)
			load(t, a.queue, model, 8, 20)
			ill.stall.Hang.Store(true)
			var reads sync.WaitGroup
			for i := range 24 {
				reads.Go(func() { a.check(a.queue.Read(unit.Sector(16384+8*i), make([]byte, 65536))) })
			}
			done := make(chan struct{})
			go func() {
				defer close(done)
				load(t, a.queue, model, 8, 60)
			}()
			if !c.timeout {
				ill.command(replication.Command{Kind: replication.CmdDetach, Force: true})
			}
			ill.until("Diskless", func(s *replication.Status) bool { return s.Devices[0].Disk == state.Diskless })
			<-done
			reads.Wait()
			compare(t, model, nodes[1-c.node])

			var hangs *engine.Hanging
			if err := ill.e.DetachDisk(ill.ctx(), 0); !errors.As(err, &hangs) {
				t.Fatalf("let go of a disk with I/O in flight: %v", err)
			}
			s, err := ill.e.Status(ill.ctx())
			ill.check(err)
			if !s.Devices[0].LowerHangs || s.Devices[0].LowerPend == 0 {
				t.Errorf("the status does not say what hangs: %+v", s.Devices[0])
			}
			stall, old := ill.stall, ill.backing
			ill.stall, ill.conf.DiskTimeout = nil, 0
			ill.newDisk()
			ill.attach()
			a.untilInSync()
			b.untilInSync()
			if s, err = ill.e.Status(ill.ctx()); err != nil || s.Devices[0].LowerHangs {
				t.Errorf("the new disk is said to hang: %+v, %v", s, err)
			}
			go stall.GoOn() // The old disk goes on while new requests run that must not have got its buffers.
			load(t, a.queue, model, 32, 20)
			ill.check(<-hangs.Ended)
			ill.check(old.Close())
			load(t, a.queue, model, 32, 10)
			compare(t, model, a, b)
		})
	}
}
