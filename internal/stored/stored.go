package stored

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/urbd/urbd/internal/atomicfile"
	"github.com/urbd/urbd/internal/prose"
)

// A Kind describes one sort of stored file: its size limit, permissions and durability, and the advice for a damaged
// one. Its methods read and write files of that sort.
type Kind struct {
	Next  string // What the user does about a refused file, as a sentence without its full stop.
	Limit int64  // The largest size, in bytes. Zero stands for 1 MiB.

	IsIndented bool // Each key has a line of its own.
	IsPrivate  bool // Only the owner may read the file, and its folder if Write makes that. Otherwise everybody may.
	IsVolatile bool // The file means nothing after a reboot, so Write flushes nothing.
}

// LargeLimit is for a file that grows with the number of resources or volumes.
const LargeLimit = 16 << 20

func (k Kind) limit() int64 { return cmp.Or(k.Limit, 1<<20) }

// An Error says that a file exists, but is damaged or otherwise must not be used.
type Error struct {
	Path string
	Why  error
	Next string

	// IsOfLaterRelease says that the checksum is right, and that the file has a key which this release does not know.
	IsOfLaterRelease bool
}

func (e *Error) Error() string {
	text := fmt.Sprintf("%s cannot be used: %v", e.Path, e.Why)
	if e.IsOfLaterRelease {
		text += ". A later release of urbd has written the file, and can read it"
	}
	if e.Next != "" {
		text += ". " + e.Next
	}
	return text
}

func (e *Error) Unwrap() error { return e.Why }

// IsRefused reports whether err is an *Error or wraps one. A missing file and a lack of rights are no refusals.
func IsRefused(err error) bool {
	_, is := errors.AsType[*Error](err)
	return is
}

// Refusals returns those of the errors that are refusals.
func Refusals(errs ...error) []error {
	return slices.DeleteFunc(errs, func(err error) bool { return !IsRefused(err) })
}

// Refuse returns the *Error for a file in which the caller has found a fault, such as an absurd value.
func (k Kind) Refuse(path string, why error) error { return &Error{Path: path, Why: why, Next: k.Next} }

var errIrregular = errors.New("it is no regular file")

// Open is os.OpenFile for a regular file. It refuses all else, and does not wait for the other end of a FIFO.
func (k Kind) Open(path string, flags int, perm fs.FileMode) (*os.File, error) {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return nil, k.Refuse(path, errIrregular) // Even to open a device may have an effect.
	}
	file, err := os.OpenFile(path, flags|syscall.O_NONBLOCK|syscall.O_NOCTTY, perm) // A regular file ignores both flags.
	if errors.Is(err, syscall.ELOOP) {
		return nil, k.Refuse(path, syscall.ELOOP)
	} else if err != nil {
		return nil, err
	}
	if info, err := file.Stat(); err != nil || !info.Mode().IsRegular() {
		_ = file.Close() // Nothing was written.
		return nil, cmp.Or(err, k.Refuse(path, errIrregular))
	}
	return file, nil
}

// ReadBytes is os.ReadFile for a regular file within the limit. It looks at no checksum.
func (k Kind) ReadBytes(path string) ([]byte, error) {
	file, err := k.Open(path, os.O_RDONLY, 0)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return k.ReadAll(path, file)
}

// ReadAll is ReadBytes for a file that is open already. path only names it in errors.
func (k Kind) ReadAll(path string, file io.Reader) ([]byte, error) {
	text, err := io.ReadAll(io.LimitReader(file, k.limit()+1))
	if err != nil {
		return nil, k.Refuse(path, err)
	}
	if int64(len(text)) > k.limit() {
		return nil, k.Refuse(path, fmt.Errorf("it has more than %s", prose.Size(uint64(k.limit()))))
	}
	return text, nil
}

// Read is ReadBytes and Decode. For a missing file the error is fs.ErrNotExist.
func (k Kind) Read(path string, into any) error {
	text, err := k.ReadBytes(path)
	if err != nil {
		return err
	}
	return k.Decode(path, text, into)
}

// Write is Encode and WriteBytes.
func (k Kind) Write(path string, value any) error {
	text, err := k.Encode(value)
	if err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return k.WriteBytes(path, text)
}

// WriteBytes replaces a file in one step, and makes its folder if that is missing.
func (k Kind) WriteBytes(path string, text []byte) error {
	_ = syscall.Rmdir(path) // An empty folder in the file's place would make the rename fail.
	perm, folderPerm := fs.FileMode(0o644), fs.FileMode(0o755)
	if k.IsPrivate {
		perm, folderPerm = 0o600, 0o700
	}
	if !k.IsVolatile && !k.IsPrivate {
		return atomicfile.Publish(path, text)
	}
	dir := filepath.Dir(path)
	_, missing := os.Stat(dir)
	if missing != nil {
		makeParent := atomicfile.MakeDir
		if k.IsVolatile {
			makeParent = func(parent string) error { return os.MkdirAll(parent, 0o755) }
		}
		if err := cmp.Or(makeParent(filepath.Dir(dir)), os.MkdirAll(dir, folderPerm)); err != nil {
			return err
		}
	}
	if k.IsVolatile {
		return atomicfile.WriteVolatile(path, text, perm)
	}
	if err := atomicfile.Write(path, text, perm); err != nil || missing == nil {
		return err
	}
	return atomicfile.SyncParents(dir, 1)
}

// Has reports whether a file has exactly these bytes, so that a write can be spared.
func (k Kind) Has(path string, text []byte) bool {
	old, err := k.ReadBytes(path)
	return err == nil && bytes.Equal(old, text)
}
