package engine_test

import (
	"testing"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/engine"
	"github.com/urbd/urbd/replication/engine/enginetest"
)

// A slow disk keeps the engine running after its stop has dropped the peers. The core fails a request meanwhile, as
// it does without quorum. After a hand-over, that request is left to the next engine.
func TestStopAfterAHandOverFailsNoRequest(t *testing.T) {
	for last, wantLeft := range map[replication.CmdKind]int{replication.CmdHandOver: 1, replication.CmdPrimary: 0} {
		begun, failed := make(chan bool, 1), make(chan bool, 1)
		p := &puppet{step: func(ev *replication.Event, fx *replication.Effects) {
			switch ev.Kind {
			case replication.EvRequest:
				fx.Disk = append(fx.Disk, replication.DiskIO{Op: replication.OpFlush, ID: 1})
				begun <- true
			case replication.EvTick:
				fx.Complete = append(fx.Complete, replication.Completion{Errno: int32(unix.EIO)})
				failed <- true
			default:
				answered(ev, fx)
			}
		}}
		e, disk := start(t, engine.Config{Core: p}), &enginetest.Disk{Hold: true}
		q, err := enginetest.NewQueue(1)
		check(t, err)
		check(t, e.AttachDisk(background(t), 0, disk.Open))
		check(t, e.AttachQueue(background(t), 0, q.Open))
		q.Go(&enginetest.Call{Op: replication.OpFlush, Done: func(int32) {}})
		wait(t, begun)
		command(t, e, &replication.Command{Kind: last})
		e.BeginStop()
		e.Post(func() { p.timer = 1 })
		wait(t, failed)
		e.Post(disk.Release)
		check(t, e.Stop())
		if got := len(q.Left()); got != wantLeft {
			t.Errorf("after command %d, %d requests are left to the next engine, want %d", last, got, wantLeft)
		}
	}
}
