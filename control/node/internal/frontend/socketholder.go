package frontend

import (
	"bytes"
	"encoding/gob"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/urbd/urbd/internal/proc/hold"
	"github.com/urbd/urbd/ublk/nbd"
	"github.com/urbd/urbd/ublk/uapi"
)

// This file passes the NBD sockets and their clients from one daemon to the next, so that clients stay connected across
// a restart or an upgrade. The daemon that ends starts a holder, a process that only keeps descriptors open, and gives
// it the sockets together with their state. The next daemon takes them from the holder when it first needs a device. An
// upgrade moves the resources in groups, called batches, and a batch has a holder of its own.

// leftDevice is the state of a socket that one daemon leaves to the next. It is sent as a gob, so the names of its
// fields must not change.
type leftDevice struct {
	Info   uapi.DevInfo
	Server *nbd.HandoverState
}

func (s *Sockets) holderSocket() string { return filepath.Join(s.dir, "keeper") }

// batchHolderSocket is the socket of the holder for one batch of an upgrade. If the successor fails before it takes
// that batch, its sockets wait there beside the rest.
func (s *Sockets) batchHolderSocket() string { return filepath.Join(s.dir, "turn-keeper") }

// HandOverBatch leaves some devices to a successor that calls TakeOverBatch. It ignores the ids that are no sockets.
func (s *Sockets) HandOverBatch(ids []int) error {
	return s.leave(s.batchHolderSocket(), func(id int) bool { return slices.Contains(ids, id) })
}

// TakeOverBatch takes over what the previous daemon has left by HandOverBatch.
func (s *Sockets) TakeOverBatch() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.inheritFrom(s.batchHolderSocket())
}

// handToHolder hands the live sockets among ids to a new holder process, and forgets them. s.mu is held.
func (s *Sockets) handToHolder(holder string, ids []int) error {
	var left []leftDevice
	var files []*os.File
	defer func() {
		for _, f := range files {
			_ = f.Close()
		}
	}()
	for _, id := range ids {
		d := s.devs[id]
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
	h, err := hold.Start(holder, s.holderCommand...)
	if err != nil {
		return fmt.Errorf("clients of NBD sockets have to connect again: %w", err)
	}
	if err := h.Give(state.Bytes(), fds); err != nil {
		h.End()
		return fmt.Errorf("clients of NBD sockets have to connect again: %w", err)
	}
	return nil
}

// inherit takes over the sockets that the previous daemon has left with the holder. Only the first call does anything.
// It must not be called before a device is needed, because during an upgrade this daemon starts while the previous one
// still serves. s.mu is held.
func (s *Sockets) inherit() {
	if s.inherited || s.volumes.IsMidUpgrade() {
		return
	}
	s.inherited = true
	s.inheritFrom(s.batchHolderSocket())
	s.inheritFrom(s.holderSocket())
	s.removeStaleFiles()
}

func (s *Sockets) inheritFrom(holder string) {
	left, files, err := takeFromHolder(holder)
	for _, x := range left {
		n := min(1+len(x.Server.Clients), len(files))
		server, err2 := nbd.Inherit(x.Server, files[:n], s.volumes.Gate(int(x.Info.DevID)))
		files = files[n:]
		if err2 != nil {
			err = errors.Join(err, err2)
			continue
		}
		x.Info.State, x.Info.SrvPID = uapi.DevQuiesced, int32(os.Getpid())
		id := int(x.Info.DevID)
		if s.volumes.Tag(id) != x.Info.SrvFlags { // A daemon that knows no sockets has taken the volume down meanwhile.
			server.Stop()
			continue
		}
		s.watchClients(id, server)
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
}

func takeFromHolder(holder string) (left []leftDevice, files []*os.File, err error) {
	state, files, err := hold.Take(holder)
	if err == nil && state != nil {
		err = gob.NewDecoder(bytes.NewReader(state)).Decode(&left)
	}
	return left, files, err
}
