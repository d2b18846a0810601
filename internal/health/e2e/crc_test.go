package e2e

import (
	"testing"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// The five bytes are the polynomial of CRC-32C, so a block of zeroes keeps its CRC with them.
func TestBlocksWithEqualCRCs(t *testing.T) {
	c := native.New(t, native.Options{DiskMB: 4, Net: "verify-alg crc32c; csums-alg crc32c-intel;"})
	a, b := c.Nodes[0], c.Nodes[1]
	b.Shell(`printf '\361\166\354\005\001' | dd of=$(urbdadm sh-ll-dev r0) bs=4k seek=5 conv=sync,notrunc oflag=direct`)
	answers(t, a, "verify r0 --wait", 1, "4 KiB differ")
	b.Run("urbdadm", "invalidate", r0)
	c.InSync()
	lab.SameData(t, a.Disk(0), b.Disk(0), 1<<20)
	answers(t, b, "verify r0 --wait", 0, "The disks are equal.")
}
