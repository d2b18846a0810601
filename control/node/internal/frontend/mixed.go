package frontend

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/urbd/urbd/internal/health/machine"
	"github.com/urbd/urbd/replication/engine"
	"github.com/urbd/urbd/ublk"
	"github.com/urbd/urbd/ublk/uapi"
)

// mixed is the Driver of a machine that has ublk, where some volumes are NBD sockets.
//
// A volume is either a block device or a socket from up to down, and never both. The host's page cache
// would not learn of writes through the socket, and nothing could keep a program from opening the block
// device while another uses the socket.
type mixed struct {
	kernel  Driver // It serves the block devices.
	sockets *Sockets
	maxIO   uint32 // The largest request of a block device, in bytes.
}

// Mixed returns a driver that serves a volume by sockets if their configuration file lists it, and by
// kernel otherwise. maxIO is the largest request of a block device, in bytes.
func Mixed(kernel Driver, sockets *Sockets, maxIO uint32) Driver {
	return &mixed{kernel: kernel, sockets: sockets, maxIO: maxIO}
}

// CanResize answers for the block devices. Sockets can always be resized.
func (m *mixed) CanResize() bool { return m.kernel.CanResize() }

// driverOf returns the driver that serves a device.
func (m *mixed) driverOf(id int) Driver {
	if _, err := m.sockets.find(id); err == nil {
		return m.sockets
	}
	return m.kernel
}

func (m *mixed) Add(ctx context.Context, o ublk.AddOptions) (uapi.DevInfo, error) {
	_, socket, err := m.sockets.rights(o.ID)
	if err != nil {
		return uapi.DevInfo{}, err
	}
	if socket {
		return m.sockets.Add(ctx, o)
	}
	if err := machine.MayAddUblkDevice(); err != nil {
		return uapi.DevInfo{}, err
	}
	o.MaxIOBytes = min(o.MaxIOBytes, m.maxIO)
	return m.kernel.Add(ctx, o)
}

func (m *mixed) Info(ctx context.Context, id int) (uapi.DevInfo, error) {
	return m.driverOf(id).Info(ctx, id)
}

func (m *mixed) SetParams(ctx context.Context, id int, p uapi.Params) error {
	return m.driverOf(id).SetParams(ctx, id, p)
}

func (m *mixed) Start(ctx context.Context, id, pid int) error {
	return m.driverOf(id).Start(ctx, id, pid)
}

func (m *mixed) Stop(ctx context.Context, id int) error { return m.driverOf(id).Stop(ctx, id) }

func (m *mixed) Delete(ctx context.Context, id int) error { return m.driverOf(id).Delete(ctx, id) }

func (m *mixed) DeleteAsync(ctx context.Context, id int) error {
	return m.driverOf(id).DeleteAsync(ctx, id)
}

func (m *mixed) StartRecovery(ctx context.Context, id int) error {
	return m.driverOf(id).StartRecovery(ctx, id)
}

func (m *mixed) EndRecovery(ctx context.Context, id, pid int) error {
	return m.driverOf(id).EndRecovery(ctx, id, pid)
}

func (m *mixed) UpdateSize(ctx context.Context, id int, sectors uint64) error {
	return m.driverOf(id).UpdateSize(ctx, id, sectors)
}

func (m *mixed) Open(ctx context.Context, info *uapi.DevInfo) (engine.OpenQueue, func(), error) {
	return m.driverOf(int(info.DevID)).Open(ctx, info)
}

func (m *mixed) WentLive(id int) (major, minor uint32, err error) { return m.driverOf(id).WentLive(id) }

func (m *mixed) Claim(ctx context.Context, id int, timeout time.Duration) (func() error, error) {
	return m.driverOf(id).Claim(ctx, id, timeout)
}

func (m *mixed) WriteOut(ctx context.Context, id int, timeout time.Duration) error {
	return m.driverOf(id).WriteOut(ctx, id, timeout)
}

func (m *mixed) Close() error { return errors.Join(m.sockets.Close(), m.kernel.Close()) }

func (m *mixed) Unused(ctx context.Context, id int) error { return m.driverOf(id).Unused(ctx, id) }

func (m *mixed) KnownUsers(id int) []ublk.Holder { return m.driverOf(id).KnownUsers(id) }

func (m *mixed) FindUsers(ctx context.Context, id int) ([]ublk.Holder, error) {
	return m.driverOf(id).FindUsers(ctx, id)
}

func (m *mixed) Idle(ctx context.Context, id int, timeout time.Duration) error {
	return m.driverOf(id).Idle(ctx, id, timeout)
}

func (m *mixed) SetReadOnly(ctx context.Context, id int, readOnly bool) error {
	return m.driverOf(id).SetReadOnly(ctx, id, readOnly)
}

func (m *mixed) IsReadOnly(id int) bool { return m.driverOf(id).IsReadOnly(id) }

func (m *mixed) Announce(id int) error { return m.driverOf(id).Announce(id) }

func (m *mixed) Uses(ids []int) map[int]ublk.Use {
	used := m.sockets.Uses(ids)
	maps.Copy(used, m.kernel.Uses(slices.DeleteFunc(slices.Clone(ids), m.sockets.Has)))
	return used
}
