package replication

import (
	"testing"

	"github.com/urbd/urbd/replication/md"
)

// DRBD 9 knows a crashed Primary only by CRASHED_PRIMARY, so that flag has to be on the disk before the crash.
func TestPrimaryOfPairCanCrashIntoDRBD9(t *testing.T) {
	r := newRig(t)
	r.pair()
	r.promote()
	if flags := r.storedFlags(); flags&md.CrashedPrimary == 0 {
		t.Errorf("a Primary has stored the flags %#x", flags)
	}
}
