package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"github.com/urbd/urbd/internal/backup/block"
	"github.com/urbd/urbd/internal/backup/confined"
	"github.com/urbd/urbd/internal/backup/farcopy"
	"github.com/urbd/urbd/internal/backup/folder"
	"github.com/urbd/urbd/internal/backup/link"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/pattern"
)

// This file parses a destination, and dispatches each operation to the code for its kind: package folder for a local
// folder, package link for a folder on another machine, and package restic for a repository.

// A Destination is where the backups of a resource are stored: a folder, or a restic repository.
type Destination struct {
	Host string // It is as ssh takes it, with or without a user. It is empty for this machine.
	Path string

	Restic string        // The location, as restic's --repo takes it. If it is set, Host and Path are empty.
	Keys   *farcopy.Keys // The repository's credentials. If nil, those that this node has saved are used.

	isHere bool // Host is this machine, which needs no ssh.

	isUnattended bool // Passed on as restic.Repository.IsUnattended.
}

// IsLocalFolder reports whether the destination is a folder without a host.
func (p Destination) IsLocalFolder() bool { return p.Host == "" && p.Restic == "" }

// Kind returns what messages call the destination.
func (p Destination) Kind() string {
	if p.Restic != "" {
		return "repository"
	}
	return "folder"
}

// isRemote reports whether the folder is reached through ssh.
func (p Destination) isRemote() bool { return p.Host != "" && !p.isHere }

var (
	bracketed = pattern.Lazy(`(?s)^([^/:@\[]+@)?\[([^/\]]*)\]:(.*)$`)
	hostName  = pattern.Lazy(`^[\pL\pN_:][\pL\pN_.:%@+-]*$`)
)

// maxHostName is not a part of the pattern hostName. A counted repetition of all letters takes 10 MB to compile.
const maxHostName = 255

// ParseDestination parses [HOST:]FOLDER or restic:REPOSITORY. As for scp, a colon after a slash is a part of the path,
// and an IPv6 address is written in brackets. A host that is called restic needs brackets too.
func ParseDestination(text string) (Destination, error) {
	if location, isRestic := strings.CutPrefix(text, farcopy.ResticPrefix); isRestic {
		return parseRestic(location)
	}
	p := Destination{Path: text}
	host, path, isRemote := strings.Cut(text, ":")
	if m := bracketed().FindStringSubmatch(text); m != nil {
		host, path = m[1]+m[2], m[3]
	}
	if isRemote && !strings.Contains(host, "/") {
		p = (Destination{Host: host, Path: path})
		if !hostName().MatchString(host) || utf8.RuneCountInString(host) > maxHostName {
			return Destination{}, fmt.Errorf("%.64q is no name of a host. Write ./ before a folder on this machine whose name has a colon", host)
		}
		p.Path = strings.TrimPrefix(p.Path, "~/") // A relative path begins in the home folder anyway.
	}
	if p.Path == "" || len(p.Path) > link.MaxPath {
		return Destination{}, fmt.Errorf("the name of the folder has %d bytes. Give one with 1 to %d", len(p.Path), link.MaxPath)
	}
	return p, nil
}

// String returns what ParseDestination reads.
func (p Destination) String() string {
	user := p.Host[:strings.LastIndexByte(p.Host, '@')+1]
	switch {
	case p.Restic != "":
		return farcopy.ResticPrefix + p.Restic
	case p.Host == "":
		return p.Path
	case strings.Contains(p.Host, ":"), p.Host+":" == farcopy.ResticPrefix:
		return user + "[" + p.Host[len(user):] + "]:" + p.Path
	}
	return p.Host + ":" + p.Path
}

// explain prefixes an error with the destination.
func (p Destination) explain(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", p, err)
}

// A Reader reads one backup.
type Reader interface {
	backupReader

	// Differences calls found for runs that cover all blocks in which a volume of the backup differs from present. If
	// base is not empty, present is known to have the data of the backup with that name, which saves most reads.
	// present may be nil then, and the runs may be longer than necessary. A run of zeroes is a hole in the backup that
	// has not been compared.
	Differences(ctx context.Context, volume int, present io.ReaderAt, base string, found func(block.Run), progress model.Progress) error
}

// backupReader has the methods that the readers of both engines have.
type backupReader interface {
	Backup() model.Backup
	Attachments() (map[string][]byte, error)
	Check(context.Context, model.Progress) error
	Read(ctx context.Context, volume int, take func(*block.Batch) error) error
	Extent(ctx context.Context, volume int, run block.Run) (block.Run, error)
	ReadRuns(ctx context.Context, volume int, runs []block.Run, take func(*block.Batch) error) error
	Close() error
}

// dial reaches another machine. Tests have their own.
var dial = link.Dial

// localWriter is a folder.Writer that also closes its folder.
type localWriter struct {
	*folder.Writer
	dir *confined.Dir
}

func (w localWriter) Close() error { return errors.Join(w.Writer.Close(), w.dir.Close()) }

// connect returns a client that has made its first call.
func (p Destination) connect(ctx context.Context, stderr io.Writer, first func(*link.Client) error) (*link.Client, error) {
	c, err := dial(ctx, p.Host, stderr)
	if err != nil {
		return nil, err
	}
	if err := first(c); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// Open opens the backup that has a name or a number, or with "" the newest one. ssh writes its messages to stderr.
func (p Destination) Open(ctx context.Context, backup string, stderr io.Writer) (Reader, error) {
	if p.Restic != "" {
		repository, err := p.repository(stderr, nil)
		if err != nil {
			return nil, err
		}
		r, err := repository.NewReader(ctx, backup)
		return r, p.explain(err)
	}
	if p.isRemote() {
		c, err := p.connect(ctx, stderr, func(c *link.Client) error { return c.NewReader(p.Path, backup) })
		return comparingReader{c}, p.explain(err)
	}
	w := &watchdog{}
	r, err := watched(w, func(*watchedCall) (Reader, error) {
		dir, err := confined.OpenDir("", p.Path, false)
		if err != nil {
			return nil, err
		}
		r, err := folder.NewReader(dir, backup)
		if err != nil {
			dir.Close()
			return nil, err
		}
		return comparingReader{localReader{r, dir, w}}, nil
	})
	return r, p.explain(err)
}

// Do carries out an operation on the destination. progress may be nil.
func (p Destination) Do(ctx context.Context, o model.Operation, progress model.Progress, stderr io.Writer) (out model.Outcome, err error) {
	if progress == nil {
		progress = func(_, _ int64) {}
	}
	defer func() {
		if err == nil {
			noteDamage(out.Listing)
		}
	}()
	if p.Restic != "" {
		repository, err := p.repository(stderr, nil)
		if err != nil {
			return out, err
		}
		out, err = repository.Do(ctx, o)
		return out, p.explain(err)
	}
	// A unit has its own timeout for Watch, and starts no other poll meanwhile. Maintain and Repair report progress,
	// and may flush for a long time.
	isWatched := o.Task != model.Watch && o.Task != model.Maintain && o.Task != model.Repair
	if o.Task == model.Watch {
		o.Task = model.List
	}
	if !p.isRemote() {
		do := func(*watchedCall) (model.Outcome, error) { return folder.Do(ctx, "", p.Path, o, progress) }
		if isWatched {
			out, err = watched(&watchdog{}, do)
		} else {
			out, err = do(nil)
		}
		return out, p.explain(err)
	}
	c, err := p.connect(ctx, stderr, func(c *link.Client) (err error) {
		out, err = c.Do(p.Path, o, progress)
		return err
	})
	if err != nil {
		return out, p.explain(err)
	}
	return out, c.Close()
}

// List returns the destination's backups. It does not wait for a sender.
func (p Destination) List(ctx context.Context, stderr io.Writer) (model.Listing, error) {
	out, err := p.Do(ctx, model.Operation{Task: model.List}, nil, stderr)
	return out.Listing, err
}

// Create makes the folder if it is missing, and returns its ID.
func (p Destination) Create(ctx context.Context, stderr io.Writer) (id string, _ error) {
	out, err := p.Do(ctx, model.Operation{Task: model.Create}, nil, stderr)
	return out.ID, err
}

// Pin keeps a backup, which is selected as for Open, until holder unpins it. It works while a sender is running.
func (p Destination) Pin(ctx context.Context, backup, holder string, stderr io.Writer) (model.Backup, error) {
	out, err := p.Do(ctx, model.Operation{Task: model.AddPin, Backup: backup, Holder: holder}, nil, stderr)
	return out.Backup, err
}

// Unpin removes the pin of holder, if there is one. With "" it removes all pins of the backup.
func (p Destination) Unpin(ctx context.Context, backup, holder string, stderr io.Writer) error {
	_, err := p.Do(ctx, model.Operation{Task: model.RemovePin, Backup: backup, Holder: holder}, nil, stderr)
	return err
}

// MarkSuspect records a failed check. No backup counts as verified then, until the next backup to a folder has read
// them all, or a repository has been repaired.
func (p Destination) MarkSuspect(ctx context.Context, backup string, stderr io.Writer) error {
	_, err := p.Do(ctx, model.Operation{Task: model.MarkSuspect, Backup: backup}, nil, stderr)
	return err
}

// Maintenance has the arguments of Maintain.
type Maintenance = model.Maintenance

// Maintain verifies and prunes the backups, without adding one.
func (p Destination) Maintain(ctx context.Context, care Maintenance, stderr io.Writer) (model.Listing, error) {
	out, err := p.Do(ctx, model.Operation{Task: model.Maintain, Maintenance: care}, nil, stderr)
	return out.Listing, err
}
