package node

import (
	"context"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/node/internal/frontend"
	"github.com/urbd/urbd/replication"
)

// SuspendIO implements control.Backend. The suspension is journalled before the core is told. If the
// daemon ends in between, the caller gets no answer, and must not find that I/O goes on.
func (n *Node) SuspendIO(ctx context.Context, minor uint32, p genl.SuspendIOParms) control.Result {
	return n.changeVolume(ctx, minor, func(r *resource, v *volume) control.Result {
		if p.BdevFreeze {
			if err := r.freeze(ctx); err != nil {
				return control.Fail(genl.ErrInvalidRequest, "%v. I/O is not suspended; --bdev-freeze=no does without writing", err)
			}
		}
		r.setSuspend(true)
		return r.command(ctx, &replication.Command{Kind: replication.CmdSuspendIO, Vol: int(v.number)})
	})
}

// ResumeIO implements control.Backend.
func (n *Node) ResumeIO(ctx context.Context, minor uint32) control.Result {
	return n.changeVolume(ctx, minor, func(r *resource, v *volume) control.Result {
		res := r.command(ctx, &replication.Command{Kind: replication.CmdResumeIO, Vol: int(v.number)})
		if res.Succeeded() {
			r.setSuspend(false)
			r.thaw()
		}
		return res
	})
}

func (r *resource) setSuspend(is bool) {
	r.mu.Lock()
	r.suspended = is
	r.mu.Unlock()
	r.commitChange()
}

// suspend-io freezes the file systems first, so that a snapshot of the backing devices needs no replay of
// a file system's journal. A helper process keeps each file system frozen. If the daemon ends meanwhile,
// the helpers thaw the file systems, and the writes of the thawing wait for resume-io like all others.

// freeze freezes the file systems on all volumes, or on none if one fails. It does nothing on a Secondary
// or while I/O is suspended, because nothing could be written then. The caller holds the admin lock.
func (r *resource) freeze(ctx context.Context) error {
	if s := r.status(); !r.isPrimary() || s.SuspUser || s.SuspNoData || s.SuspFencing || s.SuspQuorum {
		return nil
	}
	uses := r.n.uses([]*resource{r})
	for _, v := range r.volumeList() {
		if v.dev == nil || r.n.socketPath(v.minor) != "" || !uses[v.minor].Open && r.checkUnused(ctx, v.dev.id) == nil {
			continue
		}
		if err := r.freezeDevice(ctx, int(v.minor)); err != nil {
			r.thaw()
			return r.explainStall(v, err, writeStall)
		}
	}
	return nil
}

func (r *resource) freezeDevice(ctx context.Context, id int) error {
	ctx, cancel := whileServed(ctx, r.currentEngine(), writeLimit)
	defer cancel()
	f, err := frontend.Freeze(ctx, r.n.cfg.Self, id, writeStall)
	if f != nil {
		r.freezers = append(r.freezers, f)
	}
	return err
}

// thaw has the helpers thaw the file systems, and waits for each to end unless its writes hang. The caller
// holds the admin lock.
func (r *resource) thaw() {
	for _, f := range r.freezers {
		f.Thaw(forcedStall)
	}
	r.freezers = nil
}
