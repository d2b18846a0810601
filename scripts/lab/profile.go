package lab

import (
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/urbd/urbd/scripts/test/native/fault"
)

// Profile is hardware that a lab simulates: a kind of disk, and the links between the nodes.
type Profile struct {
	Name      string
	Disk      fault.Speed
	NoCache   bool // The disks have no volatile cache, so the kernel sends them no flushes.
	RoundTrip time.Duration
	MBit      int // What each node can send in a second; 0 is no limit.

	// Slowdown is the factor by which the profile runs slower than real time. 0 means 1. A process cannot answer within
	// the 20 µs of an NVMe disk. In slow motion all waits keep their proportions, and only CPU time counts for less.
	Slowdown int
}

// The hardware on which urbd is measured.
var (
	// NVMe is a server's disk whose cache survives a loss of power, on a fast LAN.
	NVMe = Profile{Name: "nvme", Slowdown: 50, RoundTrip: 50 * time.Microsecond, MBit: 25_000, NoCache: true,
		Disk: fault.Speed{Access: 30 * time.Microsecond, MBps: 2000, Depth: 64}}
	// SSD is a SATA SSD on gigabit Ethernet.
	SSD = Profile{Name: "ssd", Slowdown: 10, RoundTrip: 200 * time.Microsecond, MBit: 1000,
		Disk: fault.Speed{Access: 100 * time.Microsecond, Flush: time.Millisecond, MBps: 500, Depth: 32}}
	// HDD is a spinning disk on gigabit Ethernet.
	HDD = Profile{Name: "hdd", Slowdown: 2, RoundTrip: 200 * time.Microsecond, MBit: 1000,
		Disk: fault.Speed{Seek: 6 * time.Millisecond, Flush: 8 * time.Millisecond, MBps: 150, Depth: 1}}
)

// Instant returns the same kind of disks without any delay, for a set-up that is not measured.
func (p Profile) Instant() Profile { return Profile{Name: p.Name, NoCache: p.NoCache} }

// Speed returns the timing of the profile's disks.
func (p Profile) Speed() fault.Speed {
	s, times := p.Disk, max(p.Slowdown, 1)
	s.Access *= time.Duration(times)
	s.Seek *= time.Duration(times)
	s.Flush *= time.Duration(times)
	s.MBps /= float64(times)
	return s
}

// Line returns the timing of the link from one node to another.
func (p Profile) Line() Netem {
	times := max(p.Slowdown, 1)
	return Netem{Delay: p.RoundTrip * time.Duration(times) / 2, MBit: p.MBit / times}
}

// Play changes the speed of all disks and links. The lab needs Options.Profile, whose NoCache stays as it is.
func (l *Lab) Play(p Profile) {
	l.t.Helper()
	line := p.Line()
	for _, n := range l.nodes {
		n.wire.Set(fault.Line{Delay: line.Delay, MBit: line.MBit, InOrder: true}, fault.Line{})
		for _, d := range n.Disks {
			if err := d.bad.Play(p.Speed()); err != nil {
				l.t.Fatalf("lab: disk %s: %v", d.name, err)
			}
		}
	}
}

// PlayedDisk is a loop device on a fault.Disk. The program has to call fault.Main first.
type PlayedDisk struct {
	*fault.Disk
	loop *os.File
}

// NewPlayedDisk makes a disk of size bytes, whose data are in a sparse file beside file.
func NewPlayedDisk(file string, size int64, noCache bool) (*PlayedDisk, error) {
	disk, err := fault.NewDisk(file, size)
	if err != nil {
		return nil, err
	}
	d := &PlayedDisk{Disk: disk}
	if d.loop, err = AttachLoop(file); err != nil {
		return nil, errors.Join(fmt.Errorf("loop device: %w", err), disk.Close())
	}
	if noCache {
		if err := setQueue(d.Path(), "write_cache", "write through"); err != nil {
			return nil, errors.Join(err, d.Close())
		}
	}
	return d, nil
}

// Path is that of the block device.
func (d *PlayedDisk) Path() string { return d.loop.Name() }

// Close takes the disk away.
func (d *PlayedDisk) Close() error {
	return errors.Join(resetQueue(d.Path()), DetachLoop(d.loop), d.Disk.Close())
}

// keepRequestsApart has the kernel merge no requests. A merged one fails as a whole, so a bad sector would now and then fail
// the read of a block beside it.
func (d *PlayedDisk) keepRequestsApart() error { return setQueue(d.Path(), "nomerges", "2") }
