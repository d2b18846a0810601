package promoter

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/client"
	"github.com/urbd/urbd/internal/atomicfile"
	"github.com/urbd/urbd/internal/proc/program"
	"github.com/urbd/urbd/internal/proc/systemd"
	"github.com/urbd/urbd/internal/service/promoter/evict"
	"github.com/urbd/urbd/internal/service/promoter/rules"
	"github.com/urbd/urbd/internal/service/servicefile"
)

// This file carries out the jobs that the state machine of package rules asks for: promote, mount, unmount and demote.
// A job runs on its own goroutine, and may be repeated after a failure or a restart. The permit is the file whose
// existence lets systemd start the service's units on this node.

// A worker runs one job. It has copies of its inputs, because it runs concurrently with the main loop.
type worker struct {
	resource string
	setup    string // The path of urbdsetup.
	service  *servicefile.Service
	state    *control.Resource // It may be nil, except for rules.Mount.
	log      zerolog.Logger
}

func (w worker) do(ctx context.Context, job rules.Job) error {
	switch job {
	case rules.Promote:
		return program.Run(ctx, w.setup, "primary", w.resource)
	case rules.Mount:
		return w.mount(ctx)
	case rules.StartUnits:
		return w.startUnits(ctx)
	case rules.StopUnits:
		return w.stopUnits(ctx)
	case rules.Unmount:
		return w.unmount(ctx)
	case rules.Demote:
		return w.demote(ctx)
	}
	panic(fmt.Sprint("promoter: job ", job))
}

// Device returns the block device of a volume.
func Device(d *control.Device) string { return fmt.Sprint("/dev/drbd", d.Minor) }

func (w worker) mount(ctx context.Context) error {
	if !IsHere(w.resource) { // A stale LUKS mapping may refer to a device that is gone.
		if err := w.lock(ctx); err != nil {
			return err
		}
	}
	if err := givePermit(w.resource); err != nil {
		return err
	}
	for _, m := range w.service.Mounts {
		d := w.state.Device(m.Volume)
		if d == nil {
			return fmt.Errorf("%s has no volume %d for %s: run 'urbdadm service' with the mounts that are left", w.resource, m.Volume, m.Dir)
		}
		device, err := w.unlock(ctx, m, d)
		if err != nil {
			return err
		}
		link := volumeLink(w.resource, m.Volume)
		if err := errors.Join(atomicfile.RemoveVolatile(link), os.Symlink(device, link)); err != nil {
			return err
		}
	}
	return start(ctx, mountUnits(w.service))
}

// unmount unmounts the volumes, and kills whatever still uses them after the units have stopped, such as a shell or a
// container.
func (w worker) unmount(ctx context.Context) (err error) {
	var mounted []*evict.FileSystem
	for _, m := range slices.Backward(w.service.Mounts) {
		f, failed := evict.Open(volumeLink(w.resource, m.Volume), m.Dir)
		if failed != nil {
			w.log.Warn().Err(failed).Msg("the holders of a file system cannot be found")
		} else if f != nil {
			defer f.Close()
			mounted = append(mounted, f)
		}
	}
	// systemd goes first, because it stops the units that require a mount in good order.
	units := mountUnits(w.service)
	_ = systemd.Stop(ctx, units...) // It fails if there is a holder.
	for _, f := range mounted {
		failed := f.Free(ctx, func(pid int, name string) {
			w.log.Warn().Int("pid", pid).Str("program", program.OneLine(name)).Msg("killing a program that keeps a file system busy")
		})
		if failed != nil { // The demotion shows whether that matters.
			w.log.Warn().Err(failed).Msg("a file system may still be in use")
		}
	}
	return stop(ctx, units)
}

// demote closes the LUKS mappings and demotes the node. Closing them is part of this job so that a busy mapping leads
// to a forced demotion, like any open volume.
func (w worker) demote(ctx context.Context) error {
	if err := w.lock(ctx); err != nil {
		return err
	}
	err := program.Run(ctx, w.setup, "secondary", w.resource)
	if err != nil {
		if _, gone := LoadResource(w.resource); !errors.Is(gone, errNotUp) {
			return err
		}
	}
	if err == nil && w.hasOpenVolume() {
		// After a forced demotion the kernel may still have the file system, and the next mount would get that stale one.
		return fmt.Errorf("a file system of %s is still in use, although it is unmounted. Look for a loop device, a swap file or an NFS export on it", w.resource)
	}
	return errors.Join(atomicfile.RemoveVolatile(permitPath(w.resource)), atomicfile.RemoveVolatile(leavingPath(w.resource)))
}

func (w worker) hasOpenVolume() bool {
	t, err := client.Examine(w.resource)
	return err == nil && len(t.Resources) == 1 && slices.ContainsFunc(w.service.Mounts, func(m servicefile.Mount) bool {
		d := t.Resources[0].Device(m.Volume)
		return d != nil && d.Info.IsOpen
	})
}
