package agent

import (
	"errors"
	"fmt"
	"os"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/provision/protocol"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
)

// This file makes a volume fit a backup that is slightly larger than it, without a larger disk. It coarsens the on-disk
// bitmap, so that each bit covers more bytes and the meta data shrink. If that is not enough, the volume also takes the
// space of the checksums.

// enlarge does StepEnlarge: it makes room for larger volumes on this node's disks. The Primary also grows the volumes.
func (a *agent) enlarge(q *protocol.RestoreRequest) (notes []string, err error) {
	r, err := a.running()
	if err != nil {
		return nil, err
	}
	tight := map[string]uint64{}
	for _, v := range protocol.AttachedVolumes(r) {
		need := q.Needs[v.Number]
		if need == 0 {
			continue
		}
		bytesPerBit, losesChecksums, err := coarsen(v, need, true)
		if err != nil {
			return nil, err
		}
		if losesChecksums {
			notes = append(notes, fmt.Sprintf("%s on %s gives up its checksums until it has grown.", v.Disk, a.survey.Name))
		}
		if bytesPerBit != 0 {
			tight[v.Disk] = need
			notes = append(notes, fmt.Sprintf("%s is taken down for a moment, and the bitmap on %s gets one bit for each %d KiB.", a.survey.Name, v.Disk, bytesPerBit>>10))
		}
	}
	if q.DryRun {
		return notes, nil
	}
	if len(tight) > 0 {
		if err := run(a.self, "down", a.job.Resource); err != nil {
			return nil, err
		}
		for disk, need := range tight {
			_, _, failure := coarsen(protocol.Volume{Disk: disk}, need, false)
			err = errors.Join(err, failure)
		}
		if err = errors.Join(err, run(a.self, "up", a.job.Resource)); err == nil {
			err = a.awaitPeers()
		}
	}
	if err != nil || r.Info.Role != genl.RolePrimary {
		return nil, err
	}
	if err := a.retryOnResource("primary"); err != nil {
		return nil, err
	}
	if err := a.retryOnResource("resize"); err != nil {
		return nil, err
	}
	return nil, a.growOverChecksums(q.Needs)
}

// growOverChecksums grows the volumes that are still too small into the space of their checksums. A disk gives up its
// checksums only for a resize that names a size. The second resize removes that size limit again.
func (a *agent) growOverChecksums(needs map[int]uint64) error {
	r, err := a.running()
	if err != nil {
		return err
	}
	for _, d := range r.Devices {
		need := needs[int(d.Volume)]
		if d.Stats.Size<<9 >= need || d.Disk == nil || d.Disk.DiskSize != 0 {
			continue
		}
		name := fmt.Sprintf("%s/%d", a.job.Resource, d.Volume)
		if err := a.retry("resize", name, fmt.Sprintf("--size=%ds", need>>9)); err != nil {
			return err
		}
		if err := a.retry("resize", name); err != nil {
			return err
		}
	}
	return nil
}

// coarsen gives a disk the bitmap that leaves need bytes for data, and returns its bytes per bit, or 0 if the disk
// already has the room. losesChecksums is true if the disk has checksums, and even this bitmap leaves no room for them.
func coarsen(v protocol.Volume, need uint64, dryRun bool) (bytesPerBit uint32, losesChecksums bool, _ error) {
	mode := os.O_RDWR
	if dryRun {
		mode = os.O_RDONLY
	}
	dev, err := openDisk(v.Disk, mode, false)
	if err != nil {
		return 0, false, err
	}
	defer dev.Close()
	tooSmall := fmt.Errorf("%s is too small even beside the smallest meta data. Make it larger", v.Disk)
	switch {
	case dev.size < need:
		return 0, false, tooSmall
	case v.MetaDisk != "":
		return 0, false, nil
	case dev.busy && !dryRun:
		return 0, false, protocol.InUseError(v.Disk)
	}
	f, err := mdfile.Open(mdfile.Location{Device: dev, Placement: md.Internal, Capacity: dev.size})
	if err != nil {
		return 0, false, fmt.Errorf("%s: %w. Run 'urbdadm resize' if the disk has grown", v.Disk, err)
	}
	shape := protocol.FitShape(f.Super.Shape(md.Internal, dev.size), need)
	losesChecksums = f.Super.ChecksumEpoch.IsActive() && (&protocol.ChecksumRequest{Needs: need}).DataCapacity(shape) == 0
	switch {
	case protocol.DataCapacity(shape) < need:
		return 0, false, tooSmall
	case shape.BytesPerBit == f.Super.BytesPerBit:
		return 0, losesChecksums, nil
	case !dryRun:
		_, err = f.Coarsen(shape.BytesPerBit)
	}
	return shape.BytesPerBit, losesChecksums, err
}
