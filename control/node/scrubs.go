package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/jsonform"
	"github.com/urbd/urbd/internal/scrub"
	"github.com/urbd/urbd/internal/scrub/repair"
	"github.com/urbd/urbd/internal/scrub/scrubbed"
	"github.com/urbd/urbd/internal/view/protocol"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/compare"
	"github.com/urbd/urbd/replication/disk"
	"github.com/urbd/urbd/replication/engine"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// This file connects a resource with its scrub manager.

// BeginScrub begins a scrub of a resource, or goes on with one.
func (n *Node) BeginScrub(name string, o control.ScrubOptions, anew bool) control.Result {
	return n.withScrubs(name, func(k *scrub.Manager) error { return k.Begin(o, anew) })
}

// StopScrub stops the scrub of a resource, if one is under way.
func (n *Node) StopScrub(name string) control.Result {
	return n.withScrubs(name, func(k *scrub.Manager) error { k.Stop(); return nil })
}

// Scrubs returns what this node knows of the scrubs of a resource, as in genl.ResourceFacts.
func (n *Node) Scrubs(name string) string {
	if r := n.find(name); r != nil {
		return r.scrubFacts()
	}
	return ""
}

func (n *Node) withScrubs(name string, do func(*scrub.Manager) error) control.Result {
	r := n.find(name)
	if r == nil {
		return control.Code(genl.ErrResNotKnown)
	}
	if err := do(r.scrubs); err != nil {
		return control.Fail(genl.ErrInvalidRequest, "%v", err)
	}
	return control.OK()
}

func (r *resource) scrubFacts() string {
	text, err := jsonform.Marshal(r.scrubs.Scrubs())
	if err != nil {
		panic(fmt.Sprintf("node: the record of the scrubs: %v", err))
	}
	return string(text)
}

// saveOverwritten saves the blocks that the resync after a crash is about to change.
func (r *resource) saveOverwritten(self uint8, vol uint16, changes []engine.Overwritten) {
	if !r.n.keepsVotes() {
		return // The daemon stores nothing.
	}
	var blocks []scrubbed.Block
	for _, c := range changes {
		blocks = append(blocks, scrubbed.Block{Volume: uint32(vol), Offset: c.Offset, Winner: c.New, Losers: map[uint8][]byte{self: c.Old}})
	}
	r.rescued.Save(blocks)
}

// scrubbedResource is a scrub.Resource.
type scrubbedResource struct{ r *resource }

func (x scrubbedResource) Send(ctx context.Context, node uint8, n scrub.Note) error {
	return x.r.sendNote(ctx, node, topicScrub, n)
}

func (x scrubbedResource) Copies(volume uint32) repair.Volume {
	copies := x.r.copiesOf(int(volume))
	return func(ctx context.Context, q compare.Request, data []byte) (compare.Result, error) {
		seen, err := copies(ctx, q, data)
		if errors.Is(err, engine.ErrStopped) { // The next engine goes on.
			return compare.Result{Outcome: compare.Dropped}, nil
		}
		return seen, err
	}
}

func (x scrubbedResource) BlockOnDisk(number uint32, offset uint64) ([]byte, error) {
	r := x.r
	block, err := r.rangeOfBlock(protocol.Block{Volume: int(number), Offset: int64(offset)})
	if err != nil {
		return nil, err
	}
	lower, err := (*disk.File)(nil), errors.New("it has no disk")
	r.mu.Lock()
	if i := slices.IndexFunc(r.volumes, func(v *volume) bool { return v.number == number && v.backing.Backing != nil }); i >= 0 {
		lower, err = r.volumes[i].backing.Data.Share()
	}
	r.mu.Unlock()
	if err != nil {
		return nil, err
	}
	data := make([]byte, unit.BlockSize)
	_, err = lower.ReadAt(data[:block.Bytes], int64(offset))
	return data, errors.Join(err, lower.Close())
}

func (x scrubbedResource) Latencies(ctx context.Context) (sum scrub.Latencies, _ error) {
	volumes, err := x.r.currentEngine().Latencies(ctx)
	for _, v := range volumes {
		for kind, counts := range [][]uint64{v.Reads[:], v.Writes[:], v.Flushes[:]} {
			for i := range sum[kind].Counts {
				sum[kind].Counts[i] += counts[i]
			}
			sum[kind].Sum += counts[len(counts)-1]
		}
	}
	return sum, err
}

func (x scrubbedResource) View() scrub.View {
	r := x.r
	s := r.status()
	host, _ := os.Hostname() // Without a name, messages give the node-id.
	v := scrub.View{Home: r.home, Self: s.NodeID, Names: map[uint8]string{s.NodeID: host}, Primaries: bit(s.Role == state.Primary) << s.NodeID}
	for _, c := range s.Conns {
		if c.State == state.Connected {
			v.Connected |= 1 << c.Peer
			v.Capable |= bit(c.AnswersComparisons) << c.Peer
			v.Primaries |= bit(c.Role == state.Primary) << c.Peer
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.conns {
		v.Names[uint8(c.peer)] = c.net.Name
	}
	for _, vol := range r.volumes {
		v.Volumes = append(v.Volumes, r.scrubbedVolume(vol, s))
	}
	slices.SortFunc(v.Volumes, func(a, b scrub.Volume) int { return cmp.Compare(a.Number, b.Number) })
	return v
}

// scrubbedVolume describes a volume to the scrub manager. The caller holds r.mu.
func (r *resource) scrubbedVolume(vol *volume, s *replication.Status) scrub.Volume {
	ours := vol.snapshot(s, false)
	v := scrub.Volume{Number: vol.number, Bytes: ours.Stats.Size * 512,
		Disks: bit(!ours.Info.IntentionalDiskless) << s.NodeID, Good: bit(ours.Info.DiskState == genl.UpToDate) << s.NodeID}
	if ours.Disk != nil {
		v.Stamp = vol.stamp
	}
	if ours.Info.DiskState >= genl.Inconsistent {
		v.Checksums = vol.checksums
	}
	rate := uint64(math.MaxUint32)
	for _, c := range r.conns {
		var st *replication.ConnStatus
		if i := slices.IndexFunc(s.Conns, func(x replication.ConnStatus) bool { return uint32(x.Peer) == c.peer }); i >= 0 {
			st = &s.Conns[i]
		}
		theirs := peerDeviceSnapshot(vol, c, st)
		if isGood := theirs.Info.DiskState == genl.UpToDate && theirs.Info.ReplState != genl.Off; isGood || !theirs.Info.PeerIntentionalDiskless {
			v.Disks |= 1 << c.peer
			v.Good |= bit(isGood) << c.peer
			rate = min(rate, configuredRate(&theirs.Conf))
		}
	}
	if rate < math.MaxUint32 {
		v.Rate = rate << 10
	}
	return v
}
