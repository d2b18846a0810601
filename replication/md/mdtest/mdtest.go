// Package mdtest loads the golden meta data images of testdata/md for tests.
//
// An image is a text file that begins with the lines "# image-bytes N" and "# sha256 H". Each row after them has a
// ten-digit hex offset and 16 bytes in hex. A line "*" repeats the previous row up to the next offset. A line
// "OFFSET end" marks where the listed bytes end. All bytes that no row covers are zero.
package mdtest

import (
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"
)

// Names lists the names of the images that Load accepts.
var Names = []string{
	"v08-flexext-8m-setgi",
	"v08-int-512m-kernel-primary",
	"v08-int-512m-kernel-primary-applied",
	"v09-flexext-8m-converted",
	"v09-int-512m-p3-kernel-primary",
	"v09-int-512m-p3-kernel-primary-applied",
	"v09-int-64m-p2-stripes2x4-kernel-primary",
	"v09-int-64m-p2-stripes2x4-kernel-primary-applied",
	"v09-int-64m-p3-fresh",
	"v09-int-64m-p3-restored",
}

// Dir is testdata/md of the repository.
func Dir() string {
	if _, file, _, _ := runtime.Caller(0); filepath.IsAbs(file) {
		return filepath.Join(filepath.Dir(file), "..", "..", "..", "testdata", "md")
	}
	// A test that was built with -trimpath does not know its source files, but it runs in their folder.
	for top, _ := os.Getwd(); ; top = filepath.Dir(top) {
		if _, err := os.Stat(filepath.Join(top, "go.mod")); err == nil || top == filepath.Dir(top) {
			return filepath.Join(top, "testdata", "md")
		}
	}
}

// Load returns the image with the given name.
func Load(t testing.TB, name string) *Image {
	t.Helper()
	return load(t, name).image
}

// Dump returns the output of drbdmeta dump-md for the image name, without the
// three lines that depend on time, host and command line.
func Dump(t testing.TB, name string) string {
	t.Helper()
	return read(t, name+".dump.txt")
}

func read(t testing.TB, file string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(Dir(), file))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func load(t testing.TB, name string) *parser {
	t.Helper()
	p := &parser{}
	for n, line := range strings.Split(strings.TrimSpace(read(t, name+".hex")), "\n") {
		if err := p.line(strings.Fields(line)); err != nil {
			t.Fatalf("%s, line %d: %v", name, n+1, err)
		}
	}
	return p
}

// parser fills an image row by row.
type parser struct {
	image  *Image
	hash   string
	at     int64 // where the next row is expected
	row    []byte
	repeat bool
}

func (p *parser) line(f []string) error {
	switch {
	case len(f) == 3 && f[1] == "image-bytes":
		n, err := strconv.ParseInt(f[2], 10, 64)
		p.image = NewImage(n)
		return err
	case len(f) == 3 && f[1] == "sha256":
		p.hash = f[2]
		return nil
	case len(f) == 1 && f[0] == "*":
		p.repeat = true
		return nil
	case len(f) == 2:
		return p.data(f[0], f[1])
	}
	return fmt.Errorf("not understood: %q", f)
}

func (p *parser) data(offset, value string) error {
	at, err := strconv.ParseInt(offset, 16, 64)
	if err != nil {
		return err
	}
	for p.repeat && p.at < at {
		if err := p.put(); err != nil {
			return err
		}
	}
	p.repeat, p.at = false, at
	if value == "end" {
		return nil
	}
	if p.row, err = hex.DecodeString(value); err != nil {
		return err
	}
	return p.put()
}

func (p *parser) put() error {
	n, err := p.image.WriteAt(p.row, p.at)
	p.at += int64(n)
	return err
}
