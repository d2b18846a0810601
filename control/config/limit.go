package config

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"time"

	"github.com/urbd/urbd/internal/cli/refusal"
)

// This file keeps input without an end, such as a device that was named by mistake, from hanging a tool or filling the
// memory of the machine.

// maxBytes limits a configuration with all that it includes. Ten thousand resources take less than half of it.
const maxBytes = 64 << 20

// pipeTimeout is how long a pipe may take to deliver a configuration.
var pipeTimeout = 5 * time.Second

func tooLarge(name string) *refusal.Error {
	return refusal.Because("With %s the configuration is larger than %d MiB.", name, maxBytes>>20).
		Then("Check that this is the file that you mean, and that no 'include' matches other files than those of the configuration.")
}

func notPlain(name string) *refusal.Error {
	return refusal.Because("%s is no plain file, and may never end.", name).
		Then("Name a file with the text of a configuration. '--config-file -' reads one from standard input.")
}

// readLimited reads a file or a pipe. It refuses a device other than /dev/null.
func readLimited(name string) ([]byte, error) {
	if name == stdin {
		return readUpToLimit("standard input", os.Stdin)
	}
	switch info, err := os.Stat(name); {
	case err != nil: // The open says what is wrong.
	case info.Mode()&fs.ModeDevice != 0 && !isNull(info):
		return nil, notPlain(name)
	case info.Size() > maxBytes:
		return nil, tooLarge(name)
	case info.Size() == 0 || info.Mode()&fs.ModeNamedPipe != 0: // The files of /proc have no size, and some of them wait.
		return readInTime(name)
	}
	return openAndRead(name)
}

func isNull(info fs.FileInfo) bool {
	null, err := os.Stat(os.DevNull)
	return err == nil && os.SameFile(info, null)
}

func openAndRead(name string) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return readUpToLimit(name, f)
}

func readUpToLimit(name string, from io.Reader) ([]byte, error) {
	text, err := io.ReadAll(io.LimitReader(from, maxBytes+1))
	if len(text) > maxBytes {
		return nil, tooLarge(name)
	}
	return text, err
}

// readInTime gives a read up after pipeTimeout. The open of a pipe cannot be interrupted, so its goroutine stays
// until the pipe ends.
func readInTime(name string) ([]byte, error) {
	type result struct {
		text []byte
		err  error
	}
	done := make(chan result, 1)
	go func() {
		text, err := openAndRead(name)
		done <- result{text, err}
	}()
	select {
	case r := <-done:
		return r.text, r.err
	case <-time.After(pipeTimeout):
		return nil, refusal.Because("%s has not ended within %v.", name, pipeTimeout).
			Then("Name a plain file. '--config-file -' reads from standard input, and waits for as long as that takes.")
	}
}

// read reads a file of the configuration, and counts it toward maxBytes.
func (p *parser) read(name string) ([]byte, error) {
	text, err := p.files.ReadFile(name)
	p.bytes += len(text)
	if p.bytes > maxBytes {
		return nil, tooLarge(name)
	}
	return text, err
}

// readNamed reads a file that the configuration names at pos. Input without an end is a mistake of that line, even
// where a file that cannot be read would be left out.
func (p *parser) readNamed(pos Pos, name string) ([]byte, error) {
	if isOnDisk(p.files) {
		if info, err := os.Stat(name); err == nil && info.Mode()&(fs.ModeNamedPipe|fs.ModeSocket) != 0 {
			fail(pos, notPlain(name))
		}
	}
	text, err := p.read(name)
	if refused, ok := errors.AsType[*refusal.Error](err); ok {
		fail(pos, refused)
	}
	return text, err
}
