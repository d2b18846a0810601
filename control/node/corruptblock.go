package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/urbd/urbd/internal/pause"
	"github.com/urbd/urbd/internal/scrub/repair"
	"github.com/urbd/urbd/internal/view/protocol"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/checksum"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// This file answers the requests of a view's owner, or of an administrator, about a corrupt block.

// compareBackoff has the delays between the attempts of a comparison for which a view or an administrator waits.
var compareBackoff = pause.Backoff{First: 10 * time.Millisecond, Max: time.Second}

// forBlock makes the handler of such a request. It retries work, with backoff, for as long as its comparisons are
// interrupted.
func forBlock[T any](n *Node, work func(*resource, context.Context, protocol.Block, repair.Range) (T, error)) func(string, protocol.Block) (T, error) {
	return func(name string, b protocol.Block) (answer T, _ error) {
		r, err := n.viewedResource(name)
		if err != nil {
			return answer, err
		}
		block, err := r.rangeOfBlock(b)
		if err != nil {
			return answer, err
		}
		ctx, cancel := context.WithTimeout(r.lifetime, protocol.RepairTimeout)
		defer cancel()
		for backoff := compareBackoff; ; {
			if answer, err = work(r, ctx, b, block); !errors.Is(err, repair.ErrInterrupted) {
				return answer, err
			}
			if backoff.Wait(ctx) != nil {
				return answer, fmt.Errorf("%w. See 'urbdadm health %s'", err, name)
			}
		}
	}
}

// rangeOfBlock checks that a volume has a block. The last one may be short.
func (r *resource) rangeOfBlock(b protocol.Block) (repair.Range, error) {
	devices := r.status().Devices
	i := slices.IndexFunc(devices, func(d replication.DeviceStatus) bool { return d.Vol == b.Volume })
	switch {
	case i < 0:
		return repair.Range{}, fmt.Errorf("it has no volume %d", b.Volume)
	case b.Offset < 0 || b.Offset%unit.BlockSize != 0 || uint64(b.Offset) >= devices[i].Size.Bytes():
		return repair.Range{}, fmt.Errorf("volume %d has no block at offset %d", b.Volume, b.Offset)
	}
	return repair.Range{Offset: uint64(b.Offset), Bytes: uint32(min(unit.BlockSize, devices[i].Size.Bytes()-uint64(b.Offset)))}, nil
}

// findBlock returns the copy of a block that matches the given checksum, or nil if the good disks have other contents.
// If the local copy is bad, the comparison makes the core notice that, and the usual repair follows. A view need not
// wait for the repair.
func (r *resource) findBlock(ctx context.Context, b protocol.Block, block repair.Range) ([]byte, error) {
	fits := func(data []byte) bool {
		return len(data) == checksum.BlockBytes && checksum.Of(data) == checksum.Sum(b.Checksum)
	}
	data, err := r.copiesOf(b.Volume).Find(ctx, block, fits)
	if errors.Is(err, repair.ErrLost) {
		err = fmt.Errorf("no disk in reach has a good copy. 'urbdadm health %s' says what to do, and 'urbdadm scrub %[1]s' lists all such blocks. "+
			"'urbdadm checksums %[1]s/%d --copy-out %d --to FOLDER' gives you the bytes as they are", r.name(), b.Volume, b.Offset)
	}
	return data, err
}

func (r *resource) copiesOfBlock(ctx context.Context, b protocol.Block, block repair.Range) ([]protocol.Copy, error) {
	found, err := r.copiesOf(b.Volume).CopiesAsTheyAre(ctx, block)
	view := scrubbedResource{r}.View()
	var copies []protocol.Copy
	for _, c := range found {
		name := view.Names[c.Node]
		if name == "" {
			name = fmt.Sprint("node-", c.Node)
		}
		copies = append(copies, protocol.Copy{Node: name, IsLocal: c.Node == view.Self, IsCorrupt: c.IsCorrupt, IsUnreadable: c.HasGaps, Data: c.Data})
	}
	return copies, err
}

// acceptBlock declares the local copy of a block good, if it is readable but fails its checksum, and no other copy is
// good.
func (r *resource) acceptBlock(ctx context.Context, b protocol.Block, block repair.Range) ([]protocol.Copy, error) {
	copies, err := r.copiesOfBlock(ctx, b, block)
	own := slices.IndexFunc(copies, func(c protocol.Copy) bool { return c.IsLocal })
	switch {
	case err != nil:
		return nil, err
	case own < 0:
		return nil, errors.New("this node has no UpToDate disk. Run the command on the node whose copy is to count")
	case copies[own].IsUnreadable || slices.ContainsFunc(copies, protocol.Copy.IsGood):
		return copies, nil
	}
	if err := r.copiesOf(b.Volume).Forget(ctx, block, r.status().NodeID); err != nil {
		return nil, err
	}
	r.log.Warn().Int("volume", b.Volume).Int64("offset", b.Offset).Msg("an administrator has accepted a block that did not fit its checksum")
	r.requestRepair(volumeRange{b.Volume, block.Offset, block.Bytes})
	return copies, nil
}

// requestRepair has the Primary repair a range, whether or not the local disk has listed it as bad. It does not block.
func (r *resource) requestRepair(bad volumeRange) {
	s := r.status()
	primary := slices.IndexFunc(s.Conns, func(c replication.ConnStatus) bool { return c.Role == state.Primary })
	if s.Role == state.Primary {
		r.queueRepair(bad)
	} else if primary >= 0 {
		go func() { _ = r.sendNote(r.lifetime, s.Conns[primary].Peer, topicBadSector, bad) }() // The next read would ask again.
	}
}
