package node

import (
	"sync"
	"sync/atomic"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/replication"
)

// syncOrder has resyncs wait for each other as the option resync-after says. The
// minors that it names may be of other resources, so this is the node's: it looks
// at the tree whenever something of it moved, and tells the engines whose resyncs
// have to wait, or need not any more. Mirrors drbd_pause_after and
// drbd_resume_next.
type syncOrder struct {
	n      *Node
	trees  chan []control.Resource // the youngest that was not looked at
	quit   chan struct{}
	done   chan struct{}
	once   sync.Once
	warned atomic.Bool // of a limit that is no number
}

func (o *syncOrder) init(n *Node) {
	*o = syncOrder{n: n, trees: make(chan []control.Resource, 1), quit: make(chan struct{}), done: make(chan struct{})}
	go o.run()
}

// see has a tree looked at. It is called by the publisher alone.
func (o *syncOrder) see(tree []control.Resource) {
	select {
	case <-o.trees:
	default:
	}
	o.trees <- tree
}

func (o *syncOrder) stop() {
	o.once.Do(func() { close(o.quit) })
	<-o.done
}

func (o *syncOrder) run() {
	defer close(o.done)
	for {
		select {
		case <-o.quit:
			return
		case tree := <-o.trees:
			o.look(tree)
		}
	}
}

// look makes what the engines do what the options say. An engine's answer leads
// to the next look, where others that wait for it are seen to.
func (o *syncOrder) look(tree []control.Resource) {
	all := volumesOf(tree)
	for _, x := range all {
		if wait := all.mustWait(x); dependency(x.r, x.d) != wait {
			o.tell(x, replication.CmdResyncAfter, wait)
		}
	}
	hold, free := all.ration(o.limit())
	for _, x := range hold {
		o.tell(x, replication.CmdResyncLimit, true)
	}
	for _, x := range free {
		o.tell(x, replication.CmdResyncLimit, false)
	}
}

// ordered tells whether the order concerns a resource: a volume waits, or would have to.
func ordered(r *control.Resource) bool {
	for i := range r.Devices {
		if d := &r.Devices[i]; d.Disk != nil && d.Disk.ResyncAfter >= 0 || dependency(r, d) || (placed{r, d}).has(limited) {
			return true
		}
	}
	return false
}

// ordering are the volumes of a tree, by minor.
type ordering map[uint32]placed

type placed struct {
	r *control.Resource
	d *control.Device
}

func volumesOf(tree []control.Resource) ordering {
	all := ordering{}
	for i := range tree {
		for j := range tree[i].Devices {
			d := &tree[i].Devices[j]
			all[d.Minor] = placed{&tree[i], d}
		}
	}
	return all
}

func (o *syncOrder) tell(x placed, why replication.CmdKind, wait bool) {
	r, d := o.n.find(x.r.Name), x.d
	if r == nil {
		return
	}
	res := r.do(r.life, &replication.Command{Kind: why, Vol: int(d.Volume), Force: wait})
	if !res.Succeeded() && r.life.Err() == nil {
		r.log.Warn().Uint32("minor", d.Minor).Bool("wait", wait).Stringer("code", res.Code).Msg("order of resyncs")
	}
}

// dependency tells whether the resyncs of a volume wait, as its engine has it.
func dependency(r *control.Resource, d *control.Device) bool {
	return placed{r, d}.has(func(p *genl.PeerDeviceInfo) bool { return p.SuspDependency != 0 })
}

// has tells whether something is true of the volume toward any peer.
func (x placed) has(is func(*genl.PeerDeviceInfo) bool) bool {
	for i := range x.r.Connections {
		for j := range x.r.Connections[i].PeerDevices {
			if p := &x.r.Connections[i].PeerDevices[j]; p.Volume == x.d.Volume && is(&p.Info) {
				return true
			}
		}
	}
	return false
}

// mustWait follows resync-after from a volume: it has to wait while one on the
// way synchronises, or is kept from it. Mirrors _drbd_may_sync_now.
func (all ordering) mustWait(x placed) bool {
	if len(x.r.Connections) == 0 { // nobody to synchronise with
		return false
	}
	for hops := 0; hops < 1<<10; hops++ {
		if x.d.Disk == nil || x.d.Info.DiskState == genl.Diskless || x.d.Disk.ResyncAfter < 0 {
			return false
		}
		after, there := all[uint32(x.d.Disk.ResyncAfter)]
		if !there {
			return false
		}
		if after.has(busySyncing) {
			return true
		}
		x = after
	}
	return false // a circle, which the options can't make
}

// busySyncing tells whether a volume synchronises, or is kept from it.
func busySyncing(p *genl.PeerDeviceInfo) bool {
	return resyncs(p) || p.SuspUser|p.SuspPeer|p.SuspDependency != 0
}
