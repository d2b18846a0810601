package node

import (
	"bytes"
	"errors"
	"slices"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/disk"
	"github.com/urbd/urbd/replication/state"
)

// This file keeps auto-promote from letting a program format a volume that only seemed to be blank.
//
// A storage driver opens a volume to see whether it may use it, runs blkid, and formats the volume if blkid finds
// nothing. DRBD stops that driver at the open. ublk cannot refuse an open, and blkid reports a disk that cannot be read
// as blank. If the peer is demoted just then, as it is when a pod moves, mkfs would promote this node and destroy the
// data.
//
// The daemon cannot tell mkfs from other programs. So after a refused read, no program promotes the node for a while. A
// file system that the kernel mounts still does, because it relies only on what it has read itself. Its requests have a
// flag that no program can set (see openers.Trap), so the daemon need not see any process.

// formatGuardPeriod is how long a refused read keeps programs from promoting the node. A storage driver may queue a mkfs behind
// others for minutes.
const formatGuardPeriod = 10 * time.Minute

// noteRefusedRead starts or extends the format guard of a volume. It is called before the reader gets its error, so
// that the journal has the guard for the next daemon too.
func (r *resource) noteRefusedRead(v *volume) {
	if r.n.socketPath(v.minor) != "" {
		return // A socket refuses the open.
	}
	const step = time.Second // A scan has many reads, and the journal is written for the first.
	now := sinceBoot()
	r.mu.Lock()
	isNews := r.refusedIO.guardedUntil[v.number] < now+formatGuardPeriod
	if isNews {
		r.refusedIO.setGuardedUntil(v.number, now+formatGuardPeriod+step)
	}
	r.mu.Unlock()
	if isNews {
		r.updateJournal()
	}
}

func (io *refusedIO) setGuardedUntil(vol uint32, until time.Duration) {
	if io.guardedUntil == nil {
		io.guardedUntil = map[uint32]time.Duration{}
	}
	io.guardedUntil[vol] = until
}

// forgetRefusedReads ends the format guard of all volumes. It is called at a promotion, which writes the journal.
func (r *resource) forgetRefusedReads() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.refusedIO.guardedUntil = nil
}

// forgetFileSystems discards the evidence that a kernel file system uses the devices. It is called when the volumes are
// closed, cannot be read, or are open for a program to write.
func (r *resource) forgetFileSystems() {
	if users := r.n.tracker(); users != nil {
		users.ForgetFileSystems(r.deviceIDs())
	}
}

// refusePossibleFormat refuses a promotion for the user of a minor if a volume may have looked blank although it has data.
// All volumes count, because a Primary lets each of them be written.
func (r *resource) refusePossibleFormat(minor uint32) control.Result {
	volumes, now := r.volumeList(), sinceBoot()
	r.mu.Lock()
	guarded := slices.DeleteFunc(slices.Clone(volumes), func(v *volume) bool { return r.refusedIO.guardedUntil[v.number] <= now })
	r.mu.Unlock()
	if len(guarded) == 0 || r.n.socketPath(minor) != "" || r.isUsedByFileSystem(minor) {
		return control.OK()
	}
	// If the core refuses the promotion anyway, the writer gets the core's reason, and may wait for that to go away.
	if rv := r.status().MayWrite; !rv.OK() {
		return control.Code(genl.RetCode(rv))
	}
	if guarded = slices.DeleteFunc(guarded, r.beginsWithZeroes); len(guarded) == 0 {
		return control.OK()
	}
	r.noteRefusedRead(guarded[0]) // This extends the guard, so that a program which keeps trying does not outlast it.
	return control.Fail(genl.ErrInvalidRequest, "a read of volume %d was refused, so the volume may have looked blank although it has data: "+
		"mount it, or run 'urbdadm primary %s' and look at it again", guarded[0].number, r.name())
}

// isUsedByFileSystem reports whether the kernel has read a file system on a minor since a program was last seen to
// write there. The daemon may learn of a program's open only after the program has ended, and must not mistake that
// open for the file system's.
func (r *resource) isUsedByFileSystem(minor uint32) bool {
	users, use := r.n.tracker(), r.n.uses([]*resource{r})[minor]
	if use.Descriptor && use.Writable {
		r.forgetFileSystems()
		return false
	}
	return users != nil && users.HasFileSystem(int(minor))
}

// beginsWithZeroes reports whether the first MiB of a volume really is blank. A new volume may then be formatted in
// spite of the guard.
func (r *resource) beginsWithZeroes(v *volume) bool {
	const probedBytes = 1 << 20
	isGood := func(d replication.DeviceStatus) bool { return d.Vol == int(v.number) && d.Disk == state.UpToDate }
	if !slices.ContainsFunc(r.status().Devices, isGood) {
		return false
	}
	data := r.shareDataDisk(v)
	if data == nil {
		return false
	}
	isZero := make(chan bool, 1)
	go func() { // The disk may hang.
		head := make([]byte, probedBytes)
		_, err := data.ReadAt(head, 0)
		isZero <- errors.Join(err, data.Close()) == nil && bytes.Count(head, []byte{0}) == probedBytes
	}()
	select {
	case is := <-isZero:
		return is
	case <-time.After(sampleTimeout):
		return false
	}
}

// shareDataDisk returns a volume's data disk for the caller to close, or nil if it has none that works.
func (r *resource) shareDataDisk(v *volume) *disk.File {
	r.mu.Lock()
	defer r.mu.Unlock()
	if v.backing.Backing == nil {
		return nil
	}
	data, _ := v.backing.Data.Share()
	return data
}
