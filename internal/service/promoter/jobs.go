package promoter

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/rs/zerolog"
	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/atomicfile"
	"github.com/urbd/urbd/internal/proc/program"
	"github.com/urbd/urbd/internal/service/promoter/rules"
	"github.com/urbd/urbd/internal/service/servicefile"
)

// worker does the jobs. It has copies of what it needs, because it runs beside the loop.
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
		return start(ctx, w.service.Units)
	case rules.StopUnits:
		return stop(ctx, w.service.Units)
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
	if err := atomicfile.Publish(permitPath(w.resource), nil); err != nil {
		return err
	}
	for _, m := range w.service.Mounts {
		d := w.state.Device(m.Volume)
		if d == nil {
			return fmt.Errorf("%s has no volume %d for %s: run 'urbdadm service' with the mounts that are left", w.resource, m.Volume, m.Dir)
		}
		link := volumeLink(w.resource, m.Volume)
		if err := errors.Join(removeIfThere(link), os.Symlink(Device(d), link)); err != nil {
			return err
		}
	}
	return start(ctx, mountUnits(w.service))
}

// unmount kills the programs that keep a file system busy although the units have stopped, such as a shell.
func (w worker) unmount(ctx context.Context) error {
	units := mountUnits(w.service)
	if stop(ctx, units) == nil {
		return nil
	}
	for _, m := range w.service.Mounts {
		if states, _ := States(ctx, MountUnit(m.Dir)); len(states) == 0 || HasEnded(states[0]) {
			continue // Who uses that folder now does not use the volume.
		}
		for _, pid := range holdersOf(m.Dir) {
			name, _ := os.ReadFile(filepath.Join("/proc", fmt.Sprint(pid), "comm"))
			w.log.Warn().Int("pid", pid).Str("program", program.OneLine(string(name))).Str("dir", m.Dir).Msg("killing a program that keeps a file system busy")
			_ = unix.Kill(pid, unix.SIGKILL) // It may have ended.
		}
	}
	return stop(ctx, units)
}

func (w worker) demote(ctx context.Context) error {
	if err := program.Run(ctx, w.setup, "secondary", w.resource); err != nil {
		if _, gone := Look(w.resource); !errors.Is(gone, errNotUp) {
			return err
		}
	}
	return removeIfThere(permitPath(w.resource))
}

func removeIfThere(path string) error {
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
