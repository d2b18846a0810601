package node

import (
	"context"
	"errors"
	"os"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/node/internal/frontend"
	"github.com/urbd/urbd/control/node/internal/journal"
	"github.com/urbd/urbd/internal/statefile"
)

// RenameResource implements control.Backend. I/O goes on, because neither peers nor meta data know the
// name.
func (n *Node) RenameResource(ctx context.Context, name, to string) control.Result {
	return n.change(ctx, name, func(r *resource) control.Result {
		if err := r.rename(to); err != nil {
			return control.Fail(genl.ErrInvalidRequest, "rename %s to %s: %v; it keeps its name", name, to, err)
		}
		r.publish()
		r.log.Info().Str("from", name).Msg("renamed")
		for _, v := range r.volumeList() {
			if n.hasDisk(r.knownAs(v)) {
				r.writeMinorFile(v)
			}
			if err := r.renameDevice(ctx, v); err != nil {
				r.log.Warn().Err(err).Uint32("volume", v.number).Msg("links to the device may have the old name")
			}
		}
		res := r.commitChange()
		res.Info = n.roots().StepsAfterRename(name, to)
		return res
	})
}

// roots says where the node keeps its files.
func (n *Node) roots() statefile.Roots {
	roots := statefile.Usual()
	roots[statefile.VarLib], roots[statefile.Run] = n.cfg.VarLib, n.cfg.RunDir
	return roots
}

// rereadKnownDisks is called after the records of disks may have been moved.
func (n *Node) rereadKnownDisks() {
	if n.knownDisks != nil {
		n.knownDisks.Reread()
	}
}

// rename changes the name of the resource and of its files. Votes have locks of their own, because no vote may wait for
// the write of another file.
func (r *resource) rename(to string) error {
	if err := r.n.roots().CheckRename(r.name(), to); err != nil {
		return err
	}
	defer r.n.rereadKnownDisks()
	r.voteMu.Lock()
	defer r.voteMu.Unlock()
	r.sideFilesMu.Lock()
	defer r.sideFilesMu.Unlock()
	return r.home.Rename(to, func(takeName func()) error { return r.renameJournal(to, takeName) })
}

// renameJournal is the commit point of a rename. Whenever the daemon dies, the next one finds the resource under
// exactly one name, together with its request journal, and moves the other files to that name.
func (r *resource) renameJournal(to string, takeName func()) error {
	r.journalMu.Lock()
	defer r.journalMu.Unlock()
	n, k := r.n, r.record()
	k.Becomes = to
	oldRequestJournal, notes := r.requestJournalFile(), statefile.RequestJournal.Path(n.cfg.RunDir, to)
	if err := os.Link(oldRequestJournal, notes); err != nil {
		return err
	}
	err := journal.Write(r.journalFile(), k)
	if err == nil {
		err = journal.Rename(r.journalFile(), statefile.Journal.Path(n.cfg.RunDir, to))
	}
	if err != nil {
		return errors.Join(err, os.Remove(notes))
	}
	_ = os.Remove(oldRequestJournal) // If this fails, the next daemon removes the file.
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.resources, k.Name)
	n.resources[to] = r
	takeName()
	return nil
}

// renameDevice updates the links below by-res, and the export name of an NBD socket.
func (r *resource) renameDevice(ctx context.Context, v *volume) error {
	if v.dev == nil {
		return nil
	}
	driver, err := r.n.ensureDriver(ctx)
	if err == nil {
		err = r.writeUdevFile(v)
	}
	if err != nil {
		return err
	}
	if s := frontend.SocketsOf(driver); s != nil && s.Has(v.dev.id) {
		return s.Rename(v.dev.id)
	}
	return driver.Announce(v.dev.id)
}
