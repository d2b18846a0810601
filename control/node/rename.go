package node

import (
	"context"
	"errors"
	"os"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
)

// name is what the resource is called now. It changes in the resource's turn.
func (r *resource) name() string {
	name, _ := r.called.Load().(string)
	return name
}

// logName is the hook that puts it into each line of the log.
func (r *resource) logName(e *zerolog.Event, _ zerolog.Level, _ string) { e.Str("resource", r.name()) }

// RenameResource is control.Backend. Peers and meta data know no names, and I/O goes on.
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
		return r.accepted()
	})
}

// rename changes the name, and those of the resource's files. The move of its record decides:
// whenever the daemon dies, the next one finds the resource once, with its notebook.
func (r *resource) rename(to string) error {
	r.writing.Lock()
	defer r.writing.Unlock()
	n, k := r.n, r.record()
	k.Becomes = to
	oldNotes, notes := r.noteFile(), n.path("notes", to)
	if err := os.Link(oldNotes, notes); err != nil {
		return err
	}
	err := r.store(k)
	if err == nil {
		err = os.Rename(r.journalFile(), n.path("res", to+".json"))
	}
	if err != nil {
		return errors.Join(err, os.Remove(notes))
	}
	_ = os.Remove(oldNotes) // or the next daemon does
	r.voting.Lock()
	defer r.voting.Unlock()
	r.renameVotes(k.Name, to)
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.resources, k.Name)
	n.resources[to] = r
	r.called.Store(to)
	return nil
}

// renameDevice has the links below by-res follow, and the name of an NBD export.
func (r *resource) renameDevice(ctx context.Context, v *volume) error {
	if v.dev == nil {
		return nil
	}
	ctl, err := r.n.controller(ctx)
	if err == nil {
		err = r.publishName(v)
	}
	if err != nil {
		return err
	}
	if s := socketsOf(ctl); s != nil && s.has(v.dev.id) {
		return s.rename(v.dev.id)
	}
	return ctl.Announce(v.dev.id)
}

func (s *sockets) rename(id int) error {
	d, err := s.find(id)
	if err != nil || d.server == nil {
		return err
	}
	d.server.Rename(s.names(id))
	d.unlink()
	s.link(id, d)
	return nil
}
