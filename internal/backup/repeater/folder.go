package repeater

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/urbd/urbd/internal/backup"
	"github.com/urbd/urbd/internal/backup/confined"
	"github.com/urbd/urbd/internal/backup/farcopy"
	"github.com/urbd/urbd/internal/backup/model"
)

// This file has the backup unit's calls to its destination, through package backup. "Folder" stands for a restic
// repository too. A poll is a listing of the destination.

// pollTimeout limits a poll, because nothing else does while ssh logs in, or while a network share does not answer.
const pollTimeout = time.Minute

var (
	errSilent = errors.New("the folder has not answered within a minute. Check the network and the folder's disk")
	// errVanished means that the destination has no backup, although its parent folder exists.
	errVanished = errors.New("the folder holds no backup. Check its name")
)

// pollWithTimeout abandons a poll after pollTimeout, and starts no other one until that poll has returned. slot is a
// semaphore of capacity one.
func pollWithTimeout(ctx context.Context, slot chan struct{}, poll func(context.Context) (model.Listing, error)) (model.Listing, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, pollTimeout, errSilent)
	defer cancel()
	select {
	case slot <- struct{}{}:
	case <-ctx.Done():
		return model.Listing{}, context.Cause(ctx)
	}
	var l model.Listing
	ended := make(chan error, 1)
	go func() {
		var err error
		l, err = poll(ctx)
		<-slot
		ended <- err
	}()
	select {
	case err := <-ended:
		return l, err
	case <-ctx.Done():
		return model.Listing{}, context.Cause(ctx)
	}
}

func list(ctx context.Context, destination backup.Destination) (model.Listing, error) {
	out, err := destination.Do(ctx, model.Operation{Task: model.Watch}, nil, io.Discard)
	l := out.Listing
	if errors.Is(err, confined.ErrNotMade) || errors.Is(err, model.ErrNoCatalog) {
		return l, errVanished
	}
	return l, err
}

// checkIsBound returns errVanished if an empty folder has replaced the one that the schedule was set up with.
func checkIsBound(s *farcopy.Schedule, l *model.Listing) error {
	if s.FolderID != "" && l.ID != "" && l.ID != s.FolderID && len(l.Backups) == 0 {
		return errVanished
	}
	return nil
}

func vanished(resource string, s *farcopy.Schedule) error {
	return fmt.Errorf("the folder has vanished with all its backups. Check that its disk is mounted. If it is lost, run this to begin a new one: %s --anew", s.Command(resource))
}

func replaced(resource string, s *farcopy.Schedule) error {
	return fmt.Errorf("the folder is not the one that the schedule began with, and lacks the backups of that one. Check that the right disk is mounted. To go on with this folder, run %s", s.Command(resource))
}

func send(ctx context.Context, o backup.Options) (backup.Result, error) {
	o.Stderr = io.Discard
	return backup.Run(ctx, o)
}

// maintain verifies 1 MiB for each second of maintenancePeriod, and prunes.
func maintain(ctx context.Context, destination backup.Destination) error {
	_, err := destination.Maintain(ctx, backup.Maintenance{ReadBack: int64(maintenancePeriod/time.Second) << 20}, io.Discard)
	return err
}
