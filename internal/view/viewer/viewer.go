// Package viewer is "urbdadm view": it runs a command that reads a frozen view through NBD.
//
//	command --NBD, on a socket in a private folder--> Run --package view--> the disks and the scratch file
//
// The server is in this process, so that no client can slow the daemon down.
package viewer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/urbd/urbd/internal/view"
	"github.com/urbd/urbd/ublk/nbd"
)

// These exit codes are not the command's own. They are those of env(1) and of the shells.
const (
	ExitView       = 125 // The view could not be opened, or has failed.
	exitNotStarted = 126
	exitNotFound   = 127
	exitSignal     = 128 // The number of the signal is added.
)

// Run serves a view for as long as a command runs, and returns the exit code. The socket is in a new folder below dir,
// which only our user can enter.
func Run(v view.View, dir string, command *exec.Cmd) (code int, err error) {
	signals, stopCatching := catchSignals()
	defer stopCatching()
	folder, err := os.MkdirTemp(dir, "urbd-view-")
	if err != nil {
		return ExitView, fmt.Errorf("make a folder for the view's socket: %w", err)
	}
	defer os.RemoveAll(folder)
	socket := filepath.Join(folder, "nbd.sock")
	listener, err := net.Listen("unix", socket)
	if err != nil {
		return ExitView, err
	}
	var images []nbd.Image
	var failed failedReads
	for _, volume := range v.Volumes() {
		images = append(images, image{volume, &failed})
	}
	ctx, stopServing := context.WithCancel(context.Background())
	served := make(chan error, 1)
	go func() { served <- nbd.ServeImages(ctx, listener, images) }()

	// The variables of a view around this one must not pass for ours.
	command.Env = slices.DeleteFunc(command.Environ(), func(variable string) bool { return strings.HasPrefix(variable, "URBD_VIEW") })
	command.Env = append(command.Env, environment(v, socket)...)
	code, err = runCommand(command, signals)
	stopServing()

	// A command may overlook an error of a read, so its success does not count if a read or the view has failed.
	if failure := errors.Join(<-served, cmp.Or(v.Err(), failed.err())); failure != nil {
		return ExitView, fmt.Errorf("%w\nWhat %s has read may be incomplete. Remove the cause, and repeat the command", failure, command.Args[0])
	}
	return code, err
}

// image is a volume as an export, whose name is the volume's number.
type image struct {
	view.Volume
	failed *failedReads
}

func (i image) ReadAt(p []byte, offset int64) (int, error) {
	n, err := i.Volume.ReadAt(p, offset)
	if err != nil && !errors.Is(err, io.EOF) {
		i.failed.add(err)
	}
	return n, err
}

// mostFailedReads is how many reasons of failed reads are shown.
const mostFailedReads = 10

// failedReads has the reasons for which reads have failed. A client is only told EIO.
type failedReads struct {
	mu      sync.Mutex
	reasons []error
	hasMore bool
}

func (f *failedReads) add(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case slices.ContainsFunc(f.reasons, func(known error) bool { return known.Error() == err.Error() }):
	case len(f.reasons) < mostFailedReads:
		f.reasons = append(f.reasons, err)
	default:
		f.hasMore = true
	}
}

func (f *failedReads) err() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.hasMore {
		return fmt.Errorf("%w\nMore reads have failed", errors.Join(f.reasons...))
	}
	return errors.Join(f.reasons...)
}

func (i image) Name() string { return strconv.Itoa(i.Number()) }

// environment returns the variables that tell the command of the view.
func environment(v view.View, socket string) (variables []string) {
	var names []string
	for i, volume := range v.Volumes() {
		name := image{Volume: volume}.Name()
		uri := "nbd+unix:///" + name + "?socket=" + (&url.URL{Path: socket}).EscapedPath()
		if i == 0 {
			variables = append(variables, "URBD_VIEW="+uri)
		}
		variables, names = append(variables, "URBD_VIEW_"+name+"="+uri), append(names, name)
	}
	return append(variables, "URBD_VIEW_VOLUMES="+strings.Join(names, " "), "URBD_VIEW_SOCKET="+socket,
		"URBD_VIEW_TIME="+v.Info().Time.UTC().Format(time.RFC3339))
}
