package agent

import (
	"context"
	"errors"
	"os"
	"slices"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/client"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/provision/protocol"
	"github.com/urbd/urbd/replication/disk"
)

func (a *agent) moveChecksums() error {
	r, err := a.state()
	for _, v := range protocol.AttachedVolumes(r) {
		client.PrepareChecksums(context.Background(), uint32(v.Minor), genl.ChecksumsMove)
	}
	return err
}

// zeroNewSpace does StepZero: it has the daemon zero the space by which the disks have grown. It returns the bytes that
// are left.
func (a *agent) zeroNewSpace(keepsNewSpace bool) (left uint64, _ error) {
	r, err := a.state()
	if err != nil {
		return 0, err
	}
	for _, v := range protocol.AttachedVolumes(r) {
		for deadline := time.Now().Add(protocol.SettleTimeout); ; time.Sleep(protocol.PollPeriod) {
			err = client.PrepareRoom(uint32(v.Minor), keepsNewSpace || a.getsZeroedDisks())
			if !errors.Is(err, client.ErrBusy) || time.Now().After(deadline) {
				break
			}
		}
		if err != nil {
			return 0, err
		}
	}
	if r, err = a.state(); err != nil || r == nil {
		return 0, err
	}
	for _, d := range r.Devices {
		left += d.Facts.LeftToZero << 9
	}
	return left, nil
}

// unmapsRoom reports whether the attached disks of r are known to zero new room without writing each block. It reads no data.
func unmapsRoom(r *control.Resource) bool {
	return !slices.ContainsFunc(protocol.AttachedVolumes(r), func(v protocol.Volume) bool {
		f, err := os.Open(v.Disk)
		if err != nil {
			return true
		}
		defer f.Close()
		size := r.Device(uint32(v.Number)).Stats.Size << 9
		return !disk.NewBlanker(f, size, size).IsFast()
	})
}
