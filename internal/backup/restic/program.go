package restic

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"os/exec"
	"os/user"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/jsonform"
	"github.com/urbd/urbd/internal/pattern"
	"github.com/urbd/urbd/internal/pause"
	"github.com/urbd/urbd/internal/proc/procfs"
	"github.com/urbd/urbd/internal/proc/program"
)

// This file runs the restic program as a child process. It sets the environment, waits for locks, ends a restic that
// makes no progress, and turns restic's messages into errors that callers can tell apart.

// A Repository is the location of a restic repository, with its credentials.
type Repository struct {
	Location string // As restic's --repo takes it.
	Password string
	Env      []string // These are the keys of the store, as NAME=VALUE.
	Memory   Memory

	Alive  func()    // If it is not nil, it is called each second in which restic has read or written.
	Stderr io.Writer // If it is not nil, it hears of each wait for a lock.

	// IsUnattended is for a listing that the user has not asked for. Neither ssh nor a password command gets the terminal, and a
	// timeout kills them with restic, which has no lock to give up.
	IsUnattended bool

	timeout time.Duration // If not zero, it replaces idleTimeout. Only tests set it.
}

// These are the failures of restic that its callers tell apart.
var (
	ErrPassword = errors.New("the password does not open the repository. Check the file of --password-file or --env-file")
	errLocked   = fmt.Errorf("%w, or a restic that was killed has left a lock", model.ErrBusy)
	errMissing  = missing{}
	errFaulty   = errors.New("restic has found errors in the repository")
	errBadKey   = errors.New("the repository's file config or a key file in keys/ is damaged. Put a good copy of it into the store")
	errTimeout  = errors.New("the store has not answered restic")
)

// missing is model.ErrNoCatalog with a message that suits a repository.
type missing struct{}

func (missing) Error() string { return "it holds no backup. Check the name of the repository" }
func (missing) Unwrap() error { return model.ErrNoCatalog }

// Restic before 0.17 exits with 1 for every failure, so failures are told apart by its messages.
var (
	saysPassword = pattern.Lazy(`wrong password or no key found`)
	saysLocked   = pattern.Lazy(`repository is already locked`)
	saysBadLock  = pattern.Lazy(`unable to create lock in backend: .*(ciphertext|invalid data)`)
	saysHolder   = pattern.Lazy(`locked (?:exclusively )?by PID (\d+) on ([\w.-]+) .*\slock was created at ([\d-]+ [\d:]+)`)
	saysMissing  = pattern.Lazy(`unable to open config file:.*(no such file|(file|key|bucket|name|config/>) does not exist|object doesn't exist|(Blob|Container)NotFound|\(404\))`)
	saysBadKey   = pattern.Lazy(`Fatal: Unmarshal: |<(key|config)/\w*>\): invalid data|config or key \w+ is damaged|config file has zero size|config cannot be loaded: .*(too short|too small|nonce)|supported KDF|crypto\.KDF|invalid key file`)
	saysFaulty   = pattern.Lazy(`repository contains errors|LoadIndex returned errors`)
)

// A run of restic times out when it has neither read nor written for idleTimeout. restic itself keeps retrying an
// unreachable store, newer releases for a quarter of an hour. A listing comes first in every command, and has the
// shorter listTimeout.
const listTimeout, idleTimeout = 45 * time.Second, 150 * time.Second

// backupLockTimeout covers the few seconds for which another sender's "restic forget" locks the repository. Failing at
// once would waste all that the backup has read.
const backupLockTimeout = 30 * time.Second

// A run is one start of restic.
type run struct {
	args        []string
	in          *os.File  // It may be nil.
	out         io.Writer // It may be nil.
	dir         *os.File  // If it is not nil, it is the working folder, which need not be mounted anywhere.
	idleTimeout time.Duration

	// isIdle is nil unless the run is a server, which takes no signal from the terminal. A server's timeout runs only
	// while isIdle returns false.
	isIdle func() bool

	lockTimeout time.Duration // How long the run is retried while the repository is locked.

	said lastLines
}

// lastLines keeps the end of restic's standard error.
type lastLines struct {
	mu   sync.Mutex
	text []byte

	heard func(text []byte) // If it is not nil, it gets the text whenever that has grown.
}

// keptBytes is how much of its text a lastLines keeps.
const keptBytes = 8 << 10

func (l *lastLines) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.text = append(l.text, p...)
	l.text = l.text[max(0, len(l.text)-keptBytes):]
	if l.heard != nil {
		l.heard(l.text)
	}
	return len(p), nil
}

// all returns the lines as text. With --json, restic 0.18 and later wrap their last error in JSON.
func (l *lastLines) all() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	var text strings.Builder
	for line := range bytes.Lines(l.text) {
		var wrapped struct{ Message string }
		if jsonform.Unmarshal(line, &wrapped) == nil && wrapped.Message != "" {
			line = []byte(wrapped.Message + "\n")
		}
		text.Write(line)
	}
	return text.String()
}

// summary returns the first line and the last two, without the stack trace that restic may print.
func (l *lastLines) summary() string {
	var lines []string
	for line := range strings.Lines(l.all()) {
		if isStack := strings.HasPrefix(line, "\t") || !strings.Contains(line, " "); !isStack && !slices.Contains(lines, line) {
			lines = append(lines, line)
		}
	}
	if len(lines) > 3 {
		lines = append(lines[:1], lines[len(lines)-2:]...)
	}
	for i := range lines {
		lines[i] = program.OneLine(lines[i])
	}
	return strings.Join(lines, "; ")
}

// environment returns restic's environment. It passes on only a few of our variables, so that a command and a unit
// reach the store in the same way.
func (r *Repository) environment() (env []string) {
	for _, name := range []string{"PATH", "HOME", "TMPDIR", "XDG_CACHE_HOME", "SSH_AUTH_SOCK"} {
		if value, isSet := os.LookupEnv(name); isSet {
			env = append(env, name+"="+value)
		}
	}
	if os.Getenv("HOME") == "" { // A unit has none, and restic keeps its cache there.
		if self, err := user.Current(); err == nil {
			env = append(env, "HOME="+self.HomeDir)
		}
	}
	// Newer releases list only the snapshots of RESTIC_HOST, which the user's --env-file may set for other backups, so
	// it is cleared. Progress reports are turned off, because watch would take their output for progress.
	return slices.Concat(env, r.Env, []string{"RESTIC_REPOSITORY=" + r.withLogin(), "RESTIC_PASSWORD=" + r.Password, "RESTIC_HOST=", "RESTIC_PROGRESS_FPS="})
}

// withLogin returns the location, with the login of a REST server from Env. restic 0.14 takes that only in the URL.
func (r *Repository) withLogin() string {
	address, isREST := strings.CutPrefix(r.Location, "rest:")
	u, err := url.Parse(address)
	if !isREST || err != nil {
		return r.Location
	}
	user, password := u.User.Username(), ""
	for _, setting := range r.Env {
		switch name, value, _ := strings.Cut(setting, "="); name {
		case "RESTIC_REST_USERNAME":
			user = cmp.Or(u.User.Username(), value)
		case "RESTIC_REST_PASSWORD":
			password = value
		}
	}
	if password == "" {
		return r.Location
	}
	u.User = url.UserPassword(user, password)
	return "rest:" + u.String()
}

// do runs restic to its end. If a lock is in the way, it has restic remove those that are stale, and tries once more.
func (r *Repository) do(ctx context.Context, c *run) error {
	for began, isFirst := time.Now(), true; ; isFirst = false {
		err := r.doOnce(ctx, c)
		if errors.Is(err, errLocked) && r.removeStaleLocks(ctx) == nil {
			err = r.doOnce(ctx, c)
		}
		waited := time.Since(began)
		if !errors.Is(err, errLocked) || waited >= c.lockTimeout {
			return err
		}
		if isFirst && r.Stderr != nil {
			fmt.Fprintf(r.Stderr, "Waiting, because %v.\n", err)
		}
		if err := pause.For(ctx, min(time.Second+waited/8, 30*time.Second)); err != nil {
			return err
		}
	}
}

func (r *Repository) output(ctx context.Context, args ...string) ([]byte, error) {
	var out bytes.Buffer
	err := r.do(ctx, &run{args: args, out: &out})
	return out.Bytes(), err
}

func (r *Repository) doOnce(ctx context.Context, c *run) error {
	path, err := exec.LookPath("restic")
	if err != nil {
		return errors.New("the program restic was not found. Install it")
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	// A cache would hide damage in the store, and damage in a cache would be taken for the store's.
	args := append(slices.Clone(c.args), "--no-cache")
	restic := exec.CommandContext(ctx, path, args...)
	if c.dir != nil {
		// The child must not enter a FUSE mount of this process between fork and exec, because the Go runtime may be
		// unable to serve it then.
		restic = exec.CommandContext(ctx, "/bin/sh", slices.Concat([]string{"-c", `cd /proc/self/fd/3 && exec "$0" "$@"`, path}, args)...)
		restic.ExtraFiles = []*os.File{c.dir}
	}
	if c.in != nil {
		if _, err := c.in.Seek(0, io.SeekStart); err != nil {
			return err
		}
		restic.Stdin = c.in
	}
	c.said.text = nil
	restic.Env, restic.Stdout, restic.Stderr = r.environment(), c.out, &c.said
	// At SIGINT restic gives up its lock.
	restic.Cancel, restic.WaitDelay = func() error { return restic.Process.Signal(syscall.SIGINT) }, 5*time.Second
	restic.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGINT, Setpgid: c.isIdle != nil}
	if r.IsUnattended {
		restic.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setsid: true}
		restic.Cancel = func() error { return syscall.Kill(-restic.Process.Pid, syscall.SIGKILL) }
	}
	runtime.LockOSThread() // The kernel sends that signal when the thread ends that has started restic.
	defer runtime.UnlockOSThread()
	if err := restic.Start(); err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	go r.watch(ctx, restic.Process.Pid, c, cmp.Or(c.idleTimeout, r.timeout, idleTimeout), cancel)
	if err = restic.Wait(); err == nil || errors.Is(err, exec.ErrWaitDelay) { // An ssh of restic's may have kept the output open.
		return context.Cause(ctx)
	}
	return cmp.Or(context.Cause(ctx), c.explain(err))
}

// watch cancels a restic that makes no progress. Its messages about retries are too short to count as progress.
func (r *Repository) watch(ctx context.Context, pid int, c *run, limit time.Duration, cancel context.CancelCauseFunc) {
	const enough = 64 << 10
	moved, since := int64(0), time.Now()
	for pause.For(ctx, time.Second) == nil {
		total, isCounted := procfs.BytesMoved(pid) // A kernel that does not count leaves restic to its own limits.
		if !isCounted || total >= moved+enough {
			moved, since = total, time.Now()
			if r.Alive != nil {
				r.Alive()
			}
		} else if c.isIdle != nil && c.isIdle() {
			since = time.Now()
		} else if time.Since(since) > limit {
			cancel(fmt.Errorf("%w for %v%s. Check the network and the store", errTimeout, limit, strings.TrimSuffix(": "+c.said.summary(), ": ")))
		}
	}
}

func (c *run) explain(err error) error {
	const exitMissing, exitLocked, exitPassword = 10, 11, 12
	exit, hasEnded := errors.AsType[*exec.ExitError](err)
	if !hasEnded {
		return err
	}
	switch code, words := exit.ExitCode(), c.said.all(); {
	case code == exitPassword || saysPassword().MatchString(words):
		return ErrPassword
	case code == exitLocked || saysLocked().MatchString(words):
		return lockedBy(words)
	case c.args[0] == "snapshots" && saysBadKey().MatchString(words):
		return fmt.Errorf("%w (%s)", errBadKey, c.said.summary())
	case saysBadLock().MatchString(words):
		return errors.New("restic cannot read a lock in the store. " + unlockAdvice)
	case code == exitMissing || code == 1 && saysMissing().MatchString(words):
		return errMissing
	case code < 0:
		return fmt.Errorf("'restic %s' was killed (%v). 'dmesg' shows whether memory has run out", c.args[0], err)
	case saysFaulty().MatchString(words):
		return fmt.Errorf("%w: %s", errFaulty, c.said.summary())
	}
	return fmt.Errorf("'restic %s' has failed: %s", c.args[0], cmp.Or(c.said.summary(), err.Error()))
}
