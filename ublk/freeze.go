package ublk

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// Of linux/fs.h.
const (
	fiFreeze = 0xc0045877
	fiThaw   = 0xc0045878
)

// ServeFreeze is the main function of a helper that freezes the file systems on the disk at path, and thaws them when
// in ends. It reports in one line, which is empty or an error. Only the helper can be relied on to thaw, so it is never
// killed, and it keeps the file systems from being unmounted.
func ServeFreeze(path string, in io.Reader, out io.Writer) error {
	signal.Ignore(unix.SIGPIPE, unix.SIGINT, unix.SIGHUP, unix.SIGTERM)
	frozen, err := freeze(path)
	why := ""
	if err != nil {
		why = err.Error()
	}
	_, _ = fmt.Fprintln(out, why) // A caller that no longer listens has closed in.
	_, err = io.Copy(io.Discard, in)
	for _, f := range frozen {
		if failed := unix.IoctlSetInt(int(f.Fd()), fiThaw, 0); failed != nil {
			err = errors.Join(err, fmt.Errorf("thaw %s: %w. Try fsfreeze -u", f.Name(), failed))
		}
	}
	return err
}

// freeze returns what it has frozen, also after an error.
func freeze(path string) (frozen []*os.File, err error) {
	devs, err := numbers(path)
	if err != nil {
		return nil, err
	}
	holders, err := mounted(devs)
	if err != nil {
		return nil, err
	}
	for _, h := range holders {
		f := devs.openMount(h)
		if f == nil {
			continue
		}
		err = unix.IoctlSetInt(int(f.Fd()), fiFreeze, 0)
		switch err {
		case nil:
			frozen = append(frozen, f)
			continue
		case unix.EBUSY: // it is frozen already, by another of its mounts or by somebody else
			err = nil
		case unix.EOPNOTSUPP:
			err = unix.Syncfs(int(f.Fd()))
		}
		if err = errors.Join(err, f.Close()); err != nil {
			return frozen, fmt.Errorf("freeze %s, %s: %w", path, h.How, err)
		}
	}
	return frozen, writeOut(path)
}

// openMount returns nil if h is no mount, or one that has gone or lies below another.
func (d devSet) openMount(h Holder) *os.File {
	if h.Mount == "" {
		return nil
	}
	proc := fmt.Sprintf("/proc/%d", h.PID)
	f, err := os.OpenFile(proc+"/root"+h.Mount, unix.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return nil
	}
	var st unix.Statx_t
	if unix.Statx(int(f.Fd()), "", unix.AT_EMPTY_PATH, unix.STATX_MNT_ID, &st) == nil &&
		slices.ContainsFunc(d.mounts(proc+"/mountinfo"), func(m *mountinfo.Info) bool { return uint64(m.ID) == st.Mnt_id }) {
		return f
	}
	_ = f.Close() // It was only examined.
	return nil
}
