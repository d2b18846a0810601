package view

import (
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/view/protocol"
	"github.com/urbd/urbd/replication/disk"
)

// This file reads a volume's lower disk for a view, through a descriptor that the daemon has passed to this process.
// Each system call runs under a timeout, because the disk may hang. A failed or hung read is reported to the daemon,
// which repairs the block or gives the disk up.

// These errors say that the disk could not read a block.
var (
	// ErrRepaired says that the block has since been written again from another copy. A new view can read it.
	ErrRepaired = errors.New("the bad sector has been repaired meanwhile, so repeat the command")
	// ErrUnreadable says that it could not be repaired.
	ErrUnreadable = errors.New("the disk has a bad sector")
)

// diskTimeout is how long the disk may take for one request.
const diskTimeout = 30 * time.Second

// slowRequest is the time from which a request may be one that the drive retries.
const slowRequest = time.Second

// ask runs a system call on the disk. No signal interrupts such a call while the disk hangs, so it is abandoned if the
// view fails or diskTimeout expires. It may still write to its buffer later, but no read of this view succeeds by then.
// at returns the range that the call is working on.
func (v *volume) ask(at func() protocol.Range, call func(fd int) error) error {
	if err := v.view.Err(); err != nil {
		return err
	}
	raw, err := v.disk.SyscallConn()
	if err != nil {
		return err
	}
	ended, begun := make(chan error, 1), time.Now()
	go func() {
		var err error
		if closed := raw.Control(func(fd uintptr) { err = call(int(fd)) }); closed != nil {
			err = closed
		}
		ended <- err
	}()
	timeout := time.NewTimer(diskTimeout)
	defer timeout.Stop()
	select {
	case err := <-ended:
		return err
	case <-v.view.broken:
		if time.Since(begun) >= slowRequest { // The drive may be retrying a bad sector, which the daemon should then repair.
			_ = reportUnreadable(v.view.resource, at(), time.Second)
		}
		return v.view.err
	case <-timeout.C:
		_ = reportUnreadable(v.view.resource, at(), time.Second) // The daemon then waits for the disk too, and gives it up.
		return v.view.fail(fmt.Errorf("the disk of volume %d has not answered for %v. See 'urbdadm health %s'", v.number, diskTimeout, v.view.resource))
	}
}

func (v *volume) readDisk(p []byte, offset int64) error {
	whole, skip := p, offset%alignment
	isDirect := skip == 0 && isAligned(p)
	if !isDirect {
		whole = Buffer((int(skip) + len(p) + alignment - 1) &^ (alignment - 1))
	}
	at := v.rangeOf(Range{offset, int64(len(p))})
	err := v.ask(func() protocol.Range { return at }, func(fd int) error { return readAtLeast(fd, whole, offset-skip, int(skip)+len(p)) })
	if err == nil && !isDirect {
		copy(p, whole[skip:])
	}
	return v.explainRead(at, err)
}

func (v *volume) rangeOf(r Range) protocol.Range {
	return protocol.Range{Volume: v.number, Offset: r.Offset, Length: r.Length}
}

// readRow reads one range after the other into p for one time slice, and returns how many it has read. All are aligned.
func (v *volume) readRow(p []byte, ranges []Range) (count int, _ error) {
	var present atomic.Int64
	at := func() protocol.Range { return v.rangeOf(ranges[present.Load()]) }
	err := v.ask(at, func(fd int) error {
		for i, began := 0, time.Now(); i == 0 || i < len(ranges) && time.Since(began) < timeSlice; i++ {
			present.Store(int64(i))
			r := ranges[i]
			if err := readAtLeast(fd, p[:r.Length], r.Offset, int(r.Length)); err != nil {
				return err
			}
			p = p[r.Length:]
		}
		return nil
	})
	return int(present.Load()) + 1, v.explainRead(at(), err)
}

func (v *volume) explainRead(at protocol.Range, err error) error {
	switch {
	case err == nil, errors.Is(err, ErrBroken):
	case errors.Is(err, unix.EIO), errors.Is(err, unix.ENODATA), errors.Is(err, unix.EILSEQ), errors.Is(err, unix.EBADMSG):
		return v.requestRepair(at)
	default:
		return errors.Join(v.view.Err(), fmt.Errorf("read the disk of volume %d at offset %d: %w", v.number, at.Offset, err))
	}
	return err
}

// readAtLeast stops after the bytes that are needed, because the disk may end within the last 4 KiB.
func readAtLeast(fd int, p []byte, offset int64, needed int) error {
	for done := 0; done < needed; {
		n, err := unix.Pread(fd, p[done:], offset+int64(done))
		switch {
		case err == unix.EINTR:
			continue
		case err != nil:
			return err
		case n == 0:
			return io.ErrUnexpectedEOF
		}
		done += n
	}
	return nil
}

// requestRepair has the daemon repair a range that the disk has failed to read, and returns the error for that read.
// The repair overwrites a block whose old content cannot be saved, so this view does not survive it.
func (v *volume) requestRepair(at protocol.Range) error {
	what := fmt.Sprintf("read the %d bytes at offset %d of volume %d", at.Length, at.Offset, at.Volume)
	if err := reportUnreadable(v.view.resource, at, protocol.RepairTimeout+answerTimeout); err != nil {
		return fmt.Errorf("%s: %w: %w", what, ErrUnreadable, err)
	}
	return fmt.Errorf("%s: %w", what, ErrRepaired)
}

func (v *volume) seek(offset int64, whence int) (int64, error) {
	found := make(chan int64, 1)
	err := v.ask(func() protocol.Range { return v.rangeOf(Range{offset, alignment}) }, func(fd int) error {
		at, err := disk.SeekData(fd, offset, whence)
		found <- at
		return err
	})
	if err != nil {
		return 0, err
	}
	return <-found, nil
}
