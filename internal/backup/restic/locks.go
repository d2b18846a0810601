package restic

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/urbd/urbd/internal/jsonform"
)

// This file reads restic's locks, and removes those that are stale.

// A lock is what "restic cat lock" prints.
type lock struct {
	Time     time.Time `json:"time"`
	Hostname string    `json:"hostname"`
	PID      int       `json:"pid"`
}

// readLocks leaves out a lock that restic cannot read, because that lock has just been released or is corrupt.
func (r *Repository) readLocks(ctx context.Context) (locks []lock, _ error) {
	ids, err := r.output(ctx, "list", "locks", "--no-lock", "--quiet")
	if err != nil {
		return nil, err
	}
	for id := range strings.FieldsSeq(string(ids)) {
		text, err := r.output(ctx, "cat", "lock", id, "--no-lock", "--quiet")
		if errors.Is(err, errTimeout) || ctx.Err() != nil {
			return nil, err
		}
		var l lock
		if jsonform.Unmarshal(text, &l) == nil {
			locks = append(locks, l)
		}
	}
	return locks, nil
}

// isLocked reports whether a restic is at work. Each renews its lock every five minutes.
func (r *Repository) isLocked(ctx context.Context) (bool, error) {
	const lifetime = 7 * time.Minute
	locks, err := r.readLocks(ctx)
	return slices.ContainsFunc(locks, func(l lock) bool { return time.Since(l.Time).Abs() < lifetime }), err
}

// removeStaleLocks runs "restic unlock", unless that would signal a process. restic tests a young lock of its own host by sending
// SIGHUP to the process number in the lock, and after a reboot that number may belong to any program.
func (r *Repository) removeStaleLocks(ctx context.Context) error {
	host, err := os.Hostname()
	if err != nil {
		return err
	}
	locks, err := r.readLocks(ctx)
	if err != nil {
		return err
	}
	for _, l := range locks {
		if l.Hostname == host && time.Since(l.Time) <= lockLifetime && syscall.Kill(l.PID, 0) != syscall.ESRCH {
			return errLocked
		}
	}
	return r.doOnce(ctx, &run{args: []string{"unlock"}})
}

// unlockAdvice names a command that also works if the lock's machine is dead. Unlike a plain "restic unlock", it
// signals no process.
const unlockAdvice = "If no restic is at work in the repository, 'restic unlock --remove-all' on any machine removes it at once"

// lockedBy returns errLocked with the holder that restic has named.
func lockedBy(words string) error {
	whose := ""
	if holder := saysHolder().FindStringSubmatch(words); holder != nil {
		whose = fmt.Sprintf(": that of process %s on %s, made at %s", holder[1], holder[2], holder[3])
	}
	return fmt.Errorf("%w%s. A lock that is not renewed ends after 30 minutes. %s", errLocked, whose, unlockAdvice)
}
