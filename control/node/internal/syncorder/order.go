// Package syncorder decides which resyncs of a node have to wait: those that the option resync-after
// puts behind others, and those beyond the limit on parallel resyncs.
//
// Both rules span resources, so no engine can apply them by itself. An Order looks at the published
// state of all resources, and tells the engines whose resyncs have to pause or may go on.
package syncorder

import (
	"sync"
	"sync/atomic"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/replication"
)

// Order applies resync-after and the limit on resyncs in a goroutine of its own. Mirrors drbd_pause_after
// and drbd_resume_next.
type Order struct {
	cfg   Config
	trees chan []control.Resource // It holds the newest state that has not been looked at.
	quit  chan struct{}
	done  chan struct{}
	once  sync.Once

	warnedOfLimit atomic.Bool // The log already says that limitFile holds no number.
}

// Config is the configuration of an Order.
type Config struct {
	RunDir     string // The folder of limitFile, in which an administrator can override MaxResyncs.
	MaxResyncs int    // How many volumes may synchronise at once; 0 means all.
	Log        zerolog.Logger

	// Tell pauses the resyncs of a volume if wait is true, and otherwise resumes them. why is CmdResyncAfter or
	// CmdResyncLimit.
	Tell func(resource string, d *control.Device, why replication.CmdKind, wait bool)
}

// Start returns an Order whose goroutine runs until Stop.
func Start(cfg Config) *Order {
	o := &Order{cfg: cfg, trees: make(chan []control.Resource, 1), quit: make(chan struct{}), done: make(chan struct{})}
	go o.run()
	return o
}

// Update hands the Order a new state of all resources, and does not wait. Only one goroutine may call it.
func (o *Order) Update(tree []control.Resource) {
	select {
	case <-o.trees:
	default:
	}
	o.trees <- tree
}

// Stop ends the goroutine, and waits for it. It may be called more than once.
func (o *Order) Stop() {
	o.once.Do(func() { close(o.quit) })
	<-o.done
}

func (o *Order) run() {
	defer close(o.done)
	for {
		select {
		case <-o.quit:
			return
		case tree := <-o.trees:
			o.apply(tree)
		}
	}
}

// apply pauses or resumes each volume whose state differs from what the options demand. One pass need not settle a
// chain of volumes that wait for each other: each change in an engine causes another call of Update, and so another
// pass.
func (o *Order) apply(tree []control.Resource) {
	all := volumesOf(tree)
	for _, x := range all {
		if wait := all.mustWait(x); waitsForOther(x.resource, x.device) != wait {
			o.tell(x, replication.CmdResyncAfter, wait)
		}
	}
	hold, free := all.applyLimit(o.Limit())
	for _, x := range hold {
		o.tell(x, replication.CmdResyncLimit, true)
	}
	for _, x := range free {
		o.tell(x, replication.CmdResyncLimit, false)
	}
}

// Concerns reports whether the Order has to see the changes of a resource: a volume has resync-after, or
// is being made to wait.
func Concerns(r *control.Resource) bool {
	for i := range r.Devices {
		if d := &r.Devices[i]; d.Disk != nil && d.Disk.ResyncAfter >= 0 || waitsForOther(r, d) || (volume{r, d}).anyPeer(heldByLimit) {
			return true
		}
	}
	return false
}

// byMinor has the volumes of all resources, indexed by minor.
type byMinor map[uint32]volume

// volume is a volume together with its resource.
type volume struct {
	resource *control.Resource
	device   *control.Device
}

func volumesOf(tree []control.Resource) byMinor {
	all := byMinor{}
	for i := range tree {
		for j := range tree[i].Devices {
			d := &tree[i].Devices[j]
			all[d.Minor] = volume{&tree[i], d}
		}
	}
	return all
}

func (o *Order) tell(x volume, why replication.CmdKind, wait bool) {
	o.cfg.Tell(x.resource.Name, x.device, why, wait)
}

// anyPeer reports whether any peer device of the volume satisfies the predicate.
func (x volume) anyPeer(is func(*genl.PeerDeviceInfo) bool) bool {
	for i := range x.resource.Connections {
		for j := range x.resource.Connections[i].PeerDevices {
			if p := &x.resource.Connections[i].PeerDevices[j]; p.Volume == x.device.Volume && is(&p.Info) {
				return true
			}
		}
	}
	return false
}
