package lab

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// AttachLoop gives file a loop device that goes around the page cache. The device goes
// when nobody has it open any more: at the latest with this process.
func AttachLoop(file string) (dev *os.File, err error) {
	f, err := os.OpenFile(file, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	for {
		dev, err := freeLoop()
		if err != nil {
			return nil, err
		}
		config := unix.LoopConfig{Fd: uint32(f.Fd())}
		config.Info.Flags = unix.LO_FLAGS_DIRECT_IO | unix.LO_FLAGS_AUTOCLEAR
		copy(config.Info.File_name[:len(config.Info.File_name)-1], file)
		if err = unix.IoctlLoopConfigure(int(dev.Fd()), &config); err == nil {
			_ = resetQueue(dev.Name()) // Only a lab that was killed has left anything else, and it could write there.
			return dev, nil
		}
		dev.Close()
		if !errors.Is(err, unix.EBUSY) { // another process was faster
			return nil, fmt.Errorf("LOOP_CONFIGURE %s: %w", dev.Name(), err)
		}
	}
}

// setQueue sets an attribute of a loop device's queue. The device keeps it for its next user.
func setQueue(dev, attribute, value string) error {
	path := filepath.Join("/sys/block", filepath.Base(dev), "queue", attribute)
	if now, err := os.ReadFile(path); err != nil || string(now) == value+"\n" {
		return err
	}
	return os.WriteFile(path, []byte(value), 0)
}

// resetQueue takes back all that the lab sets.
func resetQueue(dev string) error {
	return errors.Join(setQueue(dev, "write_cache", "write back"), setQueue(dev, "nomerges", "0"))
}

// freeLoop opens a loop device that has no file.
func freeLoop() (*os.File, error) {
	ctl, err := os.OpenFile("/dev/loop-control", os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	defer ctl.Close()
	number, err := unix.IoctlRetInt(int(ctl.Fd()), unix.LOOP_CTL_GET_FREE)
	if err != nil {
		return nil, fmt.Errorf("LOOP_CTL_GET_FREE: %w", err)
	}
	dev := fmt.Sprintf("/dev/loop%d", number)
	if _, err := os.Stat(dev); err != nil { // a cell's /dev has what was put there
		if err := makeNode(dev); err != nil {
			return nil, err
		}
	}
	return os.OpenFile(dev, os.O_RDWR, 0)
}

// makeNode makes the device node of a disk.
func makeNode(dev string) error {
	text, err := os.ReadFile("/sys/block/" + filepath.Base(dev) + "/dev")
	if err != nil {
		return err
	}
	var major, minor uint32
	if _, err := fmt.Sscanf(string(text), "%d:%d", &major, &minor); err != nil {
		return fmt.Errorf("%s: numbers %q: %w", dev, text, err)
	}
	if err := unix.Mknod(dev, unix.S_IFBLK|0o600, int(unix.Mkdev(major, minor))); err != nil && !errors.Is(err, unix.EEXIST) {
		return fmt.Errorf("make %s: %w", dev, err)
	}
	return nil
}

// onLoop asks the driver of the loop device dev for something.
func onLoop(dev string, request uint) error {
	f, err := os.OpenFile(dev, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := unix.IoctlSetInt(int(f.Fd()), request, 0); err != nil {
		return fmt.Errorf("%s: ioctl %#x: %w", dev, request, err)
	}
	return nil
}

// backing is the file of a loop device, "" if it has none.
func backing(dev string) string {
	text, err := os.ReadFile("/sys/block/" + filepath.Base(dev) + "/loop/backing_file")
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(text))
}

// DetachLoop detaches a loop device. One that is still open is detached at its last close. Here that is a leak, unless
// another program has opened it briefly, or the kernel has not yet closed the io_uring of a killed process.
func DetachLoop(dev *os.File) error {
	file := backing(dev.Name())
	if err := dev.Close(); err != nil {
		return err
	}
	for end := time.Now().Add(Scale(20 * time.Second)); backing(dev.Name()) == file; time.Sleep(pollEvery) {
		if time.Now().After(end) {
			return fmt.Errorf("detach %s from %s: it is still held", dev.Name(), file)
		}
	}
	return nil
}
