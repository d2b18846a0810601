package scenario

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
)

// bundle is a container for runc, with the rights and mounts that scripts/dist/chart gives the daemon.
type bundle struct {
	h   *host
	dir string
}

// newBundle unpacks the image that URBD_IMAGE names, relative to the repository. Without one it puts
// the programs under test where the image has them.
func newBundle(t *testing.T, h *host) *bundle {
	t.Helper()
	b := &bundle{h, t.TempDir()}
	root := filepath.Join(b.dir, "rootfs")
	h.Run("mkdir", "-p", root+"/usr/sbin")
	command := []string{"/usr/sbin/urbd", "supervise"}
	if image := os.Getenv("URBD_IMAGE"); image != "" {
		command = unpack(t, h, filepath.Join(repo, image), root)
	} else {
		h.Run("cp", program("urbd"), root+"/usr/sbin/")
	}
	type object = map[string]any
	bind := func(path string) object {
		return object{"destination": path, "source": path, "type": "bind", "options": []string{"rbind", "rprivate"}}
	}
	var all []string // A privileged container has every capability.
	for name := range strings.FieldsSeq(h.Run("setpriv", "--list-caps")) {
		all = append(all, "CAP_"+strings.ToUpper(name))
	}
	spec, err := json.Marshal(object{
		"ociVersion": "1.0.2",
		"root":       object{"path": "rootfs"},
		"process": object{"cwd": "/", "args": append(command, "--log-format", "console"), "env": []string{"PATH=/usr/sbin", "URBD_USERMODE_HELPER=disabled"},
			"capabilities": object{"bounding": all, "effective": all, "permitted": all}},
		"mounts": []object{{"destination": "/proc", "type": "proc", "source": "proc"}, {"destination": "/sys", "type": "sysfs", "source": "sysfs"},
			{"destination": "/sys/fs/cgroup", "type": "cgroup", "source": "cgroup"}, bind("/dev"), bind("/run/urbd"), bind("/var/lib/urbd")},
		"linux": object{"namespaces": []object{{"type": "mount"}, {"type": "ipc"}}, "cgroupsPath": "/urbd-test",
			"resources": object{"devices": []object{{"allow": true, "access": "rwm"}}}},
	})
	if err != nil {
		t.Fatal(err)
	}
	writeFile(t, filepath.Join(b.dir, "config.json"), string(spec))
	return b
}

// unpack puts the files of an OCI image layout for amd64 into root, and returns the image's command.
func unpack(t *testing.T, h *host, layout, root string) []string {
	t.Helper()
	type document struct {
		Digest            string
		Platform          struct{ Architecture string }
		Manifests, Layers []document
		Config            struct {
			Digest     string
			Entrypoint []string
		}
	}
	blob := func(digest string) string {
		return filepath.Join(layout, "blobs", strings.Replace(digest, ":", "/", 1))
	}
	read := func(path string) (d document) {
		if err := json.Unmarshal([]byte(readFile(t, path)), &d); err != nil {
			t.Fatal(err)
		}
		return d
	}
	for _, m := range read(blob(read(filepath.Join(layout, "index.json")).Manifests[0].Digest)).Manifests {
		if m.Platform.Architecture != "amd64" {
			continue
		}
		manifest := read(blob(m.Digest))
		for _, layer := range manifest.Layers {
			h.Run("tar", "-xzf", blob(layer.Digest), "-C", root)
		}
		return read(blob(manifest.Config.Digest)).Config.Entrypoint
	}
	t.Fatalf("%s has no image for amd64", layout)
	return nil
}

// start runs a container until its probe says that it is ready.
func (b *bundle) start() {
	h := b.h
	h.t.Helper()
	h.daemon = h.Start("urbd", "runc", "run", "--bundle", b.dir, "urbd")
	lab.Eventually(h.t, time.Minute, "the container's readiness", func() error {
		if !h.daemon.Running() {
			h.t.Fatalf("the container has ended:\n%s", h.daemon.Log())
		}
		time.Sleep(300 * time.Millisecond) // Each try takes CPU time from the daemon.
		_, err := h.Try(program("urbd"), "probe", "ready")
		return err
	})
}

// end signals the container's first process, and waits until runc has removed the container.
func (b *bundle) end(signal string) (exit int) {
	b.h.t.Helper()
	b.h.Run("runc", "kill", "urbd", signal)
	exit = b.h.daemon.Wait(time.Minute)
	lab.Eventually(b.h.t, time.Minute, "the end of the container's processes", func() error {
		if left, _ := os.ReadFile("/sys/fs/cgroup/urbd-test/cgroup.threads"); len(left) > 0 {
			return fmt.Errorf("left are %s", left)
		}
		return nil
	})
	return exit
}

// replacements is how often a container is replaced. "make long JOB=container-test" asks for many, and with
// that for the long forms of these tests.
func replacements(t *testing.T) int {
	t.Helper()
	n, err := strconv.Atoi(cmp.Or(os.Getenv("URBD_REPLACEMENTS"), "1"))
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// The Primary's container is replaced below a mounted file system with a verifying load, by SIGTERM
// and by SIGKILL in turn.
func TestContainer_Replaced(t *testing.T) {
	c := newCluster(t, resource{modules: []string{"ext4"}, disk: briskResync})
	a := c.a
	b := newBundle(t, a)
	a.daemon.Kill()
	b.start()
	t.Cleanup(func() { // This has to come before the bundle goes.
		a.clear()
		a.Try("runc", "delete", "--force", "urbd")
		a.daemon.Wait(time.Minute)
	})
	a.watch()
	c.up()
	a.adm("primary", "r0")
	name := fmt.Sprint("/dev/drbd", a.minors[0])
	a.Shell("mkfs.ext4 -q " + name + "; mkdir -p /mnt; mount " + name + " /mnt; truncate -s 16M /mnt/file")
	before := incarnation(t, a.dev(0))
	for i := range replacements(t) {
		load := a.load(2*time.Second, "/mnt/file")
		c.underLoad()
		signal := []string{"TERM", "KILL"}[i%2]
		if exit := b.end(signal); signal == "TERM" && exit != 0 {
			t.Errorf("SIGTERM: exit code %d", exit)
		}
		if i == 0 { // A daemon that has not got the host's run directory does not start.
			if o := a.Fails(program("urbd"), "--run-dir", "/run/empty"); !strings.Contains(o.Stderr, "has made "+a.dev(0)+",") {
				t.Errorf("with an empty run directory: %s", o.Stderr)
			}
		}
		b.start()
		load.Done(60 * time.Second)
	}
	if replacements(t) > 1 {
		a.Run("runc", "exec", "urbd", "/usr/sbin/urbd", "upgrade")
		a.Run("runc", "exec", "urbd", "/usr/sbin/urbd", "probe", "live")
	}
	if incarnation(t, a.dev(0)) != before {
		t.Errorf("%s was replaced", a.dev(0))
	}
	a.Shell("umount /mnt; e2fsck -fn " + name)
	a.watch()
	c.sameData()
	a.adm("down", "r0")
	if _, err := os.Lstat(name); err == nil {
		t.Errorf("%s outlives its device", name)
	}
}

// A pod moves from alice to bob, whose storage driver runs blkid, then mkfs if that has found
// nothing, then mount. Whenever alice lets go, the data stay, and the driver's next try mounts them.
func TestContainer_PodMoves(t *testing.T) {
	r, long := resource{modules: []string{"ext4"}}, replacements(t) > 1
	if long {
		r.sizeMB = 320 // The least that mkfs.xfs takes.
	}
	c := newPair(t, r)
	a, b := c.a.dev(0), c.b.dev(0)
	c.atRest()
	c.a.Shell("mkfs.ext4 -q " + a + "; mkdir -p /mnt; mount " + a + " /mnt; echo precious >/mnt/file")
	blank := func() bool { // As k8s.io/mount-utils has it.
		o, err := c.b.Exec(time.Minute, "", "blkid", "-p", "-s", "TYPE", "-s", "PTTYPE", "-o", "export", b)
		must(t, err)
		return o.Status == 2
	}
	letGo := func() {
		c.a.Run("umount", "/mnt")
		c.atRest()
	}
	ext4 := []string{"mkfs.ext4", "-F", "-m0", b}
	orders := []struct {
		aliceLetsGo string
		mkfs        []string
	}{{"before mkfs", ext4}, {"before mkfs", []string{"mkfs.xfs", "-f", b}}, {"after mkfs", ext4}, {"before blkid", ext4}}
	if !long {
		orders = orders[:1]
	}
	for i, x := range orders {
		if i > 0 {
			c.a.Run("mount", a, "/mnt")
		}
		c.b.readOnly(true)
		if x.aliceLetsGo == "before blkid" {
			letGo()
		}
		if is := blank(); is != (x.aliceLetsGo != "before blkid") {
			t.Fatalf("alice lets go %s: blank: %v", x.aliceLetsGo, is)
		} else if is {
			from := len(c.b.daemon.Log())
			if x.aliceLetsGo == "before mkfs" {
				letGo()
			}
			c.b.Fails(x.mkfs...)
			if x.aliceLetsGo == "before mkfs" {
				c.b.logged(from, "may have looked blank")
				c.b.formatsNothing()
			} else {
				letGo()
			}
		}
		c.atRest()
		if blank() {
			t.Fatalf("alice lets go %s: the file system is gone", x.aliceLetsGo)
		}
		c.b.Shell("e2fsck -fn " + b + "; mkdir -p /mnt")
		if i%2 == 0 { // The daemon sees neither this open nor this mount.
			c.b.Run(c.b.containerCommand("mount -t ext4 /dev/xvda /mnt; grep -q precious /mnt/file; touch /mnt/file; umount /mnt")...)
		} else {
			c.b.Shell("mount " + b + " /mnt; grep -q precious /mnt/file; touch /mnt/file; umount /mnt")
		}
		c.atRest()
	}
	if long {
		c.b.Run(ext4...) // Who has seen the data may format them.
	}
}

// formatsNothing checks that other programs and later tries cannot write either, also under the next daemon.
func (h *host) formatsNothing() {
	h.upgrade()
	h.Fails("mkswap", "-f", h.dev(0))
	h.Shell("mkdir -p /mnt; mount -o ro " + h.dev(0) + " /mnt; umount /mnt")
	h.Fails("dd", "if=/dev/zero", "of="+h.dev(0), "bs=4k", "count=1", "conv=fsync")
	h.isOpen(false)
	h.Fails(h.containerCommand("dd if=/dev/xvda of=/dev/xvda skip=99 bs=4k count=1 oflag=direct")...)
}

// A monitor's look does not keep a mount from promoting the node, also where that has to replay a journal.
func TestContainer_MountAfterALook(t *testing.T) {
	r := resource{modules: []string{"ext4"}}
	if replacements(t) > 1 {
		r = resource{sizeMB: 320, modules: []string{"ext4", "xfs"}}
	}
	c := newPair(t, r)
	c.atRest()
	from, to := c.a, c.b
	for _, fs := range r.modules {
		from.Shell("wipefs -aq " + from.dev(0) + "; mkfs." + fs + " -q " + from.dev(0) + "; mkdir -p /mnt; mount " + from.dev(0) + " /mnt; echo precious >/mnt/file; sync")
		to.readOnly(true)
		to.Fails("blkid", "-p", to.dev(0))
		from.Shell("xfs_io -x -c 'shutdown -f' /mnt; umount /mnt")
		c.atRest()
		to.Shell("mkdir -p /mnt; mount " + to.dev(0) + " /mnt; grep -q precious /mnt/file; touch /mnt/file; umount /mnt")
		c.atRest()
		from, to = to, from
	}
}
