package cluster

import "testing"

// Rule DiskRollback detects a rollback by the sequence number.
func TestCountsLack(t *testing.T) {
	attached, written := Counts{Found: 10, Latest: 10}, Counts{Found: 10, First: 1000, Latest: 1005}
	for _, c := range []struct {
		name   string
		counts Counts
		seen   uint64
		want   bool
	}{
		{"the peer has missed the last transaction", attached, 9, false},
		{"the peer has seen the last transaction", attached, 10, false},
		{"the peer has seen one more", attached, 11, true},
		{"the disk was written after it was set back", written, 11, true},
		{"the last count before the attach", written, 10, false},
		{"the first count since the attach", written, 1000, false},
		{"the latest count", written, 1005, false},
		{"a count that the disk has not reached", written, 1006, true},
	} {
		if got := c.counts.Lack(c.seen); got != c.want {
			t.Errorf("%s: %v, want %v", c.name, got, c.want)
		}
	}
}

// Rule DiskRollback says what becomes of a disk that was rolled back.
func TestSetBack(t *testing.T) {
	for _, c := range []struct {
		name                        string
		disk                        Rollback
		keepsState, keepsConnection bool
	}{
		{"a Secondary in the same generation", Rollback{}, false, false},
		{"a Primary", Rollback{InUse: true}, true, true},
		{"the peer discards its data", Rollback{PeerDiscards: true}, true, false},
		{"the disk may have been promoted since", Rollback{OtherGeneration: true}, true, false},
		{"a Primary has better data", Rollback{OtherGeneration: true, HasGoodPrimary: true}, false, false},
	} {
		if state, conn := c.disk.KeepsState(), c.disk.KeepsConnection(true, false); state != c.keepsState || conn != c.keepsConnection {
			t.Errorf("%s: keeps its state %v, keeps a working connection %v", c.name, state, conn)
		}
		if c.disk.KeepsConnection(false, false) || c.disk.KeepsConnection(true, true) {
			t.Errorf("%s: a handshake goes on, or the connection to the peer that has found the disk out", c.name)
		}
	}
}
