package scenario

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
)

// Block devices of daemons that are gone: the next one adopts those that its records
// name by their identity, deletes its own that nobody needs, and touches no others.
// After a planned end as after kill -9 none is lost, and down leaves none behind.
func TestKill_StaleDevices(t *testing.T) {
	c := newPair(t, resource{})
	c.a.adm("primary", "r0")
	dev := c.a.dev(0)
	before := incarnation(t, dev)
	reader := c.a.Start("reader", "bash", "-c", "exec 3<"+dev+"; exec sleep 1000")

	// A daemon that ends as planned leaves the device to the next one.
	c.a.daemon.Signal(syscall.SIGTERM)
	c.a.daemon.Done(30 * time.Second)
	c.a.start()
	c.a.readable(dev)
	c.inSync()
	if after := incarnation(t, dev); after != before {
		t.Errorf("%s was replaced: inode %d, now %d", dev, before, after)
	}
	reader.Kill()

	// The record is of another device: this one stays as it is.
	journal := c.a.Root("/run/urbd/res/r0.json")
	c.a.daemon.Kill()
	record := regexp.MustCompile(`"checksum":"\w+",`).ReplaceAllString(readFile(t, journal), "") // Without it, the file may be edited.
	writeFile(t, journal, regexp.MustCompile(`"Tag": \d+`).ReplaceAllString(record, `"Tag": 12345`))
	c.a.start()
	c.a.logged(0, "is not the one that we made: it is left alone")
	c.a.daemon.Kill()
	if after := incarnation(t, dev); after != before {
		t.Errorf("a device of somebody else was touched: inode %d, now %d", before, after)
	}
	writeFile(t, journal, record)
	c.a.start()
	c.a.readable(dev)

	// A forced demotion was cut short: the device is replaced.
	c.a.daemon.Kill()
	writeFile(t, journal, strings.NewReplacer(`"Primary": true`, `"Primary": false`, `"Tag":`, `"Dropped": true, "Tag":`).Replace(record))
	c.a.start()
	c.a.adm("primary", "r0")
	if incarnation(t, dev) == before {
		t.Errorf("%s is still that of the users who were thrown out", dev)
	}
	c.a.readable(dev)
	c.each(func(h *host) { h.adm("down", "r0") })
	c.a.gone(dev)
}

// readable waits until I/O of a device goes on.
func (h *host) readable(dev string) {
	h.t.Helper()
	h.Run("dd", "if="+dev, "of=/dev/null", "bs=4k", "count=1", "iflag=direct", "status=none")
}

// gone waits until nothing is left of a device.
func (h *host) gone(dev string) {
	h.t.Helper()
	lab.Eventually(h.t, 30*time.Second, "end of "+dev, func() error {
		left, _ := filepath.Glob("/dev/ublkc*")
		if _, err := os.Stat(dev); len(left) > 0 || !errors.Is(err, os.ErrNotExist) {
			return errNotYet
		}
		return nil
	})
}
