//go:build ecosystem

package scenario

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
)

// Above dm-integrity, a corrupt block is a read error. So two disks are enough to repair it.
func TestEcosystem_DMIntegrity(t *testing.T) {
	c := newCluster(t, resource{sizeMB: 32, kept: true, pingInt: 10, modules: []string{"dm_integrity", "crc32c_generic"}})
	for _, h := range c.both() {
		name := h.Name + "-checked"
		t.Cleanup(func() { h.Shell("DM_DISABLE_UDEV=1 dmsetup remove --retry " + name) })
		h.Shell(fmt.Sprintf("export DM_DISABLE_UDEV=1; integritysetup format --batch-mode %s; integritysetup open %[1]s %s", h.Disk(0).Raw, name))
		h.Disk(0).Path = "/dev/mapper/" + name
	}
	for _, h := range c.both() {
		h.WriteFile("/etc/urbd.conf", c.Expand(c.r.config()))
		t.Cleanup(h.clear)
		h.adm("create-md", "--force", "--no-checksums", "all")
	}
	c.up()
	c.a.adm("primary", "r0")
	// Each block is full of its number. They are more than the journal of dm-integrity holds, so the first ones are in their places.
	c.a.Shell("for i in $(seq 100 115); do printf \"block$i%.0s\" {1..512}; done >/run/data; head -c 4M /dev/urandom >>/run/data")
	c.a.Shell("dd if=/run/data of=" + c.a.dev(0) + " bs=64k oflag=direct conv=fsync")
	readBlock := func(h *host, block int) error {
		_, err := h.Try("dd", "if="+h.Disk(0).Path, "of=/dev/null", "bs=4k", "count=1", fmt.Sprint("skip=", block), "iflag=direct")
		return err
	}
	corrupt := func(h *host, block int) {
		h.Shell(fmt.Sprintf(`at=$(dd if=%s bs=1M count=4 iflag=direct | grep -abo block%d | tail -n 1 | cut -d: -f1)
			dd if=/dev/urandom of=%[1]s bs=512 seek=$((at / 512)) count=1 oflag=direct`, h.Disk(0).Raw, 100+block))
		if readBlock(h, block) == nil {
			t.Fatalf("dm-integrity on %s has not noticed the damage", h.Name)
		}
	}
	readsRight := func() { c.a.Shell("dd if=" + c.a.dev(0) + " bs=64k count=65 iflag=direct | cmp - /run/data") }

	corrupt(c.a, 3)
	readsRight()
	lab.Eventually(t, time.Minute, "the repair after an application's read", func() error { return readBlock(c.a, 3) })

	corrupt(c.b, 9)
	text := c.a.RunFor(3*time.Minute, program("urbdadm"), "scrub", "r0")
	t.Log(text)
	if err := readBlock(c.b, 9); err != nil {
		t.Errorf("the scrub has not repaired the block: %v", err)
	}
	readsRight()
	// sameData would compare what lies below dm-integrity.
	c.a.Shell(fmt.Sprintf("cmp <(dd if=%s bs=1M count=31 iflag=direct) <(dd if=%s bs=1M count=31 iflag=direct)", c.a.Disk(0).Path, c.b.Disk(0).Path))
	for _, h := range c.both() {
		if log := h.daemon.Log(); strings.Contains(log, "Failed") {
			t.Errorf("%s has given up its disk:\n%s", h.Name, log)
		}
	}
}
