package replication

import (
	"bytes"
	"testing"

	"github.com/urbd/urbd/replication/state"
)

// A hung disk may still be writing pages of meta data, so those pages stay unchanged after it is given up.
func TestDetachOfHangingDisk(t *testing.T) {
	r := ackedAlone(t)
	r.holdMeta = true
	id := r.command(Command{Kind: CmdDetach, Force: true})
	if len(r.metas) == 0 || r.replies[id] != 0 {
		t.Fatalf("%d writes of meta data, reply %v", len(r.metas), r.replies[id])
	}
	var was [][]byte
	hung := r.metas
	for _, m := range hung {
		was = append(was, bytes.Clone(m.Mem))
	}
	r.metas, r.holdMeta, r.failMeta = nil, false, true
	r.command(Command{Kind: CmdDetach, Force: true, Attach: &Attach{Pages: make([]byte, MetaPages*pageSize)}})
	r.failDisk() // what is written next says that the disk lacks a write
	for _, m := range hung {
		r.endMeta(m)
	}
	r.step(Event{Kind: EvTick})
	if r.d().disk != state.Diskless || r.replies[id] != state.SSSuccess {
		t.Errorf("%v, reply %v", r.d().disk, r.replies[id])
	}
	for i, m := range hung {
		if !bytes.Equal(m.Mem, was[i]) {
			t.Errorf("meta data for byte %d were changed", m.Off)
		}
	}
}
