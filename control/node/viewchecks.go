package node

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/scrub/repair"
	"github.com/urbd/urbd/internal/view/protocol"
	"github.com/urbd/urbd/internal/view/views"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/compare"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// This file checks that the local data are fit for a frozen view, and repairs the bad sectors that the view's reader
// meets.

// checkPeersAnswer sends a request to every reachable good disk, so that each either answers or loses its connection. A
// Secondary would otherwise notice only at its next ping that it is cut off, and its Primary may have gone on by then.
func (r *resource) checkPeersAnswer(ctx context.Context) error {
	s := r.status()
	if s.Role == state.Primary || len(s.Devices) == 0 {
		return nil
	}
	if _, err := r.currentEngine().Compare(ctx, s.Devices[0].Vol, compare.Request{Kind: compare.Holes, Bytes: unit.BlockSize}, nil); err != nil {
		return fmt.Errorf("it is not known whether this node has the present data, because its peers do not answer: %w. See urbdadm health", err)
	}
	return nil
}

// checkCurrent refuses a view whose data may have been out of date when it was opened.
func checkCurrent(o *views.Opened) error {
	switch {
	case !o.Answer.HasQuorum:
		return errors.New("this node has no quorum, so its data may be old. Use a node that has quorum")
	case slices.ContainsFunc(o.View.Facts, func(f replication.VolumeFacts) bool { return f.MayBeBehind }):
		return errors.New("another node may have gone on without this one, so its data may be old. " +
			"Use the Primary, or connect the nodes. If the others are lost, --force takes the data as they are")
	}
	return nil
}

// divergentBlocks compares again the blocks in which the last scrubs have left differences, because applications may
// have written them since. It refuses a disk that is outvoted, and returns the blocks in which no disk is known to be
// right.
func (r *resource) divergentBlocks(ctx context.Context) (suspect []protocol.Range, _ error) {
	self, known := r.status().NodeID, r.scrubs.Scrubs()
	outvoted := fmt.Errorf("a scrub has found wrong blocks on this node's disk. Use another node, or run 'urbdadm scrub %s --repair'", r.name())
	scrubs := []*control.Scrub{known.Complete}
	if known.Latest != nil && (known.Complete == nil || known.Latest.ID > known.Complete.ID) {
		scrubs = append(scrubs, known.Latest)
	}
	for _, s := range scrubs {
		if s == nil {
			continue
		}
		if s.Outvoted&(1<<self) != 0 && !s.ListsAllLeft() {
			return nil, outvoted
		}
		for _, listed := range s.Blocks {
			wasOutvoted := listed.Outvoted&(1<<self) != 0
			if !listed.Differs || listed.Outvoted != 0 && !wasOutvoted {
				continue
			}
			place := protocol.Range{Volume: int(listed.Volume), Offset: int64(listed.Offset), Length: int64(listed.Bytes)}
			switch isCompared, differs := r.compareAgain(ctx, place); {
			case wasOutvoted && (differs || !isCompared):
				return nil, outvoted
			case differs: // Without a second disk in reach, this copy is the best that a backup can get.
				suspect = append(suspect, place)
			}
		}
	}
	return suspect, nil
}

// compareAgain reports whether at least two disks were compared in a range, and whether they differ.
func (r *resource) compareAgain(ctx context.Context, p protocol.Range) (isCompared, differs bool) {
	const maxCompared = 4 * repair.ExtentBytes // A view does not wait for more, so only the beginning of a longer range is compared.
	report, err := r.copiesOf(p.Volume).Compare(ctx, repair.Range{Offset: uint64(p.Offset), Bytes: uint32(min(p.Length, maxCompared))})
	return err == nil && report.Copies > 1 && p.Length <= maxCompared, slices.ContainsFunc(report.Blocks, repair.Block.Differs)
}

// repairForView returns when a range that the owner of a view could not read is repaired. The comparison makes the core
// notice the bad sector, and the usual repair follows.
func (r *resource) repairForView(p protocol.Range) error {
	ctx, cancel := context.WithTimeout(r.lifetime, protocol.RepairTimeout)
	defer cancel()
	if p.Offset < 0 || p.Length <= 0 {
		return errors.New("that range is not within a volume")
	}
	s := r.status()
	i := slices.IndexFunc(s.Devices, func(d replication.DeviceStatus) bool { return d.Vol == p.Volume })
	if i < 0 || uint64(p.Offset) >= s.Devices[i].Size.Bytes() {
		return errors.New("the volume has changed meanwhile")
	}
	first, end := unit.Outward(unit.SectorsOf(uint64(p.Offset)), unit.SectorsOf(uint64(min(p.Length, 8*repair.ExtentBytes)+unit.SectorSize-1)))
	span := compare.Span{From: first.Sector(), End: min(end.Sector(), s.Devices[i].Size)}
	isCompared := false
	for backoff := compareBackoff; ; {
		s := r.status()
		isInUse, err := r.diskIsInUse(ctx, s, p.Volume)
		switch {
		case err != nil:
			return err
		case !isInUse: // A drive that is busy with a bad sector may be detached as hung for a while.
			isCompared = false
		case !isCompared:
			if isCompared, err = r.compareForView(ctx, p.Volume, span); err != nil {
				return err
			}
		case !listsUnreadable(s, p.Volume, span):
			return nil
		case s.Role != state.Primary && !slices.ContainsFunc(s.Conns, func(c replication.ConnStatus) bool { return c.Role == state.Primary }):
			return errors.New("it is repaired as soon as a node is Primary. Until then, use another node")
		}
		if err := backoff.Wait(ctx); err != nil {
			return fmt.Errorf("it is not repaired yet: %w. See 'urbdadm health %s'", err, r.name())
		}
	}
}

// diskIsInUse reports whether the local disk takes part in comparisons. It returns an error if the disk is detached and
// will not be reattached.
func (r *resource) diskIsInUse(ctx context.Context, s *replication.Status, volume int) (bool, error) {
	i := slices.IndexFunc(s.Devices, func(d replication.DeviceStatus) bool { return d.Vol == volume })
	if i < 0 {
		return false, errors.New("the volume has changed meanwhile")
	}
	if disk := s.Devices[i].Disk; disk > state.Failed || disk == state.Attaching {
		return disk == state.UpToDate, nil
	}
	v := r.volumeByNumber(volume)
	wasLeftBehind, err := r.currentEngine().DiskWasLeftBehind(ctx, uint16(volume))
	if err == nil && !wasLeftBehind && (v == nil || !r.awaitsReattach(v)) {
		err = fmt.Errorf("the disk was given up. See 'urbdadm health %s'", r.name())
	}
	return false, err
}

// compareForView makes the core notice the bad sectors of a range. It returns an error if one of them cannot be
// repaired.
func (r *resource) compareForView(ctx context.Context, volume int, span compare.Span) (isCompared bool, _ error) {
	report, err := r.copiesOf(volume).Compare(ctx, repair.Range{Offset: span.From.Bytes(), Bytes: uint32((span.End - span.From).Bytes())})
	switch {
	case err != nil && !errors.Is(err, repair.ErrInterrupted):
		return false, err
	case slices.ContainsFunc(report.Blocks, repair.Block.IsLost):
		return false, fmt.Errorf("no disk in reach can read it. See 'urbdadm health %s'", r.name())
	case slices.ContainsFunc(report.Blocks, repair.Block.Differs):
		return false, fmt.Errorf("the other copies differ there. Run 'urbdadm scrub %s'", r.name())
	}
	return err == nil, nil
}

func listsUnreadable(s *replication.Status, volume int, span compare.Span) bool {
	overlaps := func(bad compare.Span) bool { return bad.From < span.End && span.From < bad.End }
	return slices.ContainsFunc(s.Devices, func(d replication.DeviceStatus) bool {
		return d.Vol == volume && slices.ContainsFunc(d.Unreadable, overlaps)
	})
}
