package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
	"github.com/urbd/urbd/scripts/test/native/fault"
)

// patterned is a volume on the first node, whose first blocks each have a fill of their own.
type patterned struct {
	*testing.T
	c      *native.Cluster
	client *native.Client
}

const patternBlocks = 512

func blockAt(offset int64) []byte { return filledBlock(byte(offset/4096%251 + 1)) }

// withPattern promotes the first node, and fills the volume.
func withPattern(t *testing.T, c *native.Cluster) patterned {
	t.Helper()
	c.Nodes[0].Run("urbdadm", "primary", r0)
	client, err := native.Dial(c.Nodes[0].Socket(native.Minor(0, 0)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	for at := int64(0); at < patternBlocks*4096; at += 1 << 20 {
		var data []byte
		for i := range int64(256) {
			data = append(data, blockAt(at+i*4096)...)
		}
		if err := client.Do(native.Write, native.FUA, at, data); err != nil {
			t.Fatal(err)
		}
	}
	return patterned{t, c, client}
}

func (v patterned) spoil(n *native.Node, offsets ...int64) {
	v.Helper()
	if err := n.Disk(0).Fault().Spoil(offsets...); err != nil {
		v.Fatal(err)
	}
}

// reads checks the block that has this offset.
func (v patterned) reads(offset int64) {
	v.Helper()
	block := make([]byte, 4096)
	if err := v.client.Do(native.Read, 0, offset/4096*4096, block); err != nil || !bytes.Equal(block, blockAt(offset)) {
		v.Fatalf("the block at offset %d holds %#x, and its read ended with %v", offset, block[0], err)
	}
}

func (v patterned) awaitNoBadSector() {
	v.Helper()
	for _, n := range v.c.WithDisk() {
		lab.Eventually(v, time.Minute, "no bad sector on "+n.Name, func() error {
			if left, err := n.Disk(0).Fault().BadSectors(); left > 0 || err != nil {
				return fmt.Errorf("%d are left (%v):\n%s", left, err, v.c.Nodes[0].Daemon().Log())
			}
			return nil
		})
	}
}

// isRepaired waits until no disk has a bad sector, and checks that all disks have the pattern, and that none was given up.
func (v patterned) isRepaired() {
	v.Helper()
	v.awaitNoBadSector()
	v.c.InSync()
	for _, n := range v.c.WithDisk() {
		lab.SameData(v, v.c.Nodes[0].Disk(0), n.Disk(0), patternBlocks*4096)
		if log := n.Daemon().Log(); strings.Contains(log, "local I/O error") {
			v.Errorf("%s has given up its disk:\n%s", n.Name, log)
		}
	}
	for block := range int64(patternBlocks) {
		v.reads(block * 4096)
	}
}

// layouts are the ways in which two disks work together.
var layoutsOfTwo = map[string]func(*testing.T, native.Options) *native.Cluster{
	"pair": func(t *testing.T, o native.Options) *native.Cluster {
		o.DiskMB = diskMB
		return native.New(t, o)
	},
	"tie-breaker": func(t *testing.T, o native.Options) *native.Cluster {
		o.More = majority
		c, _, _, _ := withTieBreaker(t, o)
		return c
	},
}

//urbd:short
func TestBadSector_OfAnApplicationsRead(t *testing.T) {
	for name, layout := range layoutsOfTwo {
		t.Run(name, func(t *testing.T) {
			c := layout(t, native.Options{Faults: true})
			v := withPattern(t, c)
			v.spoil(c.Nodes[0], 70_000)
			v.reads(70_000)
			v.isRepaired()

			// Both disks fail this read, but the block can be put together from their sectors.
			v.spoil(c.Nodes[0], 8192)
			v.spoil(c.Nodes[1], 8192+1024)
			v.reads(8192)
			v.isRepaired()
		})
	}
}

// One bad sector on each disk used to cost both copies.
func TestBadSector_OfAVerify(t *testing.T) {
	for name, layout := range layoutsOfTwo {
		t.Run(name, func(t *testing.T) {
			c := layout(t, native.Options{Faults: true, Net: "verify-alg sha256;"})
			v := withPattern(t, c)
			v.spoil(c.Nodes[0], 100_000)
			v.spoil(c.Nodes[1], 1_500_000)
			c.Nodes[1].Run("urbdadm", "verify", r0+":"+c.Nodes[0].Name)
			v.isRepaired()
		})
	}
}

// With two Secondaries the repair waits until there is a Primary.
func TestBadSector_WaitsForAPrimary(t *testing.T) {
	c := layoutsOfTwo["tie-breaker"](t, native.Options{Faults: true, Net: "verify-alg sha256;"})
	a, b := c.Nodes[0], c.Nodes[1]
	v := withPattern(t, c)
	v.client.Close()
	a.Run("urbdadm", "secondary", r0)
	v.spoil(b, 300_000)
	a.Run("urbdadm", "verify", r0+":"+b.Name)
	awaitLog(t, b, "the disk cannot read the 4096 bytes at offset 299008")
	a.Run("urbdadm", "primary", r0)
	awaitLog(t, b, "the disk reads the 4096 bytes at offset 299008 again")
	c.InSync()
}

func awaitLog(t *testing.T, n *native.Node, text string) {
	t.Helper()
	lab.Eventually(t, time.Minute, text, func() error {
		if log := n.Daemon().Log(); !strings.Contains(log, text) {
			return fmt.Errorf("the log of %s says:\n%s", n.Name, log)
		}
		return nil
	})
}

// The only good disk has a bad sector when the other one is replaced.
func TestBadSector_OnTheLastGoodDisk(t *testing.T) {
	for name, layout := range layoutsOfTwo {
		t.Run(name, func(t *testing.T) {
			c := layout(t, native.Options{Faults: true})
			a, b := c.Nodes[0], c.Nodes[1]
			v := withPattern(t, c)
			const lost = 100 * 4096
			v.spoil(a, lost+512)
			b.Run("urbdadm", "detach", r0)
			b.Run("urbdadm", "create-md", "--force", r0)
			b.Run("urbdadm", "attach", r0)
			lab.Eventually(t, time.Minute, "one block is left to copy", func() error {
				if left := b.Figures(0).OutOfSync; left != 4 {
					return fmt.Errorf("%d KiB are left", left)
				}
				return nil
			})
			awaitDisk("Inconsistent", b)
			if err := v.client.Do(native.Read, 0, lost, make([]byte, 4096)); !errors.Is(err, syscall.EIO) {
				t.Fatalf("the read of the lost block ended with %v", err)
			}
			v.reads(lost + 4096)
			if err := v.client.Do(native.Write, 0, lost, blockAt(lost)); err != nil {
				t.Fatal(err)
			}
			v.isRepaired()
		})
	}
}

// A resync source gets its bad block from a third disk, and the resync ends.
func TestBadSector_OfAResync(t *testing.T) {
	c := three(t, native.Options{Faults: true, More: majority})
	v := withPattern(t, c)
	v.spoil(c.Nodes[0], 200_000)
	v.spoil(c.Nodes[1], 900_000)
	c.Nodes[2].Run("urbdadm", "invalidate", r0)
	c.InSync()
	lab.Eventually(t, time.Minute, "the source has no bad sector", func() error {
		ofA, errA := c.Nodes[0].Disk(0).Fault().BadSectors()
		ofB, errB := c.Nodes[1].Disk(0).Fault().BadSectors()
		if ofA+ofB > 1 {
			return errors.New("both are left")
		}
		return errors.Join(errA, errB)
	})
	awaitDisk("UpToDate", c.Nodes...)
	v.client.Close()
	c.Nodes[0].Run("urbdadm", "secondary", r0)
	c.Nodes[2].Run("urbdadm", "primary", r0)
	client, err := native.Dial(c.Nodes[2].Socket(native.Minor(2, 0)))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	v.client = client
	v.reads(200_000)
	v.reads(900_000)
}

// A disk that does not read back what was written is given up, be it the Primary's or a Secondary's.
func TestBadSector_ThatCannotBeRepaired(t *testing.T) {
	c := three(t, native.Options{Faults: true, More: majority, Net: "verify-alg sha256;"})
	a, b := c.Nodes[0], c.Nodes[1]
	v := withPattern(t, c)
	setDiskFault(t, fault.DiskFault{Read: syscall.EIO, From: 40960, To: 45056}, b)
	b.Run("urbdadm", "verify", r0+":"+a.Name)
	awaitDisk("Diskless", b)
	setDiskFault(t, fault.DiskFault{Read: syscall.EIO, To: 4096}, a)
	v.reads(0)
	awaitDisk("Diskless", a)
	v.reads(40960)
}
