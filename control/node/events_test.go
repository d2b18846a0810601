package node

import (
	"context"
	"slices"
	"testing"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/controltest"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/engine"
	"github.com/urbd/urbd/replication/state"
)

// A resource that comes and goes faster than the publisher samples is reported each time, with every state
// of its disk. The events have been sent when the command returns.
func TestEventsOfShortLives(t *testing.T) {
	n := newTestNode(t, 0)
	var got []string // The publisher's mu guards it.
	n.Subscribe(func(batch []control.Event) {
		for _, e := range batch {
			word := e.Type.String()
			if e.Object == control.ObjectDevice && e.Type == genl.NotifyChange {
				word = e.Device.Info.DiskState.String()
			} else if e.Object != control.ObjectResource || e.Type == genl.NotifyChange {
				continue
			}
			got = append(got, word)
		}
	})
	ctx := context.Background()
	disk := controltest.NewDiskConf()
	disk.BackingDev, disk.MetaDev, disk.MetaDevIdx = n.file, n.file, genl.MetaInternal
	opts := controltest.NewResourceOpts()
	opts.NodeID = 0
	for range 5 {
		must(t, "new-resource", n.NewResource(ctx, "r", opts))
		must(t, "new-minor", n.NewMinor(ctx, "r", 100, 0, controltest.NewDeviceConf()))
		must(t, "attach", n.Attach(ctx, 100, disk))
		must(t, "detach", n.Detach(ctx, 100, genl.DetachParms{}))
		must(t, "del-minor", n.DelMinor(ctx, 100))
		must(t, "del-resource", n.DelResource(ctx, "r"))
		n.publisher.mu.Lock()
		life := slices.Compact(got)
		got = nil
		n.publisher.mu.Unlock()
		if want := []string{"create", "Attaching", "Inconsistent", "Detaching", "Diskless", "destroy"}; !slices.Equal(life, want) {
			t.Fatalf("events %v, want %v", life, want)
		}
	}
}

// The engine goes on while nothing is published. Afterwards listeners hear that changes were
// dropped, and what the state is now.
func TestEventsNeverHoldUpTheEngine(t *testing.T) {
	n := newTestNode(t, 0)
	ctx := context.Background()
	opts := controltest.NewResourceOpts()
	opts.NodeID = 0
	must(t, "new-resource", n.NewResource(ctx, "r", opts))
	must(t, "new-minor", n.NewMinor(ctx, "r", 100, 0, controltest.NewDeviceConf()))
	n.Published("r", func() {})
	var lost, suspended bool // The publisher's mu guards them.
	n.Subscribe(func(batch []control.Event) {
		for _, e := range batch {
			lost = lost || e.Lost
			if e.Object == control.ObjectResource {
				suspended = e.Resource.Info.Susp
			}
		}
	})
	e := n.find("r").currentEngine()
	n.publisher.mu.Lock()
	for i := range 1001 {
		kind := []replication.CmdKind{replication.CmdSuspendIO, replication.CmdResumeIO}[i%2]
		if reply, err := e.Command(ctx, &replication.Command{Kind: kind}); err != nil || !reply.Code.OK() {
			t.Errorf("command %d: %v %v", i, reply, err)
			break
		}
	}
	n.publisher.mu.Unlock()
	n.Published("r", func() {
		if !lost || !suspended {
			t.Errorf("told of a loss: %v, told that I/O is suspended: %v", lost, suspended)
		}
	})
}

// Listeners hear of a state in which a Secondary has grown only when its devices have been looked after.
func TestEventsWaitForTheDeviceOfANewSize(t *testing.T) {
	n := newTestNode(t, 0)
	ctx := context.Background()
	disk := controltest.NewDiskConf()
	disk.BackingDev, disk.MetaDev, disk.MetaDevIdx = n.file, n.file, genl.MetaInternal
	opts := controltest.NewResourceOpts()
	opts.NodeID = 0
	must(t, "new-resource", n.NewResource(ctx, "r", opts))
	must(t, "new-minor", n.NewMinor(ctx, "r", 100, 0, controltest.NewDeviceConf()))
	must(t, "attach", n.Attach(ctx, 100, disk))
	r := n.find("r")
	if err := r.lockAdmin(ctx); err != nil { // So the devices cannot be looked after yet.
		t.Fatal(err)
	}
	told := make(chan struct{}, 1)
	n.Subscribe(func(batch []control.Event) {
		if slices.ContainsFunc(batch, func(e control.Event) bool {
			return e.Object == control.ObjectDevice && e.Device.Info.DiskState == genl.Outdated
		}) {
			told <- struct{}{}
		}
	})
	n.publisher.mu.Lock()
	grown := *r.published.status
	grown.Devices = slices.Clone(grown.Devices)
	grown.Devices[0].Size, grown.Devices[0].Disk = grown.Devices[0].Size+8, state.Outdated
	held := r.holdsBack(engine.Report{States: []*replication.Status{&grown}})
	if held {
		r.published.held.timer.Stop() // Only the reconciliation of the devices may release the events.
	}
	n.publisher.mu.Unlock()
	r.publish()
	if !held || len(told) > 0 {
		t.Fatal("the state was published before the device had its size")
	}
	r.unlockAdmin()
	<-told
}
