package main

import (
	"testing"

	"github.com/urbd/urbd/replication/md"
)

// A conversion may have been given the node's own id for that of the peer. The attach refuses such a disk, and the repair
// before it must leave the only copy of the bitmap UUID, so that the conversion can be done again.
func TestRepairKeepsTheUUIDOfASlot(t *testing.T) {
	d := newDisk(t, "v08", "", func(sb *md.Superblock) { sb.Peers[0].BitmapUUID = 0xB0 })
	d.mark(0, 9)
	for _, line := range []string{"v09 create-md 1 --node-id=0", "v09 repair-md --node-id=0", "v08 create-md", "v09 create-md 1 --node-id=1"} {
		must(t, d.run("", line))
	}
	if got := d.super().Peers[1]; got.BitmapUUID != 0xB0 {
		t.Errorf("the peer has the record %+v", got)
	}
	d.hasMarks("9-10")
}
