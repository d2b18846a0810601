package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"time"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/link"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/proc/program"
	"github.com/urbd/urbd/internal/provision/confedit"
	"github.com/urbd/urbd/internal/remote"
	witnesslink "github.com/urbd/urbd/internal/witness/link"
)

// This file carries out the controller's requests (link.Verb) on a member, which is a node of a volume. Each request
// brings the volume's record: its definition, with its members, its phase and a generation that rises with each change.
// The node stores the record beside the disk. Every request may be repeated.
//
// In the handlers, v is the record of the request. c is a volume.Copy, which describes all that this node has of the
// volume: its stored record, its disk and its state. c is nil if the node has nothing. force, in another file, promotes
// the node with the last disk without quorum, and unforce demotes it again.

// Do carries out a request of the controller. It refuses a request whose record is older than the stored one.
func (a *Agent) Do(ctx context.Context, verb link.Verb, v *volume.Volume) error {
	do, isKnown := map[link.Verb]func(context.Context, *volume.Volume, *volume.Copy) error{
		link.Keep: a.keep, link.Format: a.format, link.Rejoin: a.rejoin,
		link.Trim: a.trim, link.Remove: a.remove, link.Force: a.force, link.Unforce: a.unforce}[verb]
	if !isKnown {
		return fmt.Errorf("this agent does not know the request %q. Wait for the end of the upgrade", verb)
	}
	if err := a.checkPool(); err != nil {
		return err
	}
	unlock, err := a.locks.Lock(ctx, v.ID)
	if err != nil {
		return err
	}
	defer unlock()
	c := held(v.ID)
	if err := checkNotStale(v, c); err != nil {
		return err
	}
	err = do(ctx, v, c)
	a.log.Info().Str("volume", v.ID).Uint64("generation", v.Generation).Err(err).Msg(string(verb))
	return err
}

// checkNotStale refuses a request that is older than the node's own record. c may be nil.
func checkNotStale(v *volume.Volume, c *volume.Copy) error {
	if c != nil && c.Record != nil && v.Phase != volume.Deleting && (c.Record.IsNewer(v) || c.Record.Number != v.Number) {
		return fmt.Errorf("this node has a later record of %s, or one with another number, and changes nothing", v.ID)
	}
	if c != nil && v.Phase == volume.Creating && (c.Record == nil || c.IsReady()) {
		return fmt.Errorf("%s is not new on this node, which changes nothing", v.ID)
	}
	return nil
}

// keep stores the record, and makes or enlarges the disk if this node is to have one.
func (a *Agent) keep(ctx context.Context, v *volume.Volume, c *volume.Copy) error {
	if v.Member(a.Node) == nil || v.Phase == volume.Deleting {
		return fmt.Errorf("this node is no member of %s", v.ID)
	}
	if v.Phase == volume.Ready && a.isFilling(v.ID) {
		return fmt.Errorf("%s is still being filled on this node", v.ID)
	}
	if c == nil && v.Phase == volume.Creating && v.Group != "" && v.HasDisk(a.Node) { // Group is a volume group of LVM.
		if err := a.checkNew(ctx, v); err != nil {
			return err
		}
	}
	if err := a.record(v, c); err != nil || !v.HasDisk(a.Node) {
		return err
	}
	if c == nil {
		return a.provide(ctx, v, 0)
	}
	return a.provide(ctx, v, c.DiskSize)
}

// record stores a record, unless another volume has its number.
func (a *Agent) record(v *volume.Volume, c *volume.Copy) error {
	if c == nil {
		a.space.Lock()
		defer a.space.Unlock()
		ids, err := heldIDs()
		if err != nil {
			return err
		}
		for _, id := range ids {
			if other := held(id); other != nil && other.Record != nil && other.Record.Number == v.Number {
				return fmt.Errorf("the number %d belongs to %s on this node", v.Number, id)
			}
		}
	}
	return records.Write(volume.RecordOf(v.ID), v)
}

// format is the only place that runs mkfs.
func (a *Agent) format(ctx context.Context, v *volume.Volume, c *volume.Copy) error {
	if c == nil || v.Phase != volume.Creating || v.Source != "" {
		return fmt.Errorf("%s is not being created on this node, and is not formatted", v.ID)
	}
	return a.writeFirst(ctx, v, func() error { return a.makeFileSystem(ctx, v) })
}

// rejoin brings up a volume that is still being created, after a reboot. The agent's background loop, Upkeep, brings up
// only ready volumes, because only the controller knows whether "urbdadm init" has ended.
func (a *Agent) rejoin(ctx context.Context, v *volume.Volume, c *volume.Copy) error {
	if c == nil || !c.IsConfigured || v.Phase != volume.Creating {
		return fmt.Errorf("%s is not being created on this node", v.ID)
	}
	if err := activate(ctx, v.ID); err != nil {
		return err
	}
	return adm(ctx, "adjust", v.ID)
}

// firstCopyTimeout bounds each wait for the peers of a new volume. A background task has no CSI call whose deadline
// would do that.
const firstCopyTimeout = 5 * time.Minute

func retryFor(ctx context.Context, timeout time.Duration, step func() error) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return retry(ctx, step)
}

// writeFirst promotes this node, calls write to give a new volume its content, waits until all disks have it, and
// demotes the node.
func (a *Agent) writeFirst(ctx context.Context, v *volume.Volume, write func() error) error {
	err := retryFor(ctx, firstCopyTimeout, func() error { return promote(ctx, v.ID) })
	if err == nil {
		err = write()
	}
	if err == nil {
		err = retryFor(ctx, firstCopyTimeout, func() error { return checkCopies(v) })
	}
	return errors.Join(err, a.release(context.WithoutCancel(ctx), v.ID))
}

func (a *Agent) makeFileSystem(ctx context.Context, v *volume.Volume) error {
	if v.FS == "" {
		return nil
	}
	device, err := a.device(ctx, v.ID)
	if err != nil {
		return err
	}
	// Both commands skip mkfs's discard, which would give up the space that is allocated for the disks.
	if v.FS == "xfs" {
		return program.Run(ctx, "mkfs.xfs", "-q", "-f", "-K", "-ssize=4096", device)
	}
	return program.Run(ctx, "mkfs.ext4", "-q", "-F", "-b4096", "-m0", "-Enodiscard", device)
}

// checkCopies returns an error until all disks of a new volume are UpToDate.
func checkCopies(v *volume.Volume) error {
	r, err := running(v.ID)
	if err != nil {
		return err
	}
	c := describe(&volume.Copy{}, r)
	for _, m := range v.Members {
		// IsGood means UpToDate. This node needs such a disk unless it is the tie-breaker, and so does each peer with a
		// disk.
		if peer, isPeer := c.Peers[m.Host]; !c.IsGood && !c.IsTieBreaker || isPeer && m.Disk && !peer.IsGood {
			return fmt.Errorf("the first copy to %s has not ended yet", m.Node)
		}
	}
	return nil
}

// trim removes the disk of a node that has become the tie-breaker, a member without a disk. It is no discard.
func (a *Agent) trim(ctx context.Context, v *volume.Volume, _ *volume.Copy) error {
	r, err := running(v.ID)
	if err != nil {
		return err
	}
	if v.HasDisk(a.Node) || !describe(&volume.Copy{}, r).IsTieBreaker {
		return fmt.Errorf("%s has not given its disk up on this node", v.ID)
	}
	return a.removeDisk(ctx, v)
}

// remove deletes the resource, the disk and the record from this node. It refuses while the node is a member of a ready
// volume, or a pod uses the volume here.
func (a *Agent) remove(ctx context.Context, v *volume.Volume, c *volume.Copy) error {
	switch {
	case c == nil:
		return nil
	case v.Phase == volume.Ready && v.Member(a.Node) != nil:
		return fmt.Errorf("this node is a member of %s, which is not being deleted", v.ID)
	}
	if err := a.endJobs(ctx, v.ID); err != nil {
		return err
	}
	r, err := running(v.ID)
	if err != nil {
		return err
	}
	isPrimary := r != nil && r.Info.Role == genl.RolePrimary
	switch {
	case isPrimary && c.Record != nil && !c.IsReady():
		err = a.release(ctx, v.ID)
	case isPrimary && !r.Devices[0].Info.HasQuorum:
		// No peer will ever tell this node that it is replaced, and the kubelet cannot unmount while I/O waits.
		err = adm(ctx, "secondary", "--force", v.ID)
	case isPrimary:
		return fmt.Errorf("%s is still staged on this node. End its pods", v.ID)
	}
	if err == nil && c.IsConfigured {
		err = a.destroy(ctx, v)
	} else if err == nil && r != nil {
		err = fmt.Errorf("%s is up without its file. Run 'urbdsetup down %[1]s' on this node", v.ID) // Its configuration file is gone.
	}
	if err != nil {
		return err
	}
	if err := a.removeDisk(ctx, v); err != nil {
		return err
	}
	return removeFile(volume.RecordOf(v.ID))
}

// destroy removes the resource from this node. When the whole volume is deleted, it also asks the witness to forget the
// resource. Asking once would not do, because any member that is still up registers the resource again. So every member
// asks, and the last one's request stands.
func (a *Agent) destroy(ctx context.Context, v *volume.Volume) error {
	file, err := readConfig(v.ID)
	if err == nil {
		err = adm(ctx, "destroy", v.ID, "--only-here", "--yes")
	}
	if witness, _ := file.Witness(); err == nil && witness != nil && v.Phase != volume.Ready {
		if err := dismiss(ctx, witness); err != nil {
			a.log.Warn().Str("volume", v.ID).Err(err).Msg("the witness was not told to forget the volume")
		}
	}
	return err
}

// dismiss asks the witness to forget the resource.
func dismiss(ctx context.Context, w *confedit.Witness) error {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second) // The witness may be gone.
	defer cancel()
	for _, text := range w.Keys { // Any key will do.
		key, err := witnesslink.ParseKey(text)
		if err != nil {
			return err
		}
		return witnesslink.Remove(ctx, w.Address, key)
	}
	return nil
}

// Plan serves this node's part of an "urbdadm init" or "urbdadm apply" that runs on the controller. It starts "urbdadm
// init-node", as ssh would, confines it to the volume, and connects it to the stream. It does nothing if the node does
// not have the volume.
func (a *Agent) Plan(ctx context.Context, id string, stream io.ReadWriter) {
	unlock, err := a.locks.Lock(ctx, id)
	if err != nil {
		return
	}
	a.countSessions(id, 1)
	defer a.countSessions(id, -1)
	c := held(id)
	unlock()
	if c == nil {
		return
	}
	// A context would kill the process in the middle of a step. Without one, it exits between two steps when the stream
	// ends.
	node := exec.Command("urbdadm", remote.Verb, "--only", id+":"+volume.DiskOf(id))
	node.Stdout, node.Stderr, node.WaitDelay = stream, os.Stderr, time.Second
	in, err := node.StdinPipe()
	if err == nil {
		go func() {
			_, _ = io.Copy(in, stream) // The caller closes the stream.
			_ = in.Close()
		}()
		err = node.Run()
	}
	if err != nil {
		a.log.Warn().Str("volume", id).Err(err).Msg("urbdadm init-node has failed")
	}
}

// countSessions changes the count of a volume's running calls of Plan by the given amount, and returns the new count.
func (a *Agent) countSessions(id string, more int) int {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.sessions[id] += more
	if a.sessions[id] == 0 {
		delete(a.sessions, id)
	}
	return a.sessions[id]
}
