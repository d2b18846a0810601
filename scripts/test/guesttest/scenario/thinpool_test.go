package scenario

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/urbd/urbd/scripts/lab"
)

// thinChunk is the size of a chunk of the pools, in sectors.
const thinChunk = 4 << 20 / 512

// makeThin puts a thin volume in the place of a lower disk of h, in a pool that lies on that disk.
func (h *host) makeThin(disk int, features string) {
	name, raw := fmt.Sprintf("%s-thin%d", h.Name, disk), h.Disk(disk).Raw
	h.t.Cleanup(func() {
		h.Shell(fmt.Sprintf("export DM_DISABLE_UDEV=1; for d in %s %[1]s-pool %[1]s-data %[1]s-meta; do dmsetup remove --retry $d; done", name))
	})
	h.Shell(fmt.Sprintf(`export DM_DISABLE_UDEV=1
dmsetup create %[1]s-meta --table "0 8192 linear %[2]s 0"
dmsetup create %[1]s-data --table "0 262144 linear %[2]s 8192"
dmsetup create %[1]s-pool --table "0 262144 thin-pool /dev/mapper/%[1]s-meta /dev/mapper/%[1]s-data %[3]d 0 %[4]s"
dmsetup message %[1]s-pool 0 "create_thin 0"
dmsetup create %[1]s --table "0 %[5]d thin /dev/mapper/%[1]s-pool 0"`, name, raw, thinChunk, features, thinChunks*thinChunk))
	h.Disk(disk).Path = "/dev/mapper/" + name
}

// thinChunks is the size of the thin volumes.
const thinChunks = 12

// chunks returns how many chunks a thin volume has allocated.
func (h *host) chunks(disk int) int {
	status := strings.Fields(h.Run("dmsetup", "status", h.Disk(disk).Path))
	sectors, err := strconv.Atoi(status[3])
	if err != nil {
		h.t.Fatalf("dmsetup status: %v", status)
	}
	return sectors / thinChunk
}

// The first resync leaves a volume in a thin pool with chunks of 4 MiB thin, and old data vanish from it. In
// a pool that does not zero new chunks all zeroes are written, since unwritten ones would not last there.
func TestWrite_ThinPool(t *testing.T) {
	r := resource{volumes: 2, sizeMB: 132, kept: true, modules: []string{"dm_thin_pool"}}
	c := newCluster(t, r)
	for _, h := range c.both() {
		h.makeThin(0, "0")
	}
	c.b.makeThin(1, "1 skip_block_zeroing")
	c.a.makeThin(1, "0")
	for _, h := range c.both() {
		h.WriteFile("/etc/urbd.conf", c.Expand(c.r.config()))
		h.t.Cleanup(h.clear) // The daemon has to let go of the thin volumes before they are removed.
		h.adm("create-md", "--force", "--no-checksums", "all")
	}
	const write = "dd if=/dev/urandom of=%s bs=64k seek=%d count=%d oflag=direct status=none\n"
	c.a.Shell(fmt.Sprintf(write+write, c.a.Disk(0).Path, 70, 1, c.a.Disk(1).Path, 70, 1))
	c.b.Shell(fmt.Sprintf(write, c.b.Disk(0).Path, 6*64+30, 2))
	c.each(func(h *host) { h.adm("up", "r0") })
	c.a.await("connection", func(s *status) bool { return s.each(func(v *volume) bool { return v.Repl == "Established" }) })
	c.a.adm("primary", "--force", "r0")
	c.inSync()
	c.a.adm("secondary", "r0")
	// One chunk has the source's data, and one the meta data. That with the old data may have stayed.
	if thin, unzeroed := c.b.chunks(0), c.b.chunks(1); thin > 3 || unzeroed != thinChunks {
		t.Errorf("the targets have %d and %d of %d chunks", thin, unzeroed, thinChunks)
	}
	for v, d := range c.a.status().Devices {
		lab.SameData(t, &lab.Disk{Raw: c.a.Disk(v).Path}, &lab.Disk{Raw: c.b.Disk(v).Path}, d.Size<<10)
	}
}

// A discard takes no chunk of a pool on either node, also if it covers only a part of one, or if the pool takes no discards.
func TestWrite_DiscardOnThinPool(t *testing.T) {
	c := newCluster(t, resource{volumes: 2, sizeMB: 132, kept: true, modules: []string{"dm_thin_pool"}})
	c.a.makeThin(0, "0")
	c.a.makeThin(1, "0")
	c.b.makeThin(0, "1 skip_block_zeroing")
	c.b.makeThin(1, "1 ignore_discard")
	for _, h := range c.both() {
		h.WriteFile("/etc/urbd.conf", c.Expand(c.r.config()))
		h.t.Cleanup(h.clear) // The daemon has to let go of the thin volumes before they are removed.
		h.adm("create-md", "--force", "--checksums", "all")
	}
	c.up()
	c.a.adm("primary", "r0")
	for v := range 2 {
		c.a.Run("dd", "if=/dev/urandom", "of="+c.a.dev(v), "bs=4M", "seek=1", "count=2", "iflag=fullblock", "oflag=direct", "status=none")
		before := [2]int{c.a.chunks(v), c.b.chunks(v)}
		// The first range ends in the first chunk with data, and the second covers all of the other one.
		for _, kib := range [][2]int{{3 << 10, 2 << 10}, {7 << 10, 14 << 10}, {25 << 10, 64}, {31 << 10, 2 << 10}} {
			c.a.Run("blkdiscard", "--force", "-o", fmt.Sprintf("%dKiB", kib[0]), "-l", fmt.Sprintf("%dKiB", kib[1]), c.a.dev(v))
		}
		want := [2]int{before[0] - 1, before[1] - 1 + v}
		if got := [2]int{c.a.chunks(v), c.b.chunks(v)}; got != want {
			t.Errorf("volume %d had %v chunks, has %v, and should have %v", v, before, got, want)
		}
		c.a.Shell(fmt.Sprintf("cmp -i 7M -n 14M %[1]s /dev/zero; cmp -i 3M -n 2M %[1]s /dev/zero; cat %[1]s >/dev/null", c.a.dev(v)))
	}
	c.a.adm("secondary", "r0")
	for v, d := range c.a.status().Devices {
		lab.SameData(t, &lab.Disk{Raw: c.a.Disk(v).Path}, &lab.Disk{Raw: c.b.Disk(v).Path}, d.Size<<10)
	}
	for _, h := range c.both() {
		if alarms := lab.Mismatches(h.daemon.Log()); len(alarms) > 0 {
			t.Errorf("%s has raised an alarm: %s", h.Name, alarms[0].Line)
		}
	}
}
