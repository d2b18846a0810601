package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/urbd/urbd/ublk/ublktest"
)

// logDir outlives the guest.
const logDir = "/result"

// play is a run in the guest.
type play struct {
	ctx     context.Context
	o       options
	results *results
	drbd    *kernelPair
	urbd    *urbdPair
	meshes  []*mesh
	limits  []subject
	loops   []string // the disks of the medium large
	release string   // The commit whose programs are being measured, or "" for this tree.
}

// inside measures everything that was asked for.
func inside(ctx context.Context, o options) error {
	if err := try(ctx, "modprobe", "-a", "tls", "gcm", "aesni-intel"); err != nil {
		return err
	}
	if strings.HasPrefix(o.run, slowPrefix) {
		return slowInside(ctx, o)
	}
	m := &play{ctx: ctx, o: o, results: &results{Rounds: o.rounds, Time: o.time, SizeMB: o.sizeMB, Nine: o.nine, Release: o.release}}
	if err := try(ctx, "modprobe", "-a", "ublk_drv", "loop"); err != nil {
		return err
	}
	if err := m.measureAll(); err != nil {
		return err
	}
	if o.release != "" { // Only one daemon can run at a time.
		m.release, m.o.play = o.release, filepath.Join(o.play, releaseDir)
		if err := m.measureAll(); err != nil {
			return fmt.Errorf("%s: %w", o.release, err)
		}
	}
	return m.results.save(filepath.Join(logDir, resultsFile))
}

// measureAll sets up each medium in turn, and measures its blocks.
func (m *play) measureAll() error {
	medium := ""
	for _, b := range blocks(m.o) {
		if b.medium != medium {
			if err := errors.Join(m.teardown(), m.setup(b.medium)); err != nil {
				return err
			}
			medium = b.medium
		}
		if err := m.block(b); err != nil {
			return fmt.Errorf("%s/%s: %w", b.medium, b.protocol, err)
		}
	}
	return m.teardown()
}

func (m *play) wants(subject string) bool {
	return regexp.MustCompile("^(?:" + m.o.subjects + ")").MatchString(subject)
}

// setup makes the disks and subjects of a medium. The first disk is for the baselines.
func (m *play) setup(medium string) error {
	if m.o.nine {
		return m.setupMeshes(medium)
	}
	if medium == large {
		return m.setupLarge()
	}
	start := time.Now()
	disks, err := m.disks(medium)
	if err != nil {
		return err
	}
	for _, d := range disks {
		if err := fill(m.ctx, d); err != nil {
			return err
		}
	}
	if m.wants("drbd") {
		if m.drbd, err = newKernelPair(m.ctx, pairConfig{disks: disks[1:3], mask: m.o.mask}); err != nil {
			return err
		}
	}
	if m.wants("urbd") {
		if m.urbd, err = newURBDPair(m.ctx, m.o, pairConfig{disks: disks[3:5], mask: m.o.mask}); err != nil {
			return err
		}
	}
	if err := m.startLimits(disks); err != nil {
		return err
	}
	for _, s := range m.pairs() { // the engines' memory is populated by use
		if err := fill(m.ctx, s.device()); err != nil {
			return err
		}
	}
	say("%s: disks are filled, nodes are up (%v)", medium, time.Since(start).Round(100*time.Millisecond))
	return nil
}

// startLimits makes the subjects without a replication engine.
func (m *play) startLimits(disks []string) error {
	disk := disks[0]
	if m.wants("raw") {
		m.limits = append(m.limits, raw{disk})
	}
	for _, t := range []struct {
		name   string
		target ublktest.Target
	}{{"ublk-null", ublktest.Null{}}, {"ublk-disk", &ublktest.File{Path: disk, Direct: true}}} {
		if m.wants(t.name) {
			p, err := newPlain(m.ctx, t.name, t.target, m.o.sizeMB)
			if err != nil {
				return err
			}
			m.limits = append(m.limits, p)
		}
	}
	servers := [][]string{{cServer}}
	if len(disks) > disksOf {
		servers = append(servers, []string{cPair, disk, disks[disksOf], m.o.mask})
	}
	for _, args := range servers {
		if !m.wants(args[0]) {
			continue
		}
		f, err := newForeign(m.ctx, filepath.Join(m.o.play, args[0]), m.o.sizeMB, args[1:]...)
		if err != nil {
			return err
		}
		m.limits = append(m.limits, f)
	}
	return nil
}

// disks makes those of a medium. Ram disks are one more: the second of ublk-pair-c, which is
// made for them.
func (m *play) disks(medium string) (paths []string, err error) {
	n := disksOf
	if medium == "ram" {
		n++
		err = try(m.ctx, "modprobe", "brd", fmt.Sprintf("rd_nr=%d", n), fmt.Sprintf("rd_size=%d", m.o.sizeMB<<10), "max_part=0")
	}
	for i := range n {
		if medium == "ram" {
			paths = append(paths, fmt.Sprintf("/dev/ram%d", i))
		} else {
			paths = append(paths, "/dev/vd"+string(rune('a'+i)))
		}
	}
	return paths, err
}

// teardown takes all subjects down and frees the ram disks.
func (m *play) teardown() error {
	var errs []error
	for _, s := range append(m.limits, m.pairs()...) {
		errs = append(errs, s.close())
	}
	for _, loop := range m.loops {
		errs = append(errs, try(m.ctx, "losetup", "--detach", loop))
	}
	m.limits, m.meshes, m.drbd, m.urbd, m.loops = nil, nil, nil, nil, nil
	if _, err := os.Stat("/sys/module/brd"); err == nil {
		errs = append(errs, try(m.ctx, "rmmod", "brd"))
	}
	return errors.Join(errs...)
}

// pairs are the two that are compared.
func (m *play) pairs() (all []subject) {
	for _, t := range m.meshes {
		all = append(all, t)
	}
	if m.drbd != nil {
		all = append(all, m.drbd)
	}
	if m.urbd != nil {
		all = append(all, m.urbd)
	}
	return all
}

// block measures round by round, workload by workload, subject by subject.
func (m *play) block(b block) error {
	for _, s := range m.pairs() {
		if p, ok := s.(pair); ok {
			if err := p.protocol(m.ctx, b.protocol); err != nil {
				return err
			}
		}
	}
	for round := range m.o.rounds {
		start := time.Now()
		for _, w := range b.workloads {
			all := m.pairs()
			if w.limits && b.protocol == "C" {
				all = append(all, m.limits...)
			}
			for i := range all {
				s := all[(i+round)%len(all)]
				x, err := m.measure(w, s)
				if err == nil && m.o.profile && round == 0 && w.measure == nil {
					err = profiled(m.ctx, w.name+"-"+s.name(), func() error { _, err := m.measure(w, s); return err })
				}
				if err != nil {
					return fmt.Errorf("%s on %s: %w", w.name, s.name(), err)
				}
				m.results.add(b, w, s.name(), x)
				m.tell("%s/%s/%s round %d: %-9s %s %s, p50 %s µs, cpu %s s/GiB, ctxt %s", b.medium, b.protocol, w.name, round+1, s.name(),
					number(x.Value), w.unit, number(x.P50), number(x.CPU), number(x.Ctxt))
			}
		}
		say("%s/%s: round %d of %d took %v", b.medium, b.protocol, round+1, m.o.rounds, time.Since(start).Round(100*time.Millisecond))
	}
	return nil
}

func (m *play) measure(w workload, s subject) (sample, error) {
	if w.measure == nil {
		var engines threads
		if t, ok := s.(*mesh); ok {
			engines = t.engines
		}
		before := engines.times()
		x, err := fio(m.ctx, w, s.device(), m.o.time)
		for i, after := range engines.times() {
			x.Threads = append(x.Threads, (after-before[i])/x.ops)
		}
		return x, err
	}
	v, err := w.measure(m, s.(pair))
	return sample{Value: v}, err
}

// fullResync is the rate of a copy of the whole disk while nobody uses it.
func (m *play) fullResync(p pair) (float64, error) {
	start := time.Now()
	err := m.startResync(p)
	if err == nil {
		err = await(m.ctx, "resync of "+p.name(), p.synced)
	}
	return float64(m.o.sizeMB) / time.Since(start).Seconds(), err
}

func (m *play) startResync(p pair) error {
	if err := p.invalidate(m.ctx); err != nil {
		return err
	}
	return await(m.ctx, "start of the resync of "+p.name(), func() bool { return !p.synced() })
}

// writeInResync measures the applications' rate during a full resync, for comparison with the same load alone. A load
// that outlasts the resync also includes some time without it.
func (m *play) writeInResync(p pair) (float64, error) {
	if err := m.startResync(p); err != nil {
		return 0, err
	}
	x, err := fio(m.ctx, fioLoad("", "randwrite", "4k", 8), p.device(), m.o.time)
	if err != nil {
		return 0, err
	}
	if p.synced() {
		say("the resync of %s ended before the writes beside it: a larger -size is needed", p.name())
	}
	return x.Value, await(m.ctx, "resync of "+p.name(), p.synced)
}

// reconnect is the time from the command to both nodes being equal again, after a
// hundredth of the disk was written alone.
func (m *play) reconnect(p pair) (float64, error) {
	if err := p.disconnect(m.ctx); err != nil {
		return 0, err
	}
	if err := await(m.ctx, "end of the connection of "+p.name(), p.alone); err != nil {
		return 0, err
	}
	if _, err := runFio(m.ctx, []string{"--name=dirty", "--filename=" + p.device(), "--ioengine=io_uring", "--direct=1", "--thread",
		"--rw=randwrite", "--bs=4k", "--iodepth=16", fmt.Sprintf("--io_size=%dk", m.o.sizeMB<<10/100), "--output-format=json"}); err != nil {
		return 0, err
	}
	start := time.Now()
	if err := p.connect(m.ctx); err != nil {
		return 0, err
	}
	err := await(m.ctx, "reconnection of "+p.name(), p.synced)
	return time.Since(start).Seconds(), err
}

// tell writes details to the run's log, and not to the terminal.
func (m *play) tell(format string, args ...any) {
	if m.o.verbose {
		say(format, args...)
	}
}

func say(format string, args ...any) { fmt.Fprintf(os.Stderr, "bench: "+format+"\n", args...) }
