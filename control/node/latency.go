package node

import (
	"context"
	"sync"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/internal/timing"
	"github.com/urbd/urbd/replication/engine"
)

// Latencies implements timing.Source.
func (n *Node) Latencies() (all []timing.Volume) {
	resources := n.resourceList()
	found := make([][]timing.Volume, len(resources))
	var wg sync.WaitGroup
	for i, r := range resources { // Ask all at once, because each has to wait for its engine.
		wg.Go(func() { found[i] = r.latencies() })
	}
	wg.Wait()
	for _, volumes := range found {
		all = append(all, volumes...)
	}
	return all
}

// latencies returns the latencies of the resource's volumes. There are none while the engine is being
// replaced.
func (r *resource) latencies() (all []timing.Volume) {
	r.mu.Lock()
	e := r.engine
	r.mu.Unlock()
	if e == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), statusTimeout)
	defer cancel()
	measured, err := e.Latencies(ctx)
	if err != nil {
		return nil // The status command reports an engine that does not answer.
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, v := range r.volumes {
		for i := range measured {
			if m := &measured[i]; m.Vol == uint16(v.number) {
				all = append(all, timing.Volume{Resource: r.name(), Volume: v.number, Minor: v.minor,
					Requests: genl.DeviceLatency{Reads: m.Reads, Writes: m.Writes, Flushes: m.Flushes}, Peers: r.ackTimes(m)})
			}
		}
	}
	return all
}

func (r *resource) ackTimes(m *engine.VolumeLatency) (all []timing.Peer) {
	for _, c := range r.conns {
		for _, p := range m.Peers {
			if uint32(p.Node) == c.peer {
				all = append(all, timing.Peer{NodeID: c.peer, Name: c.net.Name, Times: genl.PeerDeviceLatency{Acks: p.Acks}})
			}
		}
	}
	return all
}
