package node

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/urbd/urbd/internal/machine"
	"github.com/urbd/urbd/replication/engine"
	"github.com/urbd/urbd/ublk"
	"github.com/urbd/urbd/ublk/uapi"
)

// faces is the driver of a machine with ublk where some volumes are NBD sockets. A volume
// is one or the other from up to down. Never both: the host's page cache would not
// hear of what comes by the socket, and nobody can keep a program from opening a block
// device because another one has the socket.
type faces struct {
	driver  // of block devices
	sockets *sockets
	maxIO   uint32 // of a block device
	choose  func(id int) (socket bool, err error)
}

// of is the driver that has a device.
func (f *faces) of(id int) driver {
	if _, err := f.sockets.find(id); err == nil {
		return f.sockets
	}
	return f.driver
}

func (f *faces) Add(ctx context.Context, o ublk.AddOptions) (uapi.DevInfo, error) {
	socket, err := f.choose(o.ID)
	if err != nil {
		return uapi.DevInfo{}, err
	}
	if socket {
		return f.sockets.Add(ctx, o)
	}
	if err := machine.MayAddUblkDevice(); err != nil {
		return uapi.DevInfo{}, err
	}
	o.MaxIOBytes = min(o.MaxIOBytes, f.maxIO)
	return f.driver.Add(ctx, o)
}

func (f *faces) Info(ctx context.Context, id int) (uapi.DevInfo, error) {
	return f.of(id).Info(ctx, id)
}

func (f *faces) SetParams(ctx context.Context, id int, p uapi.Params) error {
	return f.of(id).SetParams(ctx, id, p)
}

func (f *faces) Start(ctx context.Context, id, pid int) error { return f.of(id).Start(ctx, id, pid) }

func (f *faces) Stop(ctx context.Context, id int) error { return f.of(id).Stop(ctx, id) }

func (f *faces) Delete(ctx context.Context, id int) error { return f.of(id).Delete(ctx, id) }

func (f *faces) DeleteAsync(ctx context.Context, id int) error { return f.of(id).DeleteAsync(ctx, id) }

func (f *faces) StartRecovery(ctx context.Context, id int) error {
	return f.of(id).StartRecovery(ctx, id)
}

func (f *faces) EndRecovery(ctx context.Context, id, pid int) error {
	return f.of(id).EndRecovery(ctx, id, pid)
}

func (f *faces) UpdateSize(ctx context.Context, id int, sectors uint64) error {
	return f.of(id).UpdateSize(ctx, id, sectors)
}

func (f *faces) Open(ctx context.Context, info *uapi.DevInfo) (engine.OpenQueue, func(), error) {
	return f.of(int(info.DevID)).Open(ctx, info)
}

func (f *faces) Born(id int) (major, minor uint32, err error) { return f.of(id).Born(id) }

func (f *faces) Claim(ctx context.Context, id int, patience time.Duration) (func() error, error) {
	return f.of(id).Claim(ctx, id, patience)
}

func (f *faces) WriteOut(ctx context.Context, id int, patience time.Duration) error {
	return f.of(id).WriteOut(ctx, id, patience)
}

func (f *faces) Close() error { return errors.Join(f.sockets.Close(), f.driver.Close()) }

func (f *faces) Unused(ctx context.Context, id int) error { return f.of(id).Unused(ctx, id) }

func (f *faces) Idle(ctx context.Context, id int, patience time.Duration) error {
	return f.of(id).Idle(ctx, id, patience)
}

func (f *faces) Seal(ctx context.Context, id int, sealed bool) error {
	return f.of(id).Seal(ctx, id, sealed)
}

func (f *faces) Sealed(id int) bool { return f.of(id).Sealed(id) }

func (f *faces) Announce(id int) error { return f.of(id).Announce(id) }

func (f *faces) Uses(ids []int) map[int]ublk.Use {
	used := f.sockets.Uses(ids)
	maps.Copy(used, f.driver.Uses(slices.DeleteFunc(slices.Clone(ids), f.sockets.has)))
	return used
}

// socketsOf returns the part of a driver that has sockets.
func socketsOf(d driver) *sockets {
	switch d := d.(type) {
	case *sockets:
		return d
	case *faces:
		return d.sockets
	}
	return nil
}

// withSockets has volumes served by NBD that are to be, beside a driver of block devices.
func (n *Node) withSockets(d driver) (driver, error) {
	s, err := n.newSockets()
	if err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return &faces{driver: d, sockets: s, maxIO: n.cfg.MaxIO, choose: func(id int) (bool, error) {
		_, is, err := s.rights(id)
		return is, err
	}}, nil
}
