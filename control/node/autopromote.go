package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/engine"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/ublk"
	"github.com/urbd/urbd/ublk/nbd"
)

// This file implements auto-promote: it admits applications that use a device of a Secondary. autodemote.go demotes the
// resource again after the last close.
//
// Nothing here takes the admin lock. The holder of that lock may be waiting for a page cache to be written out, and
// those writes may be waiting for this code.

// openPause is the pause between two tries of an open. The open has to poll, because a peer does not
// announce that its reader has gone.
const openPause = 50 * time.Millisecond

// admitClient admits or refuses a new client of a minor's socket. It serves as the nbd.Gate.
func (n *Node) admitClient(ctx context.Context, minor uint32, who nbd.Client) error {
	r, _ := n.findMinor(minor)
	if r == nil {
		return errGone
	}
	if err := r.refuseHalfRestored(minor); err != nil {
		return err
	}
	err := r.open(ctx, minor, !who.ReadOnly, fmt.Sprintf("%s (pid %d)", who.Name, who.PID), r.autoPromoteTimeout())
	if err != nil && r.lifetime.Err() != nil {
		// The client is not refused: it is about to go to the next daemon, together with the socket.
		<-ctx.Done()
	}
	return err
}

// admitOpener admits a program that was seen to have a block device open. If it is refused, the refusal is
// logged and its requests fail.
//
// The program does not wait for this function, and it exits at once if the read-only flag refuses its
// write. So the promotion neither waits for a peer nor begins after the program has gone. Otherwise the
// loss of the peer could promote this node for a user that no longer exists.
func (r *resource) admitOpener(id int, write bool) {
	who := fmt.Sprintf("an opener of %s", ublk.BlockPath(id))
	if write && !r.isPrimary() {
		if rv := r.status().MayWrite; !rv.OK() {
			_ = r.refuseOpen(who, write, control.Code(genl.RetCode(rv)))
			return
		}
		use := r.n.uses([]*resource{r})[uint32(id)]
		if !use.Open {
			return
		}
		write = use.Writes()
	}
	_ = r.open(r.lifetime, uint32(id), write, who, 0)
}

// onAccessQuery answers a question of the core about the users of the devices. The core asks in three cases: a request
// has reached a Secondary from a program whose open was not seen, a peer wants to become Primary, or a peer wants to
// disconnect.
func (r *resource) onAccessQuery(e *engine.Engine, k replication.AccessQuery) {
	r.spawn(func() {
		if k.Promotion {
			_, _ = e.Command(r.lifetime, &replication.Command{Kind: replication.CmdOpeners, Peer: k.Peer, Openers: r.countOpeners(k.Peer)})
			return
		}
		if k.Disconnect {
			r.catchUpWithLastClose(r.lifetime)
			_, _ = e.Command(r.lifetime, &replication.Command{Kind: replication.CmdCloseChecked, Peer: k.Peer})
			return
		}
		answer := &replication.Command{Kind: replication.CmdAdmit, Vol: k.Vol}
		refusal := errGone
		if v := r.volumeByNumber(k.Vol); v != nil {
			refusal = r.admitRequest(v, k.Write)
			if refusal != nil && !k.Write && r.lifetime.Err() == nil {
				r.noteRefusedRead(v)
				defer r.forgetFileSystems() // The answer also fails the reads that arrive until then.
			}
		}
		if refusal != nil {
			answer.Refused = &k
		}
		if r.lifetime.Err() != nil {
			return // The request is issued again to the next engine.
		}
		if _, err := e.Command(r.lifetime, answer); err == nil && k.Write && answer.Failed > 0 {
			r.countRefusedWrites(uint32(k.Vol), answer.Failed, refusal)
		}
	})
}

var errReadOnly = errors.New("the device is read-only")

// admitRequest promotes the resource or makes it a reader, so that it can serve a request. The error says
// why the request has to fail.
func (r *resource) admitRequest(v *volume, write bool) error {
	who, mount := fmt.Sprintf("a request for volume %d", v.number), r.mountCommand(v)
	if !write && mount != 0 {
		r.awaitPeerForMount(mount)
		_ = r.releaseStaleUsers(r.lifetime) // If they are still there, the read is refused below.
	}
	use, s := r.n.uses([]*resource{r})[v.minor], r.status()
	if !write && s.Staleness != replication.NotStale && s.MayRead.OK() {
		// A program gets the new data. A file system would mix them with the old ones in its caches, and a new mount
		// would share those caches.
		users := r.n.tracker()
		if mount != 0 || s.Staleness == replication.Stale && users != nil && users.HasFileSystem(int(v.minor)) {
			return r.refuseOpen(who, false, control.Code(genl.SSDeviceInUse))
		}
		return r.open(r.lifetime, v.minor, false, who, 0)
	}
	readOnly := r.isReadOnly(v)
	if err := r.open(r.lifetime, v.minor, write || use.Writes(), who, r.promotionTimeoutOfRequest()); err != nil {
		if write || use.Writes() {
			r.mu.Lock()
			r.refusedIO.writerRefusedAt = time.Now()
			r.mu.Unlock()
		}
		return err
	}
	if write || !readOnly {
		return nil
	}
	// A device that stays read-only because a peer is not connected may still be read by programs. Otherwise the obstacle
	// has gone only a moment ago. mount(8) has found the device read-only, or is about to, and would settle for a read-only
	// mount that its user has not asked for. So the read with which mount probes the device waits until the device is
	// writable, and a read of the kernel fails.
	if use.Descriptor && (mount == 0 && r.status().MayWrite == state.SSNeedConnection || r.awaitWritable(v)) {
		return nil
	}
	return errReadOnly
}

// autoPromoteTimeout returns the option auto-promote-timeout.
func (r *resource) autoPromoteTimeout() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	return time.Duration(r.opts.AutoPromoteTimeout) * 100 * time.Millisecond
}

// promotionTimeoutOfRequest returns how long a request may wait for a promotion. In a series of refused requests only
// the first one waits, because with DRBD their open would have waited only once.
func (r *resource) promotionTimeoutOfRequest() time.Duration {
	timeout := r.autoPromoteTimeout()
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.refusedIO.writerRefusedAt) < time.Second {
		return 0
	}
	return timeout
}

// open makes the resource Primary for a writer of a minor, or a reader otherwise. The error says why that is
// refused. Mirrors drbd_open.
func (r *resource) open(ctx context.Context, minor uint32, write bool, who string, timeout time.Duration) error {
	defer r.reconcileSoon() // The opener may have gone meanwhile.
	if back, _ := r.recoveryState(); back != nil && !r.isPrimary() {
		select {
		case <-back:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	for end := time.Now().Add(timeout); ; {
		if r.n.socketPath(minor) != "" { // The new client keeps followLastClose from seeing that the old ones have gone.
			_ = r.releaseStaleUsers(ctx) // If they are still there, the core refuses a writer.
		}
		res := r.withRoleLock(ctx, func() control.Result { return r.tryOpen(minor, write, who) })
		if res.Succeeded() {
			return nil
		}
		if worthWaiting(res.Code, write) && !time.Now().After(end) && r.sleep(ctx, openPause) {
			continue
		}
		if r.lifetime.Err() != nil { // This is no refusal: the next daemon will decide.
			return errGone
		}
		return r.refuseOpen(who, write, res)
	}
}

// worthWaiting reports whether an open should wait for the cause of a refusal to go away. A reader waits
// for few causes, because it is usually a program that scans all disks.
func worthWaiting(code genl.RetCode, write bool) bool {
	switch code {
	case genl.SSInTransientState, genl.SSConcurrentStChg:
		return true
	case genl.SSTwoPrimaries, genl.SSNoUpToDateDisk, genl.SSNeedConnection, genl.SSNoQuorum, genl.SSPrimaryReader, genl.SSCWFailedByPeer:
		return write
	}
	return false
}

// tryOpen makes one attempt of open. The caller holds roleMu.
func (r *resource) tryOpen(minor uint32, write bool, who string) control.Result {
	r.openCount.Add(1)
	if r.isPrimary() {
		return control.OK()
	}
	if !r.isServing() {
		return control.Fail(genl.SSInTransientState, "it is being recovered: try again")
	}
	if why := r.whyOpensFail(); why != "" {
		return control.Fail(genl.ErrInvalidRequest, "%s: urbdadm primary", why)
	}
	if r.hasDroppedDevice() {
		return control.Fail(genl.ErrInvalidRequest, "its devices are being taken away from their users: try again")
	}
	if err := r.refuseHalfRestored(minor); err != nil {
		return control.Fail(genl.ErrInvalidRequest, "%v", err)
	}
	if res := r.refuseIfBlank(); !res.Succeeded() {
		return res
	}
	if !r.devicesFit() {
		return control.Fail(genl.ErrInvalidRequest, geometryChangedMessage)
	}
	if !write {
		return r.setReading(true)
	}
	if res := r.refusePossibleFormat(minor); !res.Succeeded() {
		return res
	}
	if res := r.refuseEarlyOpener(); !res.Succeeded() {
		return res
	}
	res := r.promoteCore(openedPrimary, false)
	if res.Succeeded() {
		r.log.Info().Str("by", who).Msg("auto-promoted")
	}
	return res
}

// whyOpensFail returns the reason why every open fails on a Secondary, whatever the states of its disks
// and peers are. It returns "" if an open may succeed.
func (r *resource) whyOpensFail() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case !r.opts.AutoPromote:
		return "auto-promote is off"
	case r.role == forcedSecondary:
		return "it was demoted by force, and its users of that time are not known to have closed it"
	}
	return ""
}

// setReading tells the core whether applications read on this Secondary. The caller holds roleMu.
func (r *resource) setReading(is bool) control.Result {
	kind := replication.CmdEndReading
	if is {
		kind = replication.CmdBeginReading
	} else {
		r.forgetFileSystems()
	}
	res := r.command(r.lifetime, &replication.Command{Kind: kind})
	if res.Succeeded() {
		r.reading.Store(is)
	}
	return res
}
