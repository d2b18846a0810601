package config

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// Files is where configuration files are read from.
type Files interface {
	// ReadFile returns the contents of the named file.
	ReadFile(name string) ([]byte, error)
	// Glob returns the names that match a shell pattern, sorted. No match is no error.
	Glob(pattern string) ([]string, error)
}

// Disk is the Files of the machine.
type Disk struct{}

// ReadFile is os.ReadFile, with "-" for standard input. It refuses a device, more than 64 MiB, and a pipe that does not
// end within seconds.
func (Disk) ReadFile(name string) ([]byte, error) { return readLimited(name) }

// Glob is filepath.Glob without hidden files, as in a shell: they match only what
// begins with a dot too.
func (Disk) Glob(pattern string) ([]string, error) {
	names, err := filepath.Glob(pattern)
	wanted := strings.Split(filepath.Clean(pattern), "/")
	return slices.DeleteFunc(names, func(name string) bool {
		for i, part := range strings.Split(filepath.Clean(name), "/") {
			if strings.HasPrefix(part, ".") && i < len(wanted) && !strings.HasPrefix(wanted[i], ".") {
				return true
			}
		}
		return false
	}), err
}

// onDisk marks Disk, and the types that embed it.
func (Disk) onDisk() {}

func isOnDisk(files Files) bool {
	_, is := files.(interface{ onDisk() })
	return is
}

// realName is the same for all names of a file on disk.
func realName(files Files, name string) string {
	if isOnDisk(files) {
		if real, err := filepath.EvalSymlinks(name); err == nil {
			return real
		}
	}
	return name
}

// stdin is how DRBD calls a configuration read from standard input.
const stdin = "STDIN"

// DefaultFiles is where a configuration is looked for; the first that exists wins.
var DefaultFiles = []string{"/etc/urbd.conf", "/etc/drbd-90.conf", "/etc/drbd-84.conf",
	"/etc/drbd-83.conf", "/etc/drbd-82.conf", "/etc/drbd-08.conf", "/etc/drbd.conf"}

// Load reads a configuration and all that it includes.
//
// The name "-" is standard input. Of the files in exclude, absolute or relative
// to the working directory, none is read; those in extra are read after all
// others. A mistake in the text is an *Error.
func Load(files Files, name string, extra, exclude []string) (tree *Tree, err error) {
	defer catch(&err)
	if name == "-" {
		name = stdin
	} else {
		name = absolute(name)
	}
	p := newParser(files, name)
	for _, x := range exclude {
		p.seen[realName(files, absolute(x))] = true
	}
	for _, f := range append([]string{name}, extra...) {
		if f != stdin {
			f = absolute(f)
		}
		src, err := p.read(f)
		if err != nil {
			return nil, err
		}
		p.seen[realName(files, f)] = true
		p.file(f, src)
	}
	return p.tree, nil
}

// Parse reads a configuration from memory, such as the output of show. Its
// include statements find no files.
func Parse(name string, src []byte) (tree *Tree, err error) {
	defer catch(&err)
	p := newParser(noFiles{}, name)
	p.file(name, src)
	return p.tree, nil
}

func newParser(files Files, name string) *parser {
	return &parser{
		tree:  &Tree{File: name},
		files: files,
		seen:  map[string]bool{},
		uses:  map[string]Pos{},

		warned: map[*Option]bool{},
	}
}

type noFiles struct{}

func (noFiles) ReadFile(string) ([]byte, error) { return nil, os.ErrNotExist }

func (noFiles) Glob(string) ([]string, error) { return nil, nil }

func itoa(n int) string { return strconv.Itoa(n) }
