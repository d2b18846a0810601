package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/lab/vm"
	"github.com/urbd/urbd/scripts/test/guest/nbd"
)

// powerGroup is the group whose tests run in many boots of one machine.
const powerGroup = "Power"

// These constants describe the machines of that group, which have a disk for each of two nodes.
const (
	powerDisks  = 2
	powerDiskMB = 320
	powerLoad   = 4 * time.Second // the cut comes within this time once the load runs
)

// machine outlives its power cuts: disks with a volatile cache, and a directory.
type machine struct {
	o     options
	dir   string // It has the ledger, and a folder with the logs of each boot.
	disks [powerDisks]*nbd.Disk
	rand  *rand.Rand
}

// runPower runs each test of g in the boots of a machine of its own.
func runPower(ctx context.Context, o options, g group, out *reporter) {
	for _, j := range g.jobs {
		for _, test := range j.tests {
			seed := lab.Seed()
			dir, err := filepath.Abs(filepath.Join(o.out, test))
			if err != nil {
				panic(err) // the working directory is gone
			}
			m := &machine{o: o, dir: dir, rand: rand.New(rand.NewPCG(seed, 0))}
			start := time.Now()
			if err := m.live(ctx, j.program, test, out); err != nil {
				out.verdict(j.pkg, test, "fail", fmt.Sprintf("seed %d: %v\n", seed, err))
				continue
			}
			out.verdict(j.pkg, test, "pass", "")
			out.note(fmt.Sprintf("%s: %d power cuts in %v", test, o.cuts, time.Since(start).Round(time.Second)))
		}
	}
}

// live boots the machine o.cuts times and cuts its power, and then once more to let the test end. A boot in which the
// emulator has broken the kernel is repeated.
func (m *machine) live(ctx context.Context, p program, test string, out *reporter) error {
	if err := m.before(0); err != nil {
		return err
	}
	faults := 0
	for life := 0; life <= m.o.cuts; {
		err := m.one(ctx, p, test, life)
		if emulatorFault(m.logs(life)) && faults < maxFaults {
			faults++
			out.note(fmt.Sprintf("%s: WARNING: the emulator broke the kernel (int3) in life %d, which counts as a power cut", test, life))
			if err := m.before(life); err != nil {
				return err
			}
			continue
		}
		if err != nil {
			return fmt.Errorf("life %d: %w", life, err)
		}
		lost := m.cut()
		life++
		if life <= m.o.cuts {
			out.note(fmt.Sprintf("%s: power cut %d of %d, %d KiB lost from the disks' caches", test, life, m.o.cuts, lost/2))
		}
	}
	return nil
}

// cut takes the power from the disks and returns how many sectors they lost.
func (m *machine) cut() (lost int) {
	for _, d := range m.disks {
		lost += d.Cut(m.rand)
	}
	return lost
}

// before prepares the machine for a boot, or for its repetition. The first boot has empty disks, and each later one has
// what the power cut has left of the boot before.
func (m *machine) before(life int) error {
	if life > 0 {
		m.cut()
		return os.RemoveAll(m.loaded(life))
	}
	for i := range m.disks {
		m.disks[i] = nbd.NewDisk(powerDiskMB << 20)
	}
	return os.RemoveAll(m.dir)
}

// loaded is the file by which the test says that the power may be cut.
func (m *machine) loaded(life int) string {
	return filepath.Join(m.dir, fmt.Sprintf("loaded-%d", life))
}

func (m *machine) logs(life int) string { return filepath.Join(m.dir, fmt.Sprintf("life-%d", life)) }

// one runs one boot. It returns nil if the power was cut as planned or, in the last boot, if the test has passed.
func (m *machine) one(ctx context.Context, p program, test string, life int) error {
	if err := errors.Join(os.RemoveAll(m.logs(life)), os.MkdirAll(m.dir, 0o755)); err != nil {
		return err
	}
	sockets, err := os.MkdirTemp("", "urbd-power-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(sockets)
	env := []string{"URBD_BIN=" + vm.Inside(filepath.Dir(p.path)), "URBD_POWER_DIR=" + m.dir, fmt.Sprintf("URBD_POWER_LIFE=%d", life)}
	if life == m.o.cuts {
		env = append(env, "URBD_POWER_LAST=1")
	}
	var said bytes.Buffer
	c := vm.Config{Args: []string{"sh", "-c", commands(inside([]job{{p, []string{test}}}))}, Env: env, FewSwitches: true, CPUs: m.o.cpus, MemMB: m.o.mem,
		Timeout: m.o.timeout, Result: m.logs(life), Shares: []string{m.dir}, Stdout: &said, Stderr: &said, Say: func(f string, a ...any) { fmt.Fprintf(&said, f+"\n", a...) }}
	for i, d := range m.disks {
		path := filepath.Join(sockets, fmt.Sprint(i))
		s, err := nbd.Serve(path, d)
		if err != nil {
			return err
		}
		defer s.Close()
		c.Disks = append(c.Disks, vm.Disk{NBD: path})
	}
	ctx, cut := context.WithCancelCause(ctx)
	defer cut(nil)
	if life < m.o.cuts {
		wait := time.Duration(m.rand.Int64N(int64(powerLoad)))
		go cutWhenLoaded(ctx, cut, m.loaded(life), wait)
	}
	r, err := vm.Run(ctx, c)
	switch {
	case context.Cause(ctx) == errPower:
		return nil
	case err != nil:
		return fmt.Errorf("%w\n%s", err, said.String())
	case r.Status != 0:
		return fmt.Errorf("the test failed:\n%s", said.String())
	case life < m.o.cuts:
		return fmt.Errorf("the test ended before the power was cut:\n%s", said.String())
	}
	return nil
}

var errPower = errors.New("the power was cut")

// cutWhenLoaded cuts some time after file appeared, which the test makes.
func cutWhenLoaded(ctx context.Context, cut context.CancelCauseFunc, file string, wait time.Duration) {
	for look := time.NewTicker(20 * time.Millisecond); ; {
		select {
		case <-ctx.Done():
			return
		case <-look.C:
		}
		if _, err := os.Stat(file); err == nil {
			break
		}
	}
	select {
	case <-ctx.Done():
	case <-time.After(wait):
		cut(errPower)
	}
}
