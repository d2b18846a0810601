package node

import (
	"context"
	"errors"
	"os"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/node/internal/frontend"
	"github.com/urbd/urbd/control/node/internal/journal"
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
			if err := r.renameDevice(ctx, v); err != nil {
				r.log.Warn().Err(err).Uint32("volume", v.number).Msg("links to the device may have the old name")
			}
		}
		return r.commitChange()
	})
}

// rename changes the name of the resource and of its files. The rename of the record's file is the
// step that decides. So whenever the daemon dies, the next one finds the resource under exactly one
// name, together with the notes of its requests.
func (r *resource) rename(to string) error {
	r.journalMu.Lock()
	defer r.journalMu.Unlock()
	n, k := r.n, r.record()
	k.Becomes = to
	oldNotes, notes := r.notebookFile(), n.runPath("notes", to)
	if err := os.Link(oldNotes, notes); err != nil {
		return err
	}
	err := journal.Write(r.journalFile(), k)
	if err == nil {
		err = journal.Rename(r.journalFile(), n.runPath("res", to+".json"))
	}
	if err != nil {
		return errors.Join(err, os.Remove(notes))
	}
	_ = os.Remove(oldNotes) // If this fails, the next daemon removes the file.
	r.renameKnownDisks(k.Name, to)
	r.voteMu.Lock()
	defer r.voteMu.Unlock()
	r.sightingsMu.Lock()
	defer r.sightingsMu.Unlock()
	r.renameVotes(k.Name, to)
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.resources, k.Name)
	n.resources[to] = r
	r.currentName.Store(to)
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
