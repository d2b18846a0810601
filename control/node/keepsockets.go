package node

import (
	"bytes"
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/urbd/urbd/internal/hold"
	"github.com/urbd/urbd/ublk/nbd"
	"github.com/urbd/urbd/ublk/uapi"
)

// KeepSockets is the command by which the daemon runs a process that ends up in
// hold.Serve: it has the sockets of volumes, and those of their clients, until the next
// daemon asks for them. One that has never heard of sockets leaves them where they are.
const KeepSockets = "keep-sockets"

// leftDevice is a device as the next daemon gets it.
type leftDevice struct {
	Info   uapi.DevInfo
	Server *nbd.Legacy
}

func (s *sockets) keeper() string { return filepath.Join(s.dir, "keeper") }

// bequeath gives live devices to a process that keeps them, and forgets them; s.mu is
// held.
func (s *sockets) bequeath() error {
	var left []leftDevice
	var files []*os.File
	defer func() {
		for _, f := range files {
			_ = f.Close()
		}
	}()
	for id, d := range s.devs {
		if d.info.State == uapi.DevDead {
			continue
		}
		x, fs, err := d.server.HandOver()
		if err != nil {
			return err
		}
		left, files = append(left, leftDevice{d.info, x}), append(files, fs...)
		delete(s.devs, id)
	}
	if len(left) == 0 {
		return nil
	}
	var state bytes.Buffer
	if err := gob.NewEncoder(&state).Encode(left); err != nil {
		return err
	}
	var fds []int
	for _, f := range files {
		fds = append(fds, int(f.Fd()))
	}
	h, err := hold.Start(s.keeper(), s.keep...)
	if err != nil {
		return fmt.Errorf("clients of NBD sockets have to connect again: %w", err)
	}
	if err := h.Give(state.Bytes(), fds); err != nil {
		h.End()
		return fmt.Errorf("clients of NBD sockets have to connect again: %w", err)
	}
	return nil
}

// inherit takes over what the daemon before us left, once; s.mu is held. Only when a
// device is needed: a successor is ready while the daemon before it still serves.
func (s *sockets) inherit() {
	if s.came {
		return
	}
	s.came = true
	left, files, err := s.takeKept()
	for _, x := range left {
		n := min(1+len(x.Server.Clients), len(files))
		server, err2 := nbd.Inherit(x.Server, files[:n], s.gate(int(x.Info.DevID)))
		if files = files[n:]; err2 != nil {
			err = errors.Join(err, err2)
			continue
		}
		x.Info.State, x.Info.SrvPID = uapi.DevQuiesced, int32(os.Getpid())
		id := int(x.Info.DevID)
		if s.tag(id) != x.Info.SrvFlags { // it was taken down by a daemon that knows no sockets
			server.Stop()
			continue
		}
		s.watch(id, server)
		d := &socketDevice{info: x.Info, server: server}
		s.link(id, d)
		s.devs[id] = d
	}
	for _, f := range files {
		_ = f.Close()
	}
	if err != nil {
		s.log.Error().Err(err).Msg("clients of NBD sockets have to connect again")
	}
	s.sweep()
}

func (s *sockets) takeKept() (left []leftDevice, files []*os.File, err error) {
	state, files, err := hold.Take(s.keeper())
	if err == nil && state != nil {
		err = gob.NewDecoder(bytes.NewReader(state)).Decode(&left)
	}
	return left, files, err
}

// servers are the sockets of a resource's volumes.
func (r *resource) servers() (all []*nbd.Server) {
	r.n.mu.Lock()
	s := socketsOf(r.n.ublk)
	r.n.mu.Unlock()
	if s == nil {
		return nil
	}
	for _, v := range r.volumeList() {
		if d, err := s.find(int(v.minor)); err == nil && d.server != nil {
			all = append(all, d.server)
		}
	}
	return all
}

// restSockets has clients of sockets wait, and what they had asked for answered. Where
// that takes long it is left to the next daemon.
func (r *resource) restSockets(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, restPatience/2)
	defer cancel()
	var all sync.WaitGroup
	for _, s := range r.servers() {
		all.Go(func() { s.Rest(ctx) })
	}
	all.Wait()
}

// freezeSockets leaves to the next daemon what is still under way.
func (r *resource) freezeSockets(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	for _, s := range r.servers() {
		s.Freeze(ctx)
	}
}
