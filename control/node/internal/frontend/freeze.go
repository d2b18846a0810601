package frontend

import (
	"bufio"
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/urbd/urbd/ublk"
)

// Freezer is a helper process that keeps the file systems of one block device frozen.
type Freezer struct {
	stdin io.Closer // The helper thaws the file systems and ends when its input is closed.
	ended <-chan struct{}
}

// Freeze starts a helper process of the program self, and waits until the helper has frozen the file
// systems of a block device. It gives up when ctx ends, or with ErrStalled if nothing was written for as
// long as timeout.
//
// The Freezer is nil only if no helper was started. Otherwise the caller has to call Thaw, even after
// an error, because the helper may still succeed.
func Freeze(ctx context.Context, self string, id int, timeout time.Duration) (*Freezer, error) {
	ctx, cancel := WhileWritten(ctx, timeout, func() (uint64, error) { return ublk.Written(id) })
	defer cancel()
	helper := exec.Command(self, "freeze-disk", ublk.BlockPath(id))
	helper.Stderr = os.Stderr
	in, err := helper.StdinPipe()
	if err != nil {
		return nil, err
	}
	out, err := helper.StdoutPipe()
	if err == nil {
		err = helper.Start()
	}
	if err != nil {
		return nil, err
	}
	said, ended := make(chan error, 1), make(chan struct{})
	f := &Freezer{in, ended}
	go func() {
		line, err := bufio.NewReader(out).ReadString('\n')
		if why := strings.TrimSpace(line); why != "" {
			err = errors.New(why)
		}
		said <- err
		_ = helper.Wait() // The helper has logged why it failed.
		close(ended)
	}()
	select {
	case err := <-said:
		return f, err
	case <-ctx.Done():
		return f, context.Cause(ctx)
	}
}

// Thaw tells the helper to thaw the file systems, and waits at most for limit until the helper has ended.
func (f *Freezer) Thaw(limit time.Duration) {
	_ = f.stdin.Close() // The helper may have ended already.
	select {
	case <-f.ended:
	case <-time.After(limit):
	}
}
