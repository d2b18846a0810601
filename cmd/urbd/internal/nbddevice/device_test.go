package nbddevice

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/ublk/nbd"
)

// fakeDriver notes what the kernel would get.
type fakeDriver struct {
	made   export
	offers chan int
	gone   atomic.Bool
}

func (f *fakeDriver) connect(_ int, e export, _ time.Duration) error {
	f.made = e
	return nil
}

func (f *fakeDriver) offer(fd int) error {
	f.offers <- fd
	return nil
}

func (f *fakeDriver) wanted() bool { return !f.gone.Load() }

// rig is a device that is kept, and its server.
type rig struct {
	t      *testing.T
	path   string
	server *nbd.Server
	driver *fakeDriver
	said   chan string
	ended  chan error
}

var volume = nbd.Export{Size: 1 << 20, Block: 4096, Preferred: 4096, MaxIO: 1 << 20, Names: []string{"r0/0"}}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newRig(t *testing.T, timeout time.Duration) *rig {
	dir, err := os.MkdirTemp("/tmp", "nbd") // a socket's path is short
	must(t, err)
	t.Cleanup(func() { must(t, os.RemoveAll(dir)) })
	r := &rig{t: t, path: filepath.Join(dir, "1.sock"), driver: &fakeDriver{offers: make(chan int, 2*offers)},
		said: make(chan string, 8), ended: make(chan error, 1)}
	r.serve(volume)
	d := &Device{socket: r.path, driver: r.driver, timeout: ReconnectTimeout}
	must(t, d.connect())
	d.timeout = timeout
	go func() { r.ended <- d.Keep(func(s string) { r.said <- s }) }()
	return r
}

// serve starts a server that shakes hands, and does no more.
func (r *rig) serve(e nbd.Export) {
	r.server = nbd.New(nbd.Config{Path: r.path, Mode: 0o600, UID: os.Getuid(), GID: os.Getgid(), Depth: 4}, e, nil)
	must(r.t, r.server.Listen())
	r.t.Cleanup(r.server.Stop)
}

func (r *rig) says(what string) {
	r.t.Helper()
	select {
	case s := <-r.said:
		if !strings.Contains(s, what) {
			r.t.Fatalf("it says %q, want %q", s, what)
		}
	case err := <-r.ended:
		r.t.Fatalf("it ended before it said %q: %v", what, err)
	}
}

func TestConnectsAgain(t *testing.T) {
	r := newRig(t, ReconnectTimeout)
	if e := r.driver.made; e.name != "r0/0" || e.size != volume.Size || e.block != volume.Block || e.flags == 0 {
		t.Errorf("the device is %+v", e)
	}
	r.server.Stop()
	r.says("lost")
	grown := volume
	grown.Size *= 2
	r.serve(grown)
	r.says("again")
	fd := <-r.driver.offers
	if again := <-r.driver.offers; again != fd {
		t.Errorf("connection %d is offered after %d", again, fd)
	}
	r.driver.gone.Store(true)
	must(t, unix.Shutdown(fd, unix.SHUT_RDWR)) // as the kernel disconnects
	must(t, <-r.ended)
	if len(r.said) > 0 {
		t.Errorf("of a disconnect it says %q", <-r.said)
	}
}

func TestDisconnectedWithoutServer(t *testing.T) {
	r := newRig(t, ReconnectTimeout)
	r.server.Stop()
	r.says("lost")
	r.driver.gone.Store(true)
	must(t, <-r.ended)
}

// What has come to be at the socket's place is not given to a file system that knew something else.
func TestOtherVolume(t *testing.T) {
	for want, change := range map[string]func(*nbd.Export){
		"no export is called": func(e *nbd.Export) { e.Names = []string{"r1/0"} },
		"has 4096 bytes":      func(e *nbd.Export) { e.Size = 4096 },
		"blocks of 8192":      func(e *nbd.Export) { e.Block = 8192 },
	} {
		r := newRig(t, ReconnectTimeout)
		r.driver.gone.Store(true)
		r.server.Stop()
		must(t, <-r.ended)
		other := volume
		change(&other)
		r.serve(other)
		d := &Device{socket: r.path, export: r.driver.made}
		if _, _, err := d.dial(time.Now().Add(ReconnectTimeout)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

func TestServerStaysAway(t *testing.T) {
	r := newRig(t, 3*dialPause)
	r.server.Stop()
	if err := <-r.ended; err == nil || !strings.Contains(err.Error(), "I/O fails") || len(r.driver.offers) > 0 {
		t.Errorf("%v, %d offers", err, len(r.driver.offers))
	}
}

func TestNoServerOfOurs(t *testing.T) {
	greeting := "NBDMAGICIHAVEOPT\x00\x03"
	for text, want := range map[string]string{
		"":                                    "no greeting",
		"SSH-2.0-some server\r\n":             "no NBD server",
		greeting:                              "no answer",
		greeting + strings.Repeat("\xff", 20): "not NBD",
	} {
		c := struct {
			io.Reader
			io.Writer
		}{bytes.NewBufferString(text), io.Discard}
		if _, err := shakeHands(c, ""); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}

func TestNoDevice(t *testing.T) {
	for _, name := range []string{"", "nbd0", "/dev/nbd", "/dev/nbd0p1", "/dev/nbd-1", "/dev/sda"} {
		if _, err := Connect("", name); err == nil || !strings.Contains(err.Error(), "like /dev/nbd0") {
			t.Errorf("%q: %v", name, err)
		}
	}
}
