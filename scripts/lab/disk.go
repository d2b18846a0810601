package lab

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/scripts/test/native/fault"
)

// DiskKind is what lower disks are made of.
type DiskKind int

const (
	// Loop is a loop device over a sparse file in memory: any size, supports discard.
	Loop DiskKind = iota
	// RAM is a brd ram disk: the fastest, what benchmarks use.
	RAM
	// Virtio is one of the guest's own disks, /dev/vda and on, which have to be there:
	// what they hold outlives the guest.
	Virtio
)

// Disk is one lower disk of a node.
type Disk struct {
	Path string // what the node uses, /dev/...
	Raw  string // the device under dm-flakey; Path without Options.Flakey

	lab     *Lab
	name    string // of the dm device
	sectors int64  // as it was made
	now     int64  // after Resize, 0 for sectors
	changed bool   // another table than at first
	failing bool
	bad     *fault.Disk // in a cell, with Options.Flakey: what Raw is made of
}

// makeDisks gives n its lower disks.
func (n *Node) makeDisks() {
	for i := range n.lab.opt.Disks {
		d := &Disk{lab: n.lab, name: fmt.Sprintf("%s-%d", n.Name, i), sectors: int64(n.lab.opt.DiskMB) << 11}
		number := n.index*n.lab.opt.Disks + i
		switch n.lab.opt.Kind {
		case RAM:
			d.Raw = n.lab.ramDisk(number)
		case Virtio:
			d.Raw = fmt.Sprintf("/dev/vd%c", 'a'+number)
		default:
			d.Raw = d.loop(n.private(fmt.Sprintf("disk%d", i)))
		}
		d.Path = d.Raw
		if n.lab.opt.Flakey && InGuest() {
			d.makeFlakey()
		}
		n.Disks = append(n.Disks, d)
	}
}

// loop makes the disk's file, and a loop device of it.
func (d *Disk) loop(file string) string {
	l := d.lab
	if l.opt.Flakey && !InGuest() {
		return d.played(file)
	}
	err := errors.Join(os.WriteFile(file, nil, 0o600), os.Truncate(file, d.sectors<<9))
	if err != nil {
		l.t.Fatalf("lab: %v", err)
	}
	held, err := AttachLoop(file)
	if err != nil {
		l.t.Fatalf("lab: loop device: %v", err)
	}
	l.t.Cleanup(func() {
		if err := DetachLoop(held); err != nil {
			l.t.Errorf("lab: clean up: %v", err)
		}
	})
	return held.Name()
}

// played makes a simulated disk, which a helper process serves.
func (d *Disk) played(file string) string {
	l := d.lab
	disk, err := NewPlayedDisk(file, d.sectors<<9, l.opt.Profile.NoCache)
	if err != nil {
		l.t.Fatalf("lab: %v", err)
	}
	l.t.Cleanup(func() {
		if err := disk.Close(); err != nil {
			l.t.Errorf("lab: clean up: %v", err)
		}
	})
	if l.opt.Profile == (Profile{}) { // A lab that plays hardware measures, and merges are a part of that.
		if err := disk.keepRequestsApart(); err != nil { // A container may have /sys read-only.
			l.t.Logf("lab: a bad sector may fail its neighbours too: %v", err)
		}
	}
	d.bad = disk.Disk
	return disk.Path()
}

// ramDisk returns ram disk number i. brd gets its sizes when it is loaded, so the
// first one loads it for all.
func (l *Lab) ramDisk(i int) string {
	if i == 0 {
		total := (len(l.opt.Nodes) + len(l.opt.Root)) * l.opt.Disks
		l.must("modprobe", "brd", fmt.Sprintf("rd_nr=%d", total), fmt.Sprintf("rd_size=%d", l.opt.DiskMB<<10), "max_part=0")
		l.t.Cleanup(func() { l.clean("rmmod", "brd") })
	}
	return fmt.Sprintf("/dev/ram%d", i)
}

// makeFlakey puts a dm device that can be told to fail on top.
func (d *Disk) makeFlakey() {
	d.lab.must("dmsetup", "create", d.name, "--table", d.linear())
	d.lab.t.Cleanup(func() { d.lab.clean("dmsetup", "remove", "--retry", d.name) })
	d.Path = "/dev/mapper/" + d.name
}

func (d *Disk) linear() string { return fmt.Sprintf("0 %d linear %s 0", d.length(), d.Raw) }

// Failure is how a failed disk behaves.
type Failure int

const (
	FailAll    Failure = iota // every request gets EIO
	FailWrites                // writes get EIO, reads work
	DropWrites                // writes succeed and are lost
)

// Fault returns the simulated disk of a cell with Options.Flakey. It offers more faults than Fail.
func (d *Disk) Fault() *fault.Disk { return d.bad }

// Fail makes the disk fail from now on. It needs Options.Flakey.
func (d *Disk) Fail(how Failure) {
	d.lab.t.Helper()
	d.failing = true
	if d.bad != nil {
		d.misbehave(map[Failure]fault.DiskFault{
			FailAll:    {Read: unix.EIO, Write: unix.EIO, Flush: unix.EIO},
			FailWrites: {Write: unix.EIO, Flush: unix.EIO},
			DropWrites: {Drop: true},
		}[how])
		return
	}
	// Up for 0 seconds, down for a day: always in the failing state.
	flakey := fmt.Sprintf("0 %d flakey %s 0 0 86400", d.length(), d.Raw)
	d.load(map[Failure]string{
		FailAll:    fmt.Sprintf("0 %d error", d.length()),
		FailWrites: flakey + " 1 error_writes",
		DropWrites: flakey + " 1 drop_writes",
	}[how])
}

func (d *Disk) misbehave(f fault.DiskFault) {
	d.lab.t.Helper()
	if err := d.bad.Set(f); err != nil {
		d.lab.t.Fatalf("lab: disk %s: %v", d.name, err)
	}
}

// FailStart makes the first n bytes fail: meta data at the end of the disk still work.
func (d *Disk) FailStart(n int64) {
	d.lab.t.Helper()
	d.failing = true
	if d.bad != nil {
		d.misbehave(fault.DiskFault{Read: unix.EIO, Write: unix.EIO, To: n})
		return
	}
	table := filepath.Join(d.lab.dir, d.name+".table")
	text := fmt.Sprintf("0 %d error\n%d %d linear %s %d\n", n>>9, n>>9, d.sectors-n>>9, d.Raw, n>>9)
	if err := os.WriteFile(table, []byte(text), 0o644); err != nil {
		d.lab.t.Fatalf("lab: %v", err)
	}
	d.swap(table)
}

// Heal makes the disk work again.
func (d *Disk) Heal() {
	d.lab.t.Helper()
	d.failing = false
	if d.bad != nil {
		d.misbehave(fault.DiskFault{})
		return
	}
	d.load(d.linear())
}

func (d *Disk) load(table string) {
	d.lab.t.Helper()
	d.swap("--table", table)
}

// swap gives the dm device another table. Requests in flight end first, under the
// old table; new ones wait.
func (d *Disk) swap(table ...string) {
	d.lab.t.Helper()
	if d.Path == d.Raw {
		d.lab.t.Fatalf("lab: disk %s cannot fail: set Options.Flakey", d.Raw)
	}
	if err := d.trySwap(table...); err != nil {
		d.lab.t.Fatalf("lab: %v", err)
	}
}

// clean undoes something at the end of a test. If that fails, so does the test: the program under test has leaked
// something that would disturb the next test.
func (l *Lab) clean(args ...string) {
	if err := try(args...); err != nil {
		l.t.Errorf("lab: clean up: %v", err)
	}
}

// Grow makes a disk of kind Loop larger. The new space is filled with fill.
func (d *Disk) Grow(mb int, fill byte) {
	d.lab.t.Helper()
	was, size := d.sectors<<9, int64(mb)<<20
	if d.bad != nil {
		if err := os.Truncate(d.bad.Store(), size); err != nil {
			d.lab.t.Fatalf("lab: %v", err)
		}
	}
	f, err := os.OpenFile(backing(d.Raw), os.O_WRONLY, 0)
	if err != nil {
		d.lab.t.Fatalf("lab: %v", err)
	}
	_, err = f.WriteAt(bytes.Repeat([]byte{fill}, int(size-was)), was)
	if err := errors.Join(err, f.Close(), onLoop(d.Raw, unix.LOOP_SET_CAPACITY)); err != nil {
		d.lab.t.Fatalf("lab: %v", err)
	}
	d.sectors = int64(mb) << 11
	if d.Path != d.Raw {
		d.load(d.linear())
	}
}
