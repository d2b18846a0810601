package agent

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/folders"
	"github.com/urbd/urbd/internal/ondisk/knowndisks"
	"github.com/urbd/urbd/internal/provision/protocol"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
)

// This file has the agent's steps that touch the disks of an existing resource: measuring them and preparing a new disk
// for "urbdadm apply", and erasing them for "urbdadm destroy".

// measure returns the size and the sector of a device, or nil. It reads nothing, because an attached disk may hang.
func measure(path string) *protocol.DiskFacts {
	f, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer f.Close()
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return nil
	}
	sector, _ := unix.IoctlGetInt(int(f.Fd()), unix.BLKSSZGET) // A file has no sectors, and sets no limit.
	return &protocol.DiskFacts{Size: uint64(size), Sector: uint32(sector)}
}

// measureAttached returns the largest sector of the attached disks of r, and the room that the last of them has now. The
// daemon knows only the room that it had at the attach.
func measureAttached(r *control.Resource) (sector uint32, room uint64) {
	for _, v := range protocol.AttachedVolumes(r) {
		now := r.Device(uint32(v.Number))
		d := protocol.DiskLayout{Data: measure(v.Disk), Meta: measure(v.MetaDisk), Slots: now.Facts.Slots}
		if now.Facts.WantsChecksums {
			d.Checksums = &protocol.ChecksumRequest{Needs: now.Stats.Size << 9}
		}
		if d.Data != nil {
			sector, room = max(sector, d.Data.Sector), d.Capacity()
		}
	}
	return sector, room
}

func (a *agent) openNewDisk(q *protocol.ChangeRequest, mode int) (nodeDisks, error) {
	a.job.Disk, a.job.MetaDisk, a.job.Slots = q.Volume.Disk, q.Volume.MetaDisk, q.Slots
	if err := a.surveyConfig(&protocol.Survey{Name: a.survey.Name, Addresses: a.survey.Addresses}); err != nil { // It refuses the disks of other resources.
		return nodeDisks{}, err
	}
	return a.openDisks(mode)
}

func (a *agent) examineNewDisk(q *protocol.ChangeRequest) (data, meta *protocol.DiskFacts, err error) {
	disks, err := a.openNewDisk(q, os.O_RDONLY)
	if err != nil {
		return nil, nil, err
	}
	defer disks.close()
	return a.examineDisks(disks, true)
}

// prepareDisk makes meta data. The old disk stays attached, unless the new one needs one of its devices.
func (a *agent) prepareDisk(q *protocol.ChangeRequest) error {
	r, err := a.state()
	if err != nil {
		return err
	}
	v := q.Volume
	isInTheWay := func(old protocol.Volume) bool {
		return old.Number == v.Number && (old.Disk == v.Disk || v.MetaDisk != "" && old.MetaDisk == v.MetaDisk)
	}
	if slices.ContainsFunc(protocol.AttachedVolumes(r), isInTheWay) {
		if err := run(a.self, "detach", fmt.Sprintf("%s/%d", a.job.Resource, v.Number)); err != nil {
			return err
		}
	}
	disks, err := a.openNewDisk(q, os.O_RDWR)
	if err != nil {
		return err
	}
	defer disks.close()
	data, meta, err := a.examineDisks(disks, true)
	if err != nil {
		return err
	}
	if !isAsPlanned(data, q.Disk) || !isAsPlanned(meta, q.MetaDisk) {
		return errors.New("a disk has changed or come into use since the plan was made, and was left as it is. Check it with 'lsblk'")
	}
	dev, shape := disks.metaDevice(q.Slots)
	if a.getsZeroedDisks() {
		q.ZeroesFrom = 0
	}
	if err := createMeta(dev, protocol.FitShape(shape, q.Need), q.Stamp, q.Checksums, protocol.SpareRoom{From: q.ZeroesFrom}); err != nil {
		return fmt.Errorf("making meta data on %s: %w", dev.Name(), err)
	}
	return nil
}

// isAsPlanned compares a device with what the plan has seen. The plan accepts a busy device only if the volume itself
// uses it, and such a device may have been written since.
func isAsPlanned(now, planned *protocol.DiskFacts) bool {
	return now == nil || !now.Busy && planned != nil && (planned.Busy || *now == *planned)
}

// eraseDisks erases the meta data of a resource that is down, and with wipe its data first. It reports what it has left
// untouched.
func (a *agent) eraseDisks(wipe bool) (notes []string, err error) {
	d, err := a.definition()
	h := d.Host(a.survey.Name)
	if err != nil || h == nil {
		return nil, err
	}
	for _, v := range h.Volumes {
		if v.Disk == "" {
			continue
		}
		whyNot, err := a.eraseVolume(h, v, wipe)
		if err != nil {
			return notes, fmt.Errorf("erasing %s: %w", v, err)
		}
		if whyNot != "" {
			notes = append(notes, fmt.Sprintf("%s was left as it is: %s.", v, whyNot))
		}
	}
	return notes, nil
}

// eraseVolume writes only to disks that the daemon would attach to the volume. A name such as /dev/sdb may have passed to
// another disk at a reboot.
func (a *agent) eraseVolume(h *protocol.Host, v protocol.Volume, wipe bool) (whyNot string, err error) {
	if v.IsIndexed {
		return "its meta data share their disk with others", nil
	}
	a.job.Disk, a.job.MetaDisk = v.Disk, v.MetaDisk
	disks, err := a.openDisks(os.O_RDWR)
	if err != nil {
		return err.Error(), nil
	}
	defer disks.close()
	metaDevice, shape := disks.metaDevice(1)
	if disks.data.busy || metaDevice.busy {
		return "it is in use", nil
	}
	f, err := mdfile.Open(mdfile.Location{Device: metaDevice, Placement: shape.Placement, Capacity: shape.Capacity})
	if err != nil {
		return "no meta data can be read there", nil
	}
	admission, err := knowndisks.Open(folders.VarLib).Admit(&knowndisks.Candidate{
		Volume: knowndisks.Volume{Resource: a.job.Resource, NodeID: uint32(h.ID), Number: uint32(v.Number)}, Minor: uint32(v.Minor),
		Path: v.Disk, MetaPath: metaDevice.Name(), Data: knowndisks.IdentityOf(v.Disk), Meta: knowndisks.IdentityOf(metaDevice.Name()),
		Disk: disks.data, MetaData: f, HasDisk: func(knowndisks.Volume) bool { return false }})
	if err == nil && admission.IsRecognised {
		err = a.followRename(admission.Former, h)
	}
	refusal, isRefused := errors.AsType[*knowndisks.Refusal](err)
	switch {
	case isRefused && (refusal.Kind == knowndisks.OfOtherVolume || refusal.Kind == knowndisks.DamagedNote || wipe):
		return refusal.Why, nil
	case err != nil && !isRefused:
		return "", err
	case wipe:
		end := disks.data.size
		if shape.Placement == md.Internal { // The meta data go last, so that an interrupted wipe can be repeated.
			end = f.Layout.MaxData.Bytes()
		}
		if err := zeroOut(disks.data, 0, end); err != nil {
			return "", err
		}
		if err := f.Wipe(); err != nil {
			return "", err
		}
		if shape.Placement != md.Internal {
			end = 0
		}
		return "", zeroOut(metaDevice, end, metaDevice.size) // The bitmap and the checksums are left of the meta data.
	}
	return "", f.Wipe()
}

// zeroOut has the kernel write zeroes from start up to end. Unlike a discard, that leaves nothing to be read.
func zeroOut(dev *blockDevice, start, end uint64) error {
	if err := unix.Fallocate(int(dev.Fd()), unix.FALLOC_FL_ZERO_RANGE, int64(start), int64(end-start)); err != nil {
		return err
	}
	return dev.Sync()
}
