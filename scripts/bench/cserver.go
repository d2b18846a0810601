package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/urbd/urbd/ublk"
)

// These C programs from testdata are baselines: a device with nothing behind it, and two nodes that do only the I/O of
// a write.
const (
	cServer = "ublk-null-c"
	cPair   = "ublk-pair-c"
)

// buildC builds them into dir, without libraries.
func buildC(ctx context.Context, dir string) error {
	for _, name := range []string{cServer, cPair} {
		source := "scripts/bench/testdata/" + strings.TrimSuffix(name, "-c") + ".c"
		if err := try(ctx, "cc", "-O2", "-Wall", "-static", "-o", filepath.Join(dir, name), source); err != nil {
			return err
		}
	}
	return nil
}

// foreign is a ublk device that another program serves.
type foreign struct {
	ctl    *ublk.Controller
	id     int
	server *exec.Cmd
}

// newForeign starts program with the device, what was agreed on, and more arguments.
func newForeign(ctx context.Context, program string, mb int, more ...string) (*foreign, error) {
	ctl, err := ublk.NewController()
	if err != nil {
		return nil, err
	}
	info, err := ctl.Add(ctx, plainDevice)
	if err != nil {
		return nil, errors.Join(err, ctl.Close())
	}
	args := []string{ublk.CharPath(int(info.DevID)), fmt.Sprint(info.QueueDepth), fmt.Sprint(info.MaxIOBufBytes)}
	f := &foreign{ctl: ctl, id: int(info.DevID), server: exec.Command(program, append(args, more...)...)}
	f.server.Stderr = os.Stderr
	if err := f.start(ctx, uint64(mb)<<11, info.MaxIOBufBytes); err != nil {
		return nil, errors.Join(err, f.close())
	}
	return f, nil
}

func (f *foreign) start(ctx context.Context, sectors uint64, maxIO uint32) error {
	params, err := plainLimits.Params(sectors, maxIO)
	if err != nil {
		return err
	}
	if err := f.ctl.SetParams(ctx, f.id, params); err != nil {
		return err
	}
	out, err := f.server.StdoutPipe()
	if err != nil {
		return err
	}
	if err := f.server.Start(); err != nil {
		return err
	}
	if _, err := io.ReadFull(out, make([]byte, 1)); err != nil {
		return fmt.Errorf("%s ended before it served: %w", f.server.Path, err)
	}
	if err := f.ctl.Start(ctx, f.id, f.server.Process.Pid); err != nil {
		return err
	}
	return ublk.SetScheduler(f.id, "none")
}

func (f *foreign) name() string   { return filepath.Base(f.server.Path) }
func (f *foreign) device() string { return ublk.BlockPath(f.id) }

func (f *foreign) close() error {
	ctx, cancel := context.WithTimeout(context.Background(), closeTime)
	defer cancel()
	err := f.ctl.Stop(ctx, f.id)
	if f.server.Process != nil {
		err = errors.Join(err, f.server.Wait())
	}
	return errors.Join(err, f.ctl.Delete(ctx, f.id), f.ctl.Close())
}
