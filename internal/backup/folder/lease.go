package folder

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	mathrand "math/rand/v2"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/urbd/urbd/internal/backup/confined"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/pattern"
)

// A lease gives one Writer exclusive use of the folder. A file lock would not do: on a network share it may be local to
// the client, and a process that hangs keeps it.
//
// Each contender creates an empty file, and then looks for those of others. The owner touches its file while it makes
// progress, and changes nothing in the folder unless a touch has just succeeded. So whoever removes the file owns the
// folder a moment later.
type lease struct {
	dir  *confined.Dir
	name string
	file *confined.File // Its lock shows, within one confined.Dir.LockScope, that the owner is alive.

	mu      sync.Mutex
	renewed time.Time
}

const (
	// leaseTerm is how long a sender may go without progress before it loses the lease.
	leaseTerm = 2 * time.Minute
	// renewEvery is how long an owner relies on its last touch.
	renewEvery = 250 * time.Millisecond
)

// leaseName has the scope of the owner's locks.
var leaseName = pattern.Lazy(`^sender-([0-9a-z]+)-[0-9A-Z]+$`)

var (
	errTaken   = fmt.Errorf("%w. Wait until that backup has ended", model.ErrBusy)
	errEvicted = fmt.Errorf("%w, because this one has made no progress for %v. Repeat the command", model.ErrBusy, leaseTerm)
)

// takeLease acquires the lease. Until it is released, every change of dir first renews it.
func takeLease(dir *confined.Dir) (*lease, error) {
	scope, err := dir.LockScope()
	if err != nil {
		return nil, err
	}
	for tries := 1; ; tries++ {
		l := &lease{dir: dir, name: "sender-" + scope + "-" + rand.Text()}
		if err = l.contend(scope); err == nil {
			dir.Guard = l.renew
			return l, nil
		}
		l.release()
		if !errors.Is(err, model.ErrBusy) || tries == 4 {
			return nil, err
		}
		time.Sleep(mathrand.N(50 * time.Millisecond)) // Two simultaneous contenders both back off.
	}
}

// contend creates the lease file, and succeeds if no other Writer is at work.
func (l *lease) contend(scope string) error {
	err := withReserve(l.dir, func() (err error) {
		l.file, err = l.dir.Create(l.name)
		return err
	})
	if err != nil {
		return err
	}
	if _, err := l.file.TryLock(true); err != nil {
		return err
	}
	own, err := l.file.Stat()
	if err != nil {
		return err
	}
	rivals, err := findRivals(l.dir, scope, l.name, own.ModTime()) // Only the file system's clock is used, never this machine's.
	if err != nil {
		return err
	}
	if err := l.evict(rivals); err != nil {
		return err
	}
	if err = l.renew(); err == errEvicted {
		return errTaken
	}
	return err
}

// evict removes the leases of other Writers, unless one of them is at work. If an evicted owner may still be alive,
// evict waits until that owner's last renewal has run out.
func (l *lease) evict(rivals []rival) error {
	if slices.ContainsFunc(rivals, rival.isAtWork) {
		return errTaken
	}
	mayWake := false
	for _, r := range rivals {
		mayWake = mayWake || !r.isDead
		if err := l.dir.Remove(r.name); err != nil {
			return err
		}
	}
	if mayWake {
		time.Sleep(4 * renewEvery)
	}
	return nil
}

// A rival is the lease of another Writer.
type rival struct {
	name string
	// isDead means that the owner's process has ended, and isIdle that it has not renewed for leaseTerm.
	isDead, isIdle bool
}

func (r rival) isAtWork() bool { return !r.isDead && !r.isIdle }

func findRivals(dir *confined.Dir, scope, own string, now time.Time) (rivals []rival, _ error) {
	names, err := dir.List(".")
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		match := leaseName().FindStringSubmatch(name)
		if match == nil || name == own {
			continue
		}
		var info fs.FileInfo
		isLocked := false
		file, err := dir.Open(name) // An open has NFS ask its server for the times.
		if err == nil {
			info, err = file.Stat()
			isLocked = file.IsLocked()
			file.Close()
		}
		if isGone(err) {
			continue
		} else if err != nil {
			return nil, err
		}
		rivals = append(rivals, rival{name, !isLocked && match[1] == scope, now.Sub(info.ModTime()).Abs() > leaseTerm})
	}
	return rivals, nil
}

func isGone(err error) bool { return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ESTALE) }

// hasSender reports whether a Writer is known to be at work. It changes nothing.
func hasSender(dir *confined.Dir) bool {
	scope, _ := dir.LockScope() // Without one, no rival counts as dead.
	rivals, _ := findRivals(dir, scope, "", time.Now())
	return slices.ContainsFunc(rivals, rival.isAtWork)
}

// renew touches the lease, and fails if another sender has evicted it.
func (l *lease) renew() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now().Round(0) // The monotonic clock stands still while a machine sleeps.
	if now.Sub(l.renewed).Abs() < renewEvery {
		return nil
	}
	if err := l.dir.Touch(l.name); isGone(err) {
		return errEvicted
	} else if err != nil {
		return err
	}
	l.renewed = now
	return nil
}

func (l *lease) release() {
	l.dir.Guard = nil
	if l.file != nil {
		l.file.Close()           // NFS would keep an open file under another name.
		_ = l.dir.Remove(l.name) // If it stays, it is dead or becomes idle.
	}
}
