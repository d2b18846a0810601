package scenario

import (
	"errors"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// writeBehindItsBack has b, which is disconnected, run a script as Primary, and then resynchronises a.
func (c *cluster) writeBehindItsBack(script string) {
	c.t.Helper()
	c.b.adm("primary", "--force", "r0")
	c.b.Shell(script)
	c.b.adm("secondary", "r0")
	c.b.adm("connect", "r0")
	c.a.adm("adjust", "r0")
	c.inSync()
}

// isNotPromoted checks that neither health nor primary is content with the stale user, and that both name it.
func (h *host) isNotPromoted(user string) {
	h.t.Helper()
	for _, verb := range [][]string{{"primary", "r0"}, {"health"}} {
		if o := h.admFails(verb...); !strings.Contains(o.Stdout+o.Stderr, user) {
			h.t.Errorf("%v does not name %q:\n%s%s", verb, user, o.Stdout, o.Stderr)
		}
	}
	h.is("Secondary")
}

// Btrfs does not write while it mounts. A writable mount promotes all the same, in any namespace. A read-only mount whose
// data the peer has changed cannot be made writable, and a new mount right after it has the peer's file.
func TestOpen_Btrfs(t *testing.T) {
	c := newPair(t, resource{modules: []string{"btrfs"}, sizeMB: 128})
	a, b := c.a.dev(0), c.b.dev(0)
	c.atRest()
	c.b.Run("mkdir", "-p", "/mnt")
	c.a.Shell("mkfs.btrfs -q " + a + "; mkdir -p /mnt; mount " + a + " /mnt; echo a >/mnt/a; umount /mnt")
	c.atRest()

	c.a.Run("mount", "-o", "noatime", a, "/mnt")
	c.a.is("Primary")
	c.b.readOnly(true)
	c.a.Run("umount", "/mnt")
	c.atRest()

	pod := c.a.Start("pod", "unshare", "-m", "sh", "-c", "mount -o noatime "+a+" /mnt && exec sleep 1000")
	c.a.is("Primary")
	pod.Kill()
	c.atRest()

	c.a.Run("mount", "-o", "ro", a, "/mnt")
	c.b.adm("disconnect", "--force", "r0")
	c.writeBehindItsBack("mount " + b + " /mnt; echo b >/mnt/b; umount /mnt")
	c.a.isNotPromoted("mounted on /mnt")
	c.a.readOnly(true)
	c.a.Fails("sh", "-c", "mount -o remount,rw /mnt && echo old >/mnt/old && sync /mnt/old")
	c.a.Shell("mkdir -p /tmp/second; ! mount " + a + " /tmp/second") // It would share the old caches.
	c.a.is("Secondary")
	if got := c.a.Shell("umount /mnt; mount " + a + " /mnt; echo c >/mnt/c; ls /mnt; umount /mnt"); strings.Join(strings.Fields(got), "") != "abc" {
		t.Errorf("the file system has the files %q", got)
	}
	c.atRest()
}

// A mapped page that is older than the peer's write is not written back, although its program has no descriptor, and the
// daemon has been replaced meanwhile.
func TestOpen_StaleMapping(t *testing.T) {
	c := newPair(t, resource{})
	c.atRest()
	c.a.Run("dd", "if=/dev/zero", "of="+c.a.dev(0), "bs=4k", "count=1", "conv=fsync", "status=none")
	c.atRest()
	reader, err := os.Open(c.b.dev(0)) // It makes the promotion of a fail, so that the mapping begins on a Secondary.
	if err != nil {
		t.Fatal(err)
	}
	c.b.readable(c.b.dev(0))
	page := mapFirstPage(t, c.a.dev(0))
	c.b.adm("disconnect", "--force", "r0")
	if err := reader.Close(); err != nil {
		t.Fatal(err)
	}
	c.a.is("Secondary")
	c.writeBehindItsBack("echo peer | dd of=" + c.b.dev(0) + " conv=fsync status=none")
	c.a.daemon.Kill()
	c.a.start()
	c.inSync()
	page[0] = 'a'
	if unix.Msync(page, unix.MS_SYNC) == nil {
		t.Error("the old page was written back")
	}
	if o := c.a.admFails("primary", "r0"); !strings.Contains(o.Stderr, "mapped into its memory") {
		t.Errorf("primary does not name the mapping:\n%s", o.Stderr)
	}
	if err := unix.Munmap(page); err != nil {
		t.Fatal(err)
	}
	c.a.adm("primary", "r0")
	if got := c.a.Shell("dd if=" + c.a.dev(0) + " bs=4k count=1 status=none"); !strings.HasPrefix(got, "peer") {
		t.Errorf("the peer's write is gone: %.8q", got)
	}
}

// mapFirstPage maps the first page of a device for writing, reads it, and closes the descriptor.
func mapFirstPage(t *testing.T, dev string) []byte {
	t.Helper()
	fd, err := unix.Open(dev, unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	page, err := unix.Mmap(fd, 0, os.Getpagesize(), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if closeErr := unix.Close(fd); err != nil || closeErr != nil {
		t.Fatal(err, closeErr)
	}
	if err := unix.Madvise(page, unix.MADV_POPULATE_READ); err != nil {
		t.Fatal(err)
	}
	return page
}

// A program that opens a device beside a Primary does not promote the node if that Primary writes afterwards.
func TestOpen_EarlyOpener(t *testing.T) {
	c := newPair(t, resource{})
	c.b.adm("primary", "r0")
	c.a.readOnly(true)
	early, err := os.OpenFile(c.a.dev(0), os.O_WRONLY|os.O_SYNC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer early.Close()
	if status := c.a.adm("status", "r0"); !strings.Contains(status, "open:yes") {
		t.Fatalf("the opener was not seen:\n%s", status)
	}
	c.b.Run("dd", "if=/dev/urandom", "of="+c.b.dev(0), "bs=4k", "count=1", "conv=fsync", "status=none")
	c.b.adm("secondary", "r0")
	c.atRest()
	if _, err := early.Write(make([]byte, 4096)); err == nil {
		t.Error("the write has promoted the node")
	}
	if err := early.Close(); err != nil {
		t.Log(err) // The close may report the lost page once more.
	}
	c.a.Run("dd", "if=/dev/urandom", "of="+c.a.dev(0), "bs=4k", "count=1", "conv=fsync", "status=none")
}

// A node without a disk cannot know what it has missed while it had no daemon. That must not cost a read-only mount its reads.
func TestOpen_DisklessReaderOutlastsItsDaemon(t *testing.T) {
	c := newPair(t, resource{modules: []string{"ext4"}, sizeMB: 16})
	c.atRest()
	c.b.Shell("mkfs.ext4 -q " + c.b.dev(0) + "; mkdir -p /mnt; mount " + c.b.dev(0) + " /mnt; mkdir /mnt/dir; echo text >/mnt/dir/file; umount /mnt")
	c.atRest()
	c.a.adm("detach", "r0")
	c.a.Shell("mkdir -p /mnt; mount -o ro " + c.a.dev(0) + " /mnt")
	c.a.daemon.Kill()
	c.a.start()
	c.a.await("the peer's disk", func(s *status) bool { return s.each(func(v *volume) bool { return v.Repl == "Established" }) })
	c.a.Run("grep", "-q", "text", "/mnt/dir/file")
	c.a.isNotPromoted("mounted on /mnt")
	c.a.Shell("umount /mnt; mount " + c.a.dev(0) + " /mnt; echo more >>/mnt/dir/file; umount /mnt")
	c.a.is("Secondary")
}

// A program reads ahead and closes the device of a Secondary while no daemon runs. That close waits for the read, and every
// open waits for that close, also the one by which the next daemon makes the device read-only.
func TestOpen_LastCloseWithoutDaemon(t *testing.T) {
	c := newPair(t, resource{})
	c.atRest()
	c.a.daemon.Kill()
	c.b.adm("disconnect", "--force", "r0")
	fd, err := unix.Open(c.a.dev(0), unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	closed := make(chan error, 1)
	go func() { closed <- errors.Join(unix.Fadvise(fd, 0, 4096, unix.FADV_WILLNEED), unix.Close(fd)) }()
	c.a.start()
	if err := <-closed; err != nil {
		t.Fatal(err)
	}
	c.a.readOnly(true)
	if log := c.a.daemon.Log(); strings.Contains(log, "not as it should be") {
		t.Errorf("the daemon has waited for the close, and the close for the daemon:\n%s", log)
	}
}
