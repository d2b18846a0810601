package state

import "testing"

// TestDiskNumbers holds the two numberings of the disk states against each
// other: 8.4 has no Detaching, so everything above it is one lower.
func TestDiskNumbers(t *testing.T) {
	want := map[Disk]uint8{Diskless: 0, Attaching: 1, Detaching: 2, Failed: 2, Negotiating: 3, Inconsistent: 4,
		Outdated: 5, DUnknown: 6, Consistent: 7, UpToDate: 8}
	for d := Diskless; d <= UpToDate; d++ {
		if got := d.To84(); got != want[d] {
			t.Errorf("%v.To84() = %d, want %d", d, got, want[d])
		}
		if d == Detaching {
			continue
		}
		if back, ok := DiskFrom84(d.To84()); !ok || back != d {
			t.Errorf("DiskFrom84(%d) = %v, %v; want %v", d.To84(), back, ok, d)
		}
	}
	for _, n := range []uint8{9, 255} {
		if _, ok := DiskFrom84(n); ok {
			t.Errorf("DiskFrom84 accepts %d, which 8.4 does not have", n)
		}
	}
}

func TestWireNumbers(t *testing.T) {
	for r, want := range map[Repl]string{9: "Off", 10: "Established", 13: "WFBitMapS", 16: "SyncSource", 17: "SyncTarget", 21: "PausedSyncT", 23: "Behind", 24: "?", 0: "?"} {
		if r.String() != want {
			t.Errorf("Repl(%d) = %v, want %v", uint8(r), r, want)
		}
	}
	if Connected != 9 || Connecting != 8 || UpToDate != 9 {
		t.Error("numbers moved")
	}
}

func TestLegalMoves(t *testing.T) {
	for _, c := range []struct {
		got, want bool
		what      string
	}{
		{DiskMayChange(Diskless, UpToDate), false, "a disk appears without an attach"},
		{DiskMayChange(Attaching, UpToDate), true, "attach"},
		{DiskMayChange(Failed, UpToDate), false, "a failed disk comes back"},
		{ConnMayChange(StandAlone, Connected), false, "connected without connecting"},
		{ConnMayChange(Connecting, Connected), true, "connect"},
		{ReplMayChange(Established, SyncTarget), false, "target without bitmap or sync UUID"},
		{ReplMayChange(WFSyncUUID, SyncTarget), true, "sync UUID came"},
		{ReplMayChange(SyncTarget, Established), true, "resync ended"},
		{ReplMayChange(Off, Off-1), false, "below the range"},
	} {
		if c.got != c.want {
			t.Errorf("%s: allowed = %v, want %v", c.what, c.got, c.want)
		}
	}
}

// The core answers some commands with an error of enum drbd_ret_code, such as ERR_RESIZE_RESYNC (130).
func TestErrorsOfCommandsAreNoSuccess(t *testing.T) {
	for rv, want := range map[RV]bool{SSNoQuorum: false, SSUnknownError: false, SSSuccess: true, SSCWNoNeed: true, 101: true, 102: false, 130: false} {
		if rv.OK() != want {
			t.Errorf("RV(%d).OK() = %v, want %v", rv, rv.OK(), want)
		}
	}
}
