package scenario

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/scripts/lab"
)

// These tests are about users of a device that /proc does not show, or that cause no event.

// A volume is exported by the NVMe target, which has neither a descriptor nor a claim. Its node stays
// Primary between the initiator's writes. Another resource is not affected.
func TestOpen_NVMeTarget(t *testing.T) {
	c := newPair(t, resource{others: 1, modules: []string{"nvmet", "nvme_loop"}})
	c.atRest()
	config := configfs(t, "nvmet")
	subsystem := config + "/subsystems/urbd"
	namespace, port := subsystem+"/namespaces/1", config+"/ports/1"
	makeDirs(t, subsystem, namespace, port)
	writeFile(t, subsystem+"/attr_allow_any_host", "1")
	writeFile(t, namespace+"/device_path", c.a.dev(0))
	writeFile(t, namespace+"/enable", "1")
	c.a.admFails("down", "r0") // before any request has shown the user
	c.a.isOpen(true)
	c.b.promotionIsRefused()

	writeFile(t, port+"/addr_trtype", "loop")
	if err := os.Symlink(subsystem, port+"/subsystems/urbd"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.Remove(port + "/subsystems/urbd") })
	writeFile(t, "/dev/nvme-fabrics", "transport=loop,nqn=urbd")
	t.Cleanup(func() { os.WriteFile("/sys/class/nvme/nvme0/delete_controller", []byte("1"), 0) })
	lab.Eventually(t, 30*time.Second, "the initiator's disk", func() error { _, err := os.Stat("/dev/nvme0n1"); return err })
	c.a.Shell("head -c 1M /dev/urandom >/tmp/written; dd if=/tmp/written of=/dev/nvme0n1 bs=1M oflag=direct status=none")
	c.a.is("Primary")
	c.a.isHeldOpen("secondary")
	c.a.isHeldOpen("down")
	c.b.Fails("dd", "if=/dev/zero", "of="+c.b.dev(0), "bs=4k", "count=1", "conv=fsync")
	c.a.adm("primary", "r1")
	c.a.adm("down", "r1")
	c.inSync() // the refused down has neither disconnected nor detached
	if log := c.a.daemon.Log(); strings.Contains(log, "auto-demoted") {
		t.Errorf("demoted below the target:\n%s", log)
	}

	writeFile(t, "/sys/class/nvme/nvme0/delete_controller", "1")
	writeFile(t, namespace+"/enable", "0")
	c.atRest()
	c.a.isOpen(false)
	c.b.Run("cmp", "-n", "1048576", "/tmp/written", c.b.dev(0))
}

// LIO's fileio store and a mapping keep a device open, and the kernel can be asked about them while
// no read can be served: on a suspended Primary, and on a Secondary that has no data.
func TestOpen_FileStoreAndMapping(t *testing.T) {
	c := newPair(t, resource{extra: "options { auto-promote no; }", modules: []string{"target_core_file"}})
	c.a.adm("primary", "r0")
	c.a.adm("suspend-io", "r0")
	remove := fileStore(t, c.a.dev(0))
	c.a.isHeldOpen("secondary")
	c.a.isOpen(true)
	remove()
	c.a.isOpen(false)
	c.a.adm("resume-io", "r0")

	unmap := mapOnly(t, c.a.dev(0))
	c.a.isHeldOpen("secondary")
	unmap()
	c.a.adm("secondary", "r0")

	unmap = mapOnly(t, c.b.dev(0))
	c.a.promotionIsRefused()
	c.b.adm("disconnect", "r0")
	c.b.adm("detach", "r0")
	c.b.isHeldOpen("down")
	unmap()
	c.b.adm("down", "r0")

	// secondary --force is the exception.
	c.a.adm("primary", "r0")
	remove = fileStore(t, c.a.dev(0))
	c.a.adm("secondary", "--force", "r0")
	c.b.adm("up", "r0")
	c.inSync()
	c.b.adm("primary", "r0")
	remove()
}

// A node without a disk that has met no peer has a device of no bytes, which can be open all the same.
func TestOpen_DeviceWithoutSize(t *testing.T) {
	c := newCluster(t, resource{client: true})
	c.a.adm("up", "r0")
	holder := c.a.inContainer("exec 3</dev/xvda")
	c.a.isHeldOpen("down")
	holder.Kill()
	c.a.adm("down", "r0")
}

// A container has a device node of its own, so nothing tells of its open, and its write waits in the
// page cache. The peer is not promoted past it. A write that has to be refused is logged and counted.
func TestOpen_Container(t *testing.T) {
	c := newPair(t, resource{})
	c.atRest()
	postponeWriteback(t)
	c.a.Shell("head -c 4096 /dev/urandom >/tmp/written")
	const write = "exec 3>/dev/xvda; cat /tmp/written >&3"
	writer := c.a.inContainer(write)
	c.b.Fails("dd", "if=/dev/zero", "of="+c.b.dev(0), "bs=4k", "count=1", "conv=fsync")
	c.b.logged(0, "writes were refused")
	if d := c.b.deviceNow(); d.RefusedWrites != 1 {
		t.Errorf("%d refused writes were counted, want 1", d.RefusedWrites)
	}
	c.b.promotionIsRefused()
	c.a.logged(0, "the peer's promotion is refused")
	writer.Kill()
	c.a.logged(0, "auto-demoted")
	c.atRest()
	c.b.Run("cmp", "-n", "4096", "/tmp/written", c.b.dev(0))
}

// blkid delays a peer's promotion and a demotion, but neither is refused. To ask the kernel about
// devices that nobody uses leaves nothing in its log, also where they can't be read.
func TestOpen_ProbesOnlyDelay(t *testing.T) {
	ioErrors := watchKernelLog(t, "I/O error")
	c := newPair(t, resource{extra: "options { auto-promote no; }"})
	c.a.Run("cp", "/bin/sh", "/tmp/blkid")
	probe := func(h *host) *lab.Proc {
		p := h.Start("probe", "/tmp/blkid", "-c", "exec 3<"+h.dev(0)+"; echo opened; sleep 1.5 3<&-; exit")
		lab.Eventually(t, 30*time.Second, "the probe's open", func() error { return logHas(p, "opened") })
		return p
	}
	probe(c.b)
	c.a.adm("primary", "r0")
	if strings.Contains(c.b.daemon.Log(), "promotion is refused") { // primary would have tried again
		t.Error("the probe was a reason to refuse")
	}
	probe(c.a)
	c.a.adm("secondary", "r0")
	c.a.adm("primary", "r0")
	c.b.adm("down", "r0")
	c.b.adm("up", "r0")
	c.inSync()
	c.b.isOpen(false)
	if lines := ioErrors(); lines != "" {
		t.Errorf("the kernel has logged:\n%s", lines)
	}
}

// postponeWriteback keeps dirty pages in the page cache until the test ends, unless somebody syncs or
// closes their file. Otherwise the kernel may write them after five seconds, which promotes their node.
func postponeWriteback(t *testing.T) {
	t.Helper()
	const interval = "/proc/sys/vm/dirty_writeback_centisecs"
	before := readFile(t, interval)
	writeFile(t, interval, "360000") // One hour. With 0, a new dirty page would wake the flusher at once.
	t.Cleanup(func() { writeFile(t, interval, before) })
}

// inContainer runs commands in a mount namespace whose /dev has nothing but xvda, a node of its own
// for volume 0. The shell that ran them stays, with its descriptors, until it is killed.
func (h *host) inContainer(commands string) *lab.Proc {
	h.t.Helper()
	p := h.Start("container", h.containerCommand(commands+"; echo started; exec sleep infinity")...)
	lab.Eventually(h.t, 30*time.Second, "the container", func() error { return logHas(p, "started") })
	return p
}

// containerCommand returns a command that runs a script in the mount namespace of inContainer.
func (h *host) containerCommand(script string) []string {
	numbers := strings.Replace(strings.TrimSpace(readFile(h.t, "/sys/block/"+filepath.Base(h.dev(0))+"/dev")), ":", " ", 1)
	return []string{"unshare", "--mount", "sh", "-ec", "mount -t tmpfs dev /dev; mknod /dev/xvda b " + numbers + "; " + script}
}

func logHas(p *lab.Proc, text string) error {
	if log := p.Log(); !strings.Contains(log, text) {
		return fmt.Errorf("no %q in %q", text, log)
	}
	return nil
}

// mapOnly maps a device and closes the descriptor.
func mapOnly(t *testing.T, dev string) (unmap func()) {
	t.Helper()
	f, err := os.Open(dev)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	mem, err := unix.Mmap(int(f.Fd()), 0, 4096, unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		t.Fatal(err)
	}
	unmap = func() { _ = unix.Munmap(mem) } // the second call fails
	t.Cleanup(unmap)
	return unmap
}

// fileStore makes a device the fileio store of the kernel's SCSI target.
func fileStore(t *testing.T, dev string) (remove func()) {
	t.Helper()
	adapter := configfs(t, "target") + "/core/fileio_0"
	store := adapter + "/urbd"
	makeDirs(t, adapter, store)
	writeFile(t, store+"/control", "fd_dev_name="+dev)
	writeFile(t, store+"/enable", "1")
	return func() {
		if err := os.Remove(store); err != nil {
			t.Fatal(err)
		}
	}
}

// configfs returns the folder by which a subsystem of the kernel is configured.
func configfs(t *testing.T, subsystem string) string {
	t.Helper()
	const root = "/sys/kernel/config"
	if _, err := os.Stat(filepath.Join(root, subsystem)); err != nil {
		if err := unix.Mount("configfs", root, "configfs", 0, ""); err != nil {
			t.Fatal(err)
		}
	}
	return filepath.Join(root, subsystem)
}

// makeDirs makes folders that are removed at the end of the test.
func makeDirs(t *testing.T, dirs ...string) {
	t.Helper()
	for _, dir := range dirs {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { os.Remove(dir) })
	}
}

// isHeldOpen wants a command refused because the device is open.
func (h *host) isHeldOpen(command string) {
	h.t.Helper()
	if o := h.admFails(command, "r0"); !strings.Contains(o.Stderr, "Device is held open") || !strings.Contains(o.Stderr, " opened by ") {
		h.t.Errorf("%s: %s: %s", h.Name, command, o.Stderr)
	}
}

func (h *host) promotionIsRefused() {
	h.t.Helper()
	if o := h.admFails("primary", "r0"); !strings.Contains(o.Stderr, "(-10)") {
		h.t.Errorf("%s: primary was not refused by the peer: %s", h.Name, o.Stderr)
	}
}

type deviceUse struct {
	Open          bool `json:"open"`
	RefusedWrites int  `json:"refused-writes"`
}

// deviceNow is what the status says of volume 0 of r0.
func (h *host) deviceNow() deviceUse {
	h.t.Helper()
	var resources []struct{ Devices []deviceUse }
	text := h.Run(program("urbdsetup"), "status", "--json", "r0")
	if err := json.Unmarshal([]byte(text), &resources); err != nil || len(resources) != 1 || len(resources[0].Devices) == 0 {
		h.t.Fatalf("%v: %s", err, text)
	}
	return resources[0].Devices[0]
}

// isOpen waits until the status says that volume 0 is open, or that it is not.
func (h *host) isOpen(want bool) {
	h.t.Helper()
	lab.Eventually(h.t, 30*time.Second, fmt.Sprintf("%s: open: %v", h.Name, want), func() error {
		if h.deviceNow().Open != want {
			return errNotYet
		}
		return nil
	})
}

// watchKernelLog returns a function that gives the new lines of the kernel's log that have a text.
func watchKernelLog(t *testing.T, text string) func() string {
	t.Helper()
	fd, err := unix.Open("/dev/kmsg", unix.O_RDONLY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err == nil {
		t.Cleanup(func() { unix.Close(fd) })
		_, err = unix.Seek(fd, 0, unix.SEEK_END)
	}
	if err != nil {
		t.Fatal(err)
	}
	return func() (lines string) {
		for record := make([]byte, 8192); ; {
			n, err := unix.Read(fd, record)
			if err == unix.EAGAIN {
				return lines
			} else if err != nil {
				t.Fatal(err)
			}
			if line := string(record[:n]); strings.Contains(line, text) {
				lines += line
			}
		}
	}
}
