package node

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/node/bind"
	"github.com/urbd/urbd/internal/backup/unfinished"
	"github.com/urbd/urbd/internal/health/logbook"
	"github.com/urbd/urbd/internal/ondisk/knowndisks"
	"github.com/urbd/urbd/replication/disk"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
	"github.com/urbd/urbd/replication/unit"
)

// This file keeps a volume from attaching the wrong disk, or one that was used without urbd. Package knowndisks has the rules.

func (r *resource) knownAs(v *volume) knowndisks.Volume {
	r.mu.Lock()
	defer r.mu.Unlock()
	return knowndisks.Volume{Resource: r.name(), NodeID: r.opts.NodeID, Number: v.number}
}

// admitDisk refuses a backing device that is not the volume's. The admission is nil if the node keeps no records of its
// disks.
func (r *resource) admitDisk(v *volume, c *control.DiskConf, b *bind.Backing) (*knowndisks.Admission, error) {
	if err := r.n.checkNotAttached(v, b); err != nil || r.n.knownDisks == nil {
		return nil, err
	}
	candidate := &knowndisks.Candidate{Volume: r.knownAs(v), Minor: v.minor, Path: c.BackingDev, MetaPath: c.MetaDev,
		Data: knowndisks.IdentityOf(c.BackingDev), Meta: knowndisks.IdentityOf(c.MetaDev), Disk: b.Data, MetaData: b.MD, HasDisk: r.n.hasDisk}
	candidate.HalfRestored = unfinished.StampOf(r.n.cfg.VarLib, r.name(), v.number)
	// A recovery skips this check, because the machine has not booted since the last attach.
	candidate.IsInFstab = r.isServing() && knowndisks.ReadMountTable(knowndisks.Fstab).Names(c.BackingDev)
	return r.n.knownDisks.Admit(candidate)
}

// noteMountedDisks notes the lower disks that are mounted directly.
func (n *Node) noteMountedDisks() {
	if n.knownDisks == nil {
		return
	}
	if err := n.knownDisks.NoteMounted(knowndisks.ReadMountTable(knowndisks.Mounts)); err != nil {
		n.cfg.Log.Warn().Err(err).Msg("a lower disk is mounted directly, and that could not be noted: compare the disks after its attach")
	}
}

// checkNotAttached refuses a backing device that another volume has attached. The exclusive open does not catch that,
// because the volumes of a daemon share their open files, as they must for a meta disk with several indexes.
func (n *Node) checkNotAttached(v *volume, b *bind.Backing) error {
	for _, r := range n.resourceList() {
		r.mu.Lock()
		i := slices.IndexFunc(r.volumes, func(o *volume) bool {
			return o != v && o.backing.Backing != nil && overlap(o.backing.Backing, b) != nil
		})
		var err error
		if i >= 0 {
			o := r.volumes[i]
			err = fmt.Errorf("open %s: %w: it is attached to %s", overlap(o.backing.Backing, b).Path(), unix.EBUSY, r.volumeName(o.number))
		}
		r.mu.Unlock()
		if err != nil {
			return err
		}
	}
	return nil
}

// overlap returns a device of b on which a and b would overwrite each other, or nil.
func overlap(a, b *bind.Backing) *disk.File {
	indexOf := func(x *bind.Backing) md.Placement { return max(x.MD.Placement, 0) } // Flexible meta data begin where index 0 does.
	switch {
	case b.Data == a.Data || b.Data == a.Meta:
		return b.Data
	case b.Meta == a.Data || b.Meta == a.Meta && indexOf(a) == indexOf(b):
		return b.Meta
	}
	return nil
}

// hasDisk reports whether a volume has a backing device open.
func (n *Node) hasDisk(name knowndisks.Volume) bool {
	r := n.find(name.Resource)
	if r == nil {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.ContainsFunc(r.volumes, func(v *volume) bool { return v.number == name.Number && v.backing.Backing != nil })
}

// refuseWrongDisk answers an attach of the wrong disk, and names the ways to go on.
func refuseWrongDisk(why *knowndisks.Refusal) control.Result {
	if why.Kind == knowndisks.Written || why.Kind == knowndisks.MaybeWritten {
		return refuseWrittenDisk(why)
	}
	if why.Kind == knowndisks.DamagedNote {
		return control.Result{Code: genl.ErrInvalidRequest, Info: []string{
			why.Why + ".",
			fmt.Sprintf("Check 'disk' and 'meta-disk' in the configuration. If the disk has the data of %[1]v as this node left them, run 'urbdadm accept-disk %[1]v'.", why.Volume),
			fmt.Sprintf("To use it as a blank disk, run 'urbdadm create-md %v': a peer then fills it.", why.Volume),
		}}
	}
	erases := "a peer then fills it"
	if why.Kind == knowndisks.OfOtherVolume {
		erases = "that gives up the other volume's data on it, and " + erases
	}
	return control.Result{Code: genl.ErrInvalidRequest, Info: []string{
		why.Why + ". Check 'disk' and 'meta-disk' in the configuration.",
		fmt.Sprintf("To use it as a blank disk, run 'urbdadm create-md %v': %s.", why.Volume, erases),
		fmt.Sprintf("Only if it has the data of %[1]v as this node left them, run 'urbdadm accept-disk %[1]v'.", why.Volume),
	}}
}

// refuseWrittenDisk answers an attach of a disk that was used without urbd. Either choice leads to a full resync.
func refuseWrittenDisk(why *knowndisks.Refusal) control.Result {
	info := []string{
		why.Why + ". Mount only the volume's own device, also in /etc/fstab.",
		fmt.Sprintf("To give up this disk's data, run 'urbdadm create-md %v' and 'urbdadm adjust %s': a peer then fills it.", why.Volume, why.Volume.Resource),
		fmt.Sprintf("To give up the data of all other disks instead, run 'urbdadm down %[2]s' on all nodes, 'urbdadm create-md %[1]v' on all that have a disk, "+
			"'urbdadm up %[2]s' on all, and 'urbdadm primary --force %[2]s' here.", why.Volume, why.Volume.Resource),
	}
	if why.Kind == knowndisks.MaybeWritten {
		info = append(info, fmt.Sprintf("Only if nothing has been written to it, run 'urbdadm accept-disk %v'.", why.Volume))
	}
	return control.Result{Code: genl.ErrInvalidRequest, Info: info}
}

// rememberDisk records which disk a volume has attached. The volume also works if that fails.
func (r *resource) rememberDisk(v *volume, a *knowndisks.Admission) {
	if a != nil {
		r.warnIfNotNoted(v, a.Remember())
	}
}

// rememberSize notes the size of a volume whose disk is being let go, so that create-md can warn of a smaller replacement.
func (r *resource) rememberSize(v *volume, size unit.Sector) {
	if r.n.knownDisks != nil {
		r.warnIfNotNoted(v, r.n.knownDisks.NoteSectors(r.knownAs(v), uint64(size)))
	}
}

func (r *resource) warnIfNotNoted(v *volume, err error) {
	if err != nil {
		r.log.Warn().EmbedObject(logbook.Finding.About(logbook.StateFile).Then("Make /var/lib/urbd writable, with room to spare.")).
			Err(err).Uint32("volume", v.number).
			Msg("the disk of the volume could not be noted, so the next attach may not recognise a wrong one")
	}
}

// sampleTimeout is how long the daemon waits for the samples of a disk, which may hang.
const sampleTimeout = time.Second

// rememberContents records samples of a data disk, by which the next attach detects writes that bypassed urbd. No
// engine uses the backing device any more.
func (r *resource) rememberContents(v *volume, b *bind.Backing) {
	if r.n.knownDisks == nil || r.n.hasSuccessor.Load() {
		return
	}
	// The reads may outlast b, so they have the devices open by themselves.
	data, dataErr := b.Data.Share()
	meta, metaErr := b.Meta.Share()
	name, written := r.knownAs(v), b.Data.RecentWrites()
	place := mdfile.Location{Device: meta, Placement: b.MD.Placement, Capacity: uint64(b.Meta.Size())}
	sampled := make(chan func() error, 1)
	go func() {
		var store func() error
		err := errors.Join(dataErr, metaErr)
		if err == nil {
			err = data.Sync() // Data that a failed disk has only in its cache would not match the samples after a power cut.
		}
		if err == nil {
			store, err = r.n.knownDisks.Sample(name, data, place, written)
		}
		for _, f := range []*disk.File{data, meta} {
			if f != nil {
				err = errors.Join(err, f.Close())
			}
		}
		r.warnIfNotNoted(v, err)
		sampled <- store
	}()
	timeout := time.NewTimer(sampleTimeout)
	defer timeout.Stop()
	select {
	case store := <-sampled:
		if store != nil {
			r.warnIfNotNoted(v, store())
		}
	case <-timeout.C:
		r.warnIfNotNoted(v, fmt.Errorf("%s does not answer within %v", b.Data.Path(), sampleTimeout))
	}
}

// rememberUse records the size and the latest writes of each attached disk, which the next daemon could not know.
func (r *resource) rememberUse() {
	for _, d := range r.status().Devices {
		v := r.volumeByNumber(d.Vol)
		if v == nil {
			continue
		}
		r.mu.Lock()
		b := v.backing.Backing
		var written []uint64
		if b != nil {
			written = b.Data.RecentWrites()
		}
		r.mu.Unlock()
		if b != nil {
			r.warnIfNotNoted(v, r.n.knownDisks.NoteUse(r.knownAs(v), uint64(d.Size), written))
		}
	}
}
