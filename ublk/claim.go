package ublk

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/jsonform"
)

// Before a disk is stopped, a helper process claims it. The daemon cannot do that itself: the server of a disk must not
// open that disk, and a search of all processes may hang. The helper keeps the disk open exclusively until STOP_DEV has
// returned, so that nobody mounts it in between. It also makes the disk read-only, so that nothing is written that
// STOP_DEV would throw away.
//
//	daemon                        helper (ServeClaim)
//	ClaimDisk     --starts-->     open O_EXCL, Holders, write the page cache out
//	              <--report--
//	Controller.Stop               ... keeps it open ...
//	Claim.Release --end of stdin--> exits
//	Controller.Delete             (which would wait for the claim)

// report is what the helper says, one line of JSON.
type report struct {
	Err     string   `json:"Err,omitempty"`
	Holders []Holder `json:"Holders,omitempty"`
	Lost    bool     `json:"Lost,omitempty"` // Err says why the page cache cannot be written.
}

// BusyError says who uses a disk.
type BusyError struct {
	Path    string
	Holders []Holder // at least one
}

func (e *BusyError) Error() string {
	var s []string
	for _, h := range e.Holders {
		s = append(s, e.Path+" "+h.String())
	}
	return strings.Join(s, "; ")
}

// Unwrap is EBUSY.
func (e *BusyError) Unwrap() error { return unix.EBUSY }

// claimTimeout is how long the helper waits for a brief user to go, such as the probe that udev runs after each close.
const claimTimeout = 500 * time.Millisecond

// ServeClaim is the main function of the helper process. It claims the disk at path, reports on out, and keeps the
// claim until in ends. If in ends before the report, the helper releases the disk at once, although one of its threads
// may hang in the kernel until the disk's I/O goes on.
func ServeClaim(path string, in io.Reader, out io.Writer) error {
	h := &heldDisk{path: path, fd: -1}
	return h.serve(h.take, in, out)
}

// ServeWriteOut is the main function of a helper that claims nothing. It writes back the page cache of the disk at
// path, whoever uses the disk, and reports to ClaimDisk.
func ServeWriteOut(path string, in io.Reader, out io.Writer) error {
	h := &heldDisk{path: path, fd: -1}
	return h.serve(h.writeOut, in, out)
}

func (h *heldDisk) serve(take func() report, in io.Reader, out io.Writer) error {
	taken, ended := make(chan report, 1), make(chan error, 1)
	go func() { taken <- take() }()
	go func() {
		_, err := io.Copy(io.Discard, in)
		ended <- err
	}()
	select {
	case r := <-taken:
		if err := jsonform.Write(out, r); err != nil {
			return errors.Join(err, h.letGo())
		}
		if h.free() {
			return nil
		}
		return errors.Join(<-ended, h.letGo())
	case err := <-ended:
		return errors.Join(err, h.letGo())
	}
}

// claim opens path exclusively, or says who has it.
func claim(path string) (fd int, holders []Holder, err error) {
	fd = -1
	ctx, cancel := context.WithTimeout(context.Background(), claimTimeout)
	defer cancel()
	err = retry(ctx, func() (bool, error) {
		fd, holders, err = tryClaim(path)
		return len(holders) == 0, err
	})
	if len(holders) > 0 {
		err = nil // The holders are the result, and no error.
	}
	return fd, holders, err
}

// unknownHolder stands for a user that has the disk open exclusively, and cannot be found.
var unknownHolder = Holder{Comm: "?", How: "claimed by an unknown user"}

// tryClaim makes one attempt. It opens with O_RDONLY, so that the close is no event for udev.
func tryClaim(path string) (int, []Holder, error) {
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_EXCL|unix.O_CLOEXEC, 0)
	if err != nil && err != unix.EBUSY {
		return -1, nil, fmt.Errorf("claim %s: %w", path, err)
	}
	holders, err2 := Holders(path)
	if err == nil {
		holders = others(holders)
	}
	if err == nil && err2 == nil && len(holders) == 0 {
		return fd, nil, nil
	}
	if err == nil {
		err2 = errors.Join(err2, unix.Close(fd))
	}
	if err == unix.EBUSY && len(holders) == 0 {
		holders = []Holder{unknownHolder}
	}
	return -1, holders, err2
}

// Claim is a helper process that keeps a disk claimed.
type Claim struct {
	cmd *exec.Cmd
	in  io.WriteCloser
}

// releaseTimeout is how long a helper may take to release the disk when it is told to.
const releaseTimeout = 2 * time.Second

// ClaimDisk starts helper, a command that calls ServeClaim or one of its variants, and reads its report. The error is a
// *BusyError if the disk is in use, and an *UnwrittenError if the page cache cannot be written back. If ctx ends before
// the report, the disk is as it was, and the error is the cause of ctx.
func ClaimDisk(ctx context.Context, path string, helper *exec.Cmd) (*Claim, error) {
	in, err := helper.StdinPipe()
	if err != nil {
		return nil, fmt.Errorf("claim %s: %w", path, err)
	}
	out, err := helper.StdoutPipe()
	if err != nil {
		return nil, fmt.Errorf("claim %s: %w", path, err)
	}
	if err := helper.Start(); err != nil {
		return nil, fmt.Errorf("claim %s: %w", path, err)
	}
	c := &Claim{cmd: helper, in: in}
	type answer struct {
		line []byte
		err  error
	}
	said := make(chan answer, 1)
	go func() {
		line, err := bufio.NewReader(out).ReadBytes('\n')
		said <- answer{line, err}
	}()
	var a answer
	select {
	case a = <-said:
	case <-ctx.Done():
		c.abandon()
		return nil, fmt.Errorf("claim %s: %w", path, context.Cause(ctx))
	}
	if a.err != nil {
		return nil, errors.Join(fmt.Errorf("claim %s: no report from the helper: %w", path, a.err), c.Release())
	}
	var r report
	if err := jsonform.Unmarshal(a.line, &r); err != nil {
		return nil, errors.Join(fmt.Errorf("claim %s: report %q: %w", path, a.line, err), c.Release())
	}
	switch {
	case len(r.Holders) > 0:
		return nil, errors.Join(&BusyError{path, r.Holders}, c.Release())
	case r.Lost:
		return nil, errors.Join(&UnwrittenError{path, r.Err}, c.Release())
	case r.Err != "":
		return nil, errors.Join(errors.New(r.Err), c.Release())
	}
	return c, nil
}

// Release ends the claim. A disk that is still there can be written again.
func (c *Claim) Release() error {
	_ = c.in.Close() // the helper may be gone
	if err := c.cmd.Wait(); err != nil {
		return fmt.Errorf("claim helper: %w", err)
	}
	return nil
}

// abandon ends a helper that has not reported. It is not waited for: a thread of it
// may hang for as long as the disk does.
func (c *Claim) abandon() {
	_ = c.in.Close()
	kill := time.AfterFunc(releaseTimeout, func() { _ = c.cmd.Process.Signal(os.Kill) })
	go func() {
		_ = c.cmd.Wait() // The result does not matter.
		kill.Stop()
	}()
}
