package fault

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/rpc"
	"os"
	"os/exec"
	"runtime"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/proc/stall"
)

// Disk is a disk that can fail, as a file for a loop device. A separate process serves it, because a process that waits
// for its own FUSE file system may never end.
type Disk struct {
	path   string
	server *exec.Cmd
	calls  *rpc.Client
}

// diskEnv names the file, for the process behind a disk.
const diskEnv = "URBD_FAULT_DISK"

// Main is what a program that makes disks calls first: in the process behind one it
// does not return.
func Main() {
	path := os.Getenv(diskEnv)
	if path == "" {
		return
	}
	if err := answerFor(path); err != nil {
		fmt.Fprintf(os.Stderr, "disk %s: %v\n", path, err)
		os.Exit(1)
	}
	os.Exit(0)
}

// NewDisk makes a disk of size bytes at path, and beside it path.store with its data.
func NewDisk(path string, size int64) (*Disk, error) {
	err := errors.Join(os.WriteFile(path, nil, 0o600), os.WriteFile(path+store, nil, 0o600), os.Truncate(path+store, size))
	if err != nil {
		return nil, err
	}
	d := &Disk{path: path, server: exec.Command("/proc/self/exe")}
	d.server.Env = append(os.Environ(), diskEnv+"="+path)
	d.server.Stderr = os.Stderr
	in, err := d.server.StdinPipe()
	if err != nil {
		return nil, err
	}
	out, err := d.server.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := d.server.Start(); err != nil {
		return nil, err
	}
	d.calls = rpc.NewClient(duplex{out, in})
	if err := d.calls.Call("Calls.Set", DiskFault{}, new(bool)); err != nil { // it is mounted then
		return nil, errors.Join(fmt.Errorf("a disk that can fail: %w", err), d.server.Wait())
	}
	_, err = os.Stat(path) // the kernel learns its size
	return d, err
}

const store = ".store"

// Store is the file that holds the disk's data.
func (d *Disk) Store() string { return d.path + store }

// Set makes the disk fail, or work again. The new fault also applies to the requests that hang.
func (d *Disk) Set(f DiskFault) error { return d.calls.Call("Calls.Set", f, new(bool)) }

// Play says how long the disk takes from now on. CutPower takes nothing away from a disk that has been given a speed.
func (d *Disk) Play(s Speed) error { return d.calls.Call("Calls.Play", s, new(bool)) }

// Counts returns what the disk has been asked for since it was made.
func (d *Disk) Counts() (c Counts, err error) {
	err = d.calls.Call("Calls.Counts", true, &c)
	return c, err
}

// Spoil makes the sectors at these offsets fail reads until they are written, as bad sectors do.
func (d *Disk) Spoil(offsets ...int64) error { return d.calls.Call("Calls.Spoil", offsets, new(bool)) }

// BadSectors returns how many of those sectors have not been written yet.
func (d *Disk) BadSectors() (n int, err error) {
	err = d.calls.Call("Calls.BadSectors", true, &n)
	return n, err
}

// CutPower discards some of the writes since the last flush, chosen by seed, and returns how many blocks were lost. The
// disk must not be in use meanwhile.
func (d *Disk) CutPower(seed uint64) (lost int, err error) {
	err = d.calls.Call("Calls.CutPower", seed, &lost)
	return lost, err
}

// Close takes the disk away. Its loop device has to be gone.
func (d *Disk) Close() error {
	return errors.Join(unix.Unmount(d.path, unix.MNT_DETACH), d.calls.Close(), d.server.Wait())
}

// duplex is two pipes as one connection.
type duplex struct {
	io.Reader
	io.WriteCloser
}

// answerFor is the main function of the process that serves a disk. It returns when the caller's connection ends.
func answerFor(path string) error {
	file, err := os.OpenFile(path+store, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	fd, err := mountFile(path)
	if err != nil {
		return err
	}
	d := &disk{store: file, changed: make(chan struct{}), cached: map[int64][]byte{}}
	runtime.GOMAXPROCS(max(2, runtime.GOMAXPROCS(0))) // The read from /dev/fuse holds one.
	stall.Limit()                                     // Otherwise a read from /dev/fuse now and then makes the disk hang for a minute.
	go serve(fd, d)
	s := rpc.NewServer()
	if err := s.Register(&Calls{d}); err != nil {
		return err
	}
	s.ServeConn(duplex{os.Stdin, os.Stdout})
	return nil
}

// Calls are what the process behind a disk does for others.
type Calls struct{ disk *disk }

// Set is Disk.Set.
func (c *Calls) Set(f DiskFault, _ *bool) error {
	c.disk.set(f)
	return nil
}

// Play is Disk.Play.
func (c *Calls) Play(s Speed, _ *bool) error {
	c.disk.play(s)
	return nil
}

// Counts is Disk.Counts.
func (c *Calls) Counts(_ bool, counts *Counts) error {
	*counts = c.disk.schedule.counted()
	return nil
}

// Spoil is Disk.Spoil.
func (c *Calls) Spoil(offsets []int64, _ *bool) error {
	c.disk.spoil(offsets)
	return nil
}

// BadSectors is Disk.BadSectors.
func (c *Calls) BadSectors(_ bool, n *int) error {
	c.disk.mu.Lock()
	defer c.disk.mu.Unlock()
	*n = len(c.disk.bad)
	return nil
}

// CutPower is Disk.CutPower.
func (c *Calls) CutPower(seed uint64, lost *int) (err error) {
	*lost, err = c.disk.cutPower(rand.New(rand.NewPCG(seed, 0)))
	return err
}
