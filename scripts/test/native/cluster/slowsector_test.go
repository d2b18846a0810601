package cluster

import (
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/test/native"
	"github.com/urbd/urbd/scripts/test/native/fault"
)

// The Primary leaves its disk behind before the drive reports the sector. The late error still leads to a repair.
func TestBadSector_ThatIsSlowToFail(t *testing.T) {
	const at = 8<<20 + 512 // Nothing has written there, so no resync of the activity log overwrites it.
	c := layoutsOfTwo["tie-breaker"](t, native.Options{Faults: true})
	v := withPattern(t, c)
	if err := c.Nodes[0].Disk(0).Fault().Set(fault.DiskFault{Retry: 7 * time.Second, RetryBlocks: true}); err != nil {
		t.Fatal(err)
	}
	v.spoil(c.Nodes[0], at)
	if err := v.client.Do(native.Read, 0, at-512, make([]byte, 4096)); err != nil {
		t.Fatal(err)
	}
	v.awaitNoBadSector()
	c.InSync()
}
