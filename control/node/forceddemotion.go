package node

import (
	"context"
	"errors"
	"slices"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/health/logbook"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/engine"
	"github.com/urbd/urbd/replication/state"
)

// After a forced demotion no open succeeds until the users that were thrown out have closed their devices,
// because their caches are older than what a peer may write meanwhile.
//
// For a block device the kernel tells when that is: only then can its number be used again. A client of a
// socket that loses its connection may connect anew by itself, and go on as if nothing had happened. So
// such a client keeps its connection, on which every request fails. Where that connection has to be cut,
// we cannot know that its client has given up, and opens fail until the resource is promoted.

// keepSocketClients sets whether clients that are thrown out keep their connections.
func (r *resource) keepSocketClients(keep bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.refusedIO.keepsClients = keep
}

func (r *resource) keepsSocketClients() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.refusedIO.keepsClients
}

// awaitsThrownOutClients reports whether the socket of a volume stays until its clients have closed it.
func (r *resource) awaitsThrownOutClients(v *volume) bool {
	return v.dev != nil && v.dev.dropped && r.keepsSocketClients() && r.n.socketPath(v.minor) != "" && r.n.uses([]*resource{r})[v.minor].Open
}

// cutThrownOutClients ends the socket connections that clients have kept after a forced demotion. It is for
// commands that do not wait until those clients close their sockets. The caller holds the admin lock.
func (r *resource) cutThrownOutClients(ctx context.Context) {
	if slices.ContainsFunc(r.volumeList(), r.awaitsThrownOutClients) {
		r.keepSocketClients(false)
		_ = r.reconcileDevices(ctx) // An error is logged, and the work is tried again.
		return
	}
}

// allowOpensAgain lets programs open the devices again once all users that a forced demotion threw out have gone.
// The caller holds the admin lock.
func (r *resource) allowOpensAgain(ctx context.Context) {
	forced := r.currentRole() == forcedSecondary
	if r.isPrimary() || !forced && !r.status().FailIO {
		return
	}
	for _, v := range r.volumeList() {
		if v.dev == nil || v.dev.dropped || forced && r.n.socketPath(v.minor) != "" && !r.keepsSocketClients() {
			return
		}
	}
	r.withRoleLock(ctx, func() control.Result {
		if r.isPrimary() {
			return control.OK()
		}
		res := r.command(r.lifetime, &replication.Command{Kind: replication.CmdEndReading, Force: true})
		if res.Succeeded() {
			r.reading.Store(false)
			r.setRole(secondary)
		}
		return res
	})
}

// demoteForced carries out secondary --force. It writes out what can be written, demotes the core, and
// only then removes the devices. In this order, whatever the kernel still writes to a device that is going
// away fails and does not wait.
func (r *resource) demoteForced(ctx context.Context) control.Result {
	unwritten := r.writeOut(ctx)
	if r.currentRole() != forcedSecondary {
		// A Primary that has not resumed since its daemon was replaced may have lost clients already.
		r.keepSocketClients(r.isPrimary() && r.status().Role == state.Primary)
	}
	res := r.demoteAndEndReading(ctx, &replication.Command{Kind: replication.CmdSecondary, Force: true})
	if !res.Succeeded() {
		return res
	}
	r.thaw()
	if unwritten != nil {
		r.log.Warn().Err(unwritten).Msg("secondary --force: given up")
		res.Info = append(res.Info, "given up: "+unwritten.Error())
	}
	if err := r.forceRemoveDevices(ctx); err != nil {
		r.log.Error().Err(err).Msg("secondary --force: a block device could not be taken away")
		res.Info = append(res.Info, err.Error())
	}
	_ = r.reconcileDevices(ctx) // A device's number is free only when its last user has gone. This is tried again.
	r.commitChange()
	return res
}

// forceRemoveDevices removes the block devices of all volumes, whoever uses them. Only a socket stays
// while it has clients. If one device cannot be stopped, those that have been stopped are still deleted.
func (r *resource) forceRemoveDevices(ctx context.Context) error {
	vols := r.volumeList()
	var errs []error
	for _, v := range vols {
		if v.dev != nil && len(errs) == 0 && !r.awaitsThrownOutClients(v) {
			errs = appendError(errs, r.stopDevice(ctx, v))
		}
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	for _, v := range vols {
		if v.dev != nil && v.dev.stopped {
			errs = appendError(errs, r.deleteDevice(ctx, v))
		}
	}
	return errors.Join(errs...)
}

// demoteOutdatedPrimary forces a suspended Primary to become Secondary, after other nodes have gone on
// without it. byRecord says that the core knows this from the record, and not from a handshake.
func (r *resource) demoteOutdatedPrimary(byRecord bool) {
	res := r.n.change(r.lifetime, r.name(), func(r *resource) control.Result {
		isFresh := false
		s := r.statusVia(func(e *engine.Engine, ctx context.Context) (*replication.Status, error) {
			s, err := e.Status(ctx)
			isFresh = err == nil
			return s, err
		})
		resumes := r.isPrimary() && s.Role != state.Primary // Requests wait because the daemon was replaced.
		if !s.SuspQuorum && !s.SuspNoData && !s.FailIO && !resumes {
			return control.Result{Code: genl.NoError} // It has quorum or data again.
		}
		if byRecord && isFresh && !slices.ContainsFunc(s.Devices, func(d replication.DeviceStatus) bool { return d.Replaced }) {
			return control.Result{Code: genl.NoError} // The other node's promotion has been withdrawn (rule Withdrawal).
		}
		return r.demote(r.lifetime, true)
	})
	if !res.Succeeded() {
		r.log.Error().EmbedObject(logbook.Note).Strs("why", res.Info).
			Msg("on-suspended-primary-outdated: secondary --force failed, and is tried again at the next connect")
	}
}
