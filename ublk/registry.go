package ublk

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// Registry is our own table of block device numbers. The numbers of
// /dev/ublkbN come from the kernel; the major and minors that an admin knows a
// volume by (DRBD: 147, its minor) are kept here, by the rules of
// register_blkdev and add_disk: one owner each, and refused when taken. A minor
// is free again when it is removed. For use from any goroutine.
type Registry struct {
	mu     sync.Mutex
	majors map[uint32]*major
}

// major is one registered number.
type major struct {
	name   string
	minors map[uint32]Disk
}

// Disk is what stands behind a minor.
type Disk struct {
	Name string // what its owner calls it, for messages
}

// Limits of a number: BLKDEV_MAJOR_MAX, MINORBITS; and where the kernel starts
// looking for a free one.
const (
	majorMax    = 512
	dynamicLast = 254
	minorMax    = 1 << 20
)

// NewRegistry makes an empty table.
func NewRegistry() *Registry { return &Registry{majors: map[uint32]*major{}} }

// Register takes a major for name, as register_blkdev does: a fixed one, or for
// 0 the highest free one up to 254. It returns the number. EBUSY when it is
// taken, EINVAL from 512 up.
func (g *Registry) Register(number uint32, name string) (uint32, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if number >= majorMax {
		return 0, fmt.Errorf("register major %d for %s: %w: majors end at %d", number, name, unix.EINVAL, majorMax-1)
	}
	if number == 0 {
		for number = dynamicLast; number > 0 && g.majors[number] != nil; number-- {
		}
		if number == 0 {
			return 0, fmt.Errorf("register a major for %s: %w: all are taken", name, unix.EBUSY)
		}
	}
	if m := g.majors[number]; m != nil {
		return 0, fmt.Errorf("register major %d for %s: %w: %s has it", number, name, unix.EBUSY, m.name)
	}
	g.majors[number] = &major{name: name, minors: map[uint32]Disk{}}
	return number, nil
}

// Add puts a disk behind a minor. EBUSY when it is taken.
func (g *Registry) Add(number, minor uint32, d Disk) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	m := g.majors[number]
	if m == nil {
		panic(fmt.Sprintf("ublk: minor %d of major %d, which is not registered", minor, number))
	}
	if minor >= minorMax {
		return fmt.Errorf("add %s as %d:%d: %w: minors end at %d", d.Name, number, minor, unix.EINVAL, minorMax-1)
	}
	if old, taken := m.minors[minor]; taken {
		return fmt.Errorf("add %s as %d:%d: %w: %s has it", d.Name, number, minor, unix.EBUSY, old.Name)
	}
	m.minors[minor] = d
	return nil
}

// Remove frees a minor, which must be in use.
func (g *Registry) Remove(number, minor uint32) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if m := g.majors[number]; m != nil {
		if _, ok := m.minors[minor]; ok {
			delete(m.minors, minor)
			return
		}
	}
	panic(fmt.Sprintf("ublk: remove of %d:%d, which is not there", number, minor))
}

// Disk returns what stands behind a minor.
func (g *Registry) Disk(number, minor uint32) (Disk, bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	m := g.majors[number]
	if m == nil {
		return Disk{}, false
	}
	d, ok := m.minors[minor]
	return d, ok
}

// ReserveKernel takes the majors that the kernel's own drivers have now, except
// those registered already, so that a fixed or dynamic number does not clash
// with what /proc/devices says.
func (g *Registry) ReserveKernel() error {
	f, err := os.Open("/proc/devices")
	if err != nil {
		return fmt.Errorf("block majors of the kernel: %w", err)
	}
	defer f.Close()
	taken, err := blockMajors(f)
	if err != nil {
		return fmt.Errorf("block majors of the kernel: %w", err)
	}
	for number, name := range taken {
		if _, err := g.Register(number, name); err != nil && !errors.Is(err, unix.EBUSY) {
			return err
		}
	}
	return nil
}

// blockMajors reads the second half of /proc/devices.
func blockMajors(r io.Reader) (map[uint32]string, error) {
	majors, block := map[uint32]string{}, false
	s := bufio.NewScanner(r)
	for s.Scan() {
		line := strings.TrimSpace(s.Text())
		if strings.HasSuffix(line, ":") {
			block = line == "Block devices:"
			continue
		}
		var number uint32
		var name string
		if n, _ := fmt.Sscan(line, &number, &name); n == 2 && block {
			majors[number] = name
		}
	}
	return majors, s.Err()
}

// KernelNumbers returns the kernel's device number of /dev/ublkbN, from sysfs.
func KernelNumbers(id int) (major, minor uint32, err error) {
	b, err := os.ReadFile(fmt.Sprintf("/sys/block/ublkb%d/dev", id))
	if err != nil {
		return 0, 0, fmt.Errorf("ublk: number of device %d: %w", id, err)
	}
	if _, err := fmt.Sscanf(string(b), "%d:%d", &major, &minor); err != nil {
		return 0, 0, fmt.Errorf("ublk: number of device %d: %q: %w", id, b, err)
	}
	return major, minor, nil
}
