package servicelab

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/gotool"
)

// This file gives each machine a wall clock of its own. The kernel has one for all namespaces, and static programs load
// no library that could fake it. So urbd's programs are built with a patched package time, which adds an offset from a
// file.

const clockFile = "/etc/clock-offset" // It has seconds, as a little-endian number of 64 bits.

// offsetSource is added to package time. The file is mapped, so that a running program sees the clock jump.
const offsetSource = `package time

import (
	"syscall"
	"unsafe"
)

var clockOffset = func() *int64 {
	fd, err := syscall.Open("` + clockFile + `", syscall.O_RDONLY, 0)
	if err != nil {
		return new(int64)
	}
	defer syscall.Close(fd)
	page, err := syscall.Mmap(fd, 0, 8, syscall.PROT_READ, syscall.MAP_SHARED)
	if err != nil {
		panic(err)
	}
	return (*int64)(unsafe.Pointer(&page[0]))
}()
`

// UseOwnClocks builds programs that heed SetClock, which takes a minute. It comes before Install.
func UseOwnClocks(t testing.TB, repo string) {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	root, err := gotool.Run(t.Context(), "env", "GOROOT")
	must(err)
	original := filepath.Join(strings.TrimSpace(root), "src", "time")
	text, err := os.ReadFile(original + "/time.go")
	must(err)
	const reading = "func Now() Time {\n\tsec, nsec, mono := runtimeNow()\n"
	before, after, isFound := strings.Cut(string(text), reading)
	if !isFound {
		t.Fatal("time.Now of this release of Go does not begin as expected")
	}
	dir := filepath.Join(programs(), "own-clocks") // The machines see this folder.
	overlay, err := json.Marshal(map[string]map[string]string{"Replace": {original + "/time.go": dir + "/time", original + "/offset.go": dir + "/offset"}})
	must(errors.Join(err, os.MkdirAll(dir, 0o755),
		os.WriteFile(dir+"/time", []byte(before+reading+"\tsec += *clockOffset\n"+after), 0o644),
		os.WriteFile(dir+"/offset", []byte(offsetSource), 0o644),
		os.WriteFile(dir+"/overlay", overlay, 0o644)))
	_, err = gotool.Run(t.Context(), "build", "-C", repo, "-overlay", dir+"/overlay", "-o", dir+"/", "./cmd/urbd", "./cmd/urbdadm", "./cmd/urbdsetup", "./cmd/urbdmeta")
	must(err)
	t.Setenv("URBD_BIN", dir)
}

// SetClock puts the date of urbd's programs on this machine ahead of the true one, by whole seconds. Files get the true date.
func (m *Machine) SetClock(ahead time.Duration) {
	m.t.Helper()
	file, err := os.OpenFile(m.Root(clockFile), os.O_WRONLY|os.O_CREATE, 0o644) // To shorten the file would kill who has mapped it.
	m.must(err)
	m.must(errors.Join(binary.Write(file, binary.LittleEndian, int64(ahead/time.Second)), file.Close()))
	m.ahead = ahead
}

// TrueTime returns the instant at which the machine's clock, as it is set now, has shown a date.
func (m *Machine) TrueTime(date time.Time) time.Time { return date.Add(-m.ahead) }
