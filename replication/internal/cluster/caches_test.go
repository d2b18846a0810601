package cluster

import (
	"testing"

	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/state"
)

// Rule LostCache says when a flush reports a lost cache.
func TestCaches(t *testing.T) {
	self, a, b := nodes.Of(0), nodes.Of(1), nodes.Of(2)
	for _, c := range []struct {
		name           string
		caches         Caches
		loses          bool
		noted          nodes.Set
		trustsOwnCache bool
	}{
		{"the last disk goes", Caches{IsPrimary: true, GoodBefore: a, LostUnflushed: a}, false, a, false},
		{"it is back with its cache", Caches{IsPrimary: true, GoodNow: a, Trusted: a, LostUnflushed: a}, false, 0, false},
		{"it is back from a power cut", Caches{IsPrimary: true, GoodNow: a, LostUnflushed: a}, true, 0, false},
		{"all its writes were stable", Caches{IsPrimary: true, GoodNow: a}, false, 0, false},
		{"another disk brings its data", Caches{IsPrimary: true, GoodNow: b, LostUnflushed: a}, true, a, false},
		{"another disk has served all the time", Caches{IsPrimary: true, GoodBefore: b, GoodNow: a | b, LostUnflushed: a}, false, 0, false},
		{"our own disk is used as it is", Caches{IsPrimary: true, GoodBefore: a, GoodNow: self | a, Trusted: a, LostUnflushed: self}, true, 0, true},
		{"a suspect disk arrives before we resume", Caches{GoodBefore: self, GoodNow: self | a, Trusted: self, LostUnflushed: a}, false, a, false},
		{"a disk with its cache does", Caches{GoodBefore: self, GoodNow: self | a, Trusted: a, LostUnflushed: a}, false, 0, true},
		{"we resume beside a suspect disk with unflushed writes", Caches{IsPrimary: true, IsPromoted: true, GoodBefore: a | b, GoodNow: a | b, Trusted: b, LostUnflushed: a}, true, a, false},
	} {
		c.caches.Self = self
		loses, noted, trustsOwnCache := c.caches.LosesWrites(), c.caches.StillUnflushed(), c.caches.TrustsOwnCache()
		if loses != c.loses || noted != c.noted || trustsOwnCache != c.trustsOwnCache {
			t.Errorf("%s: loses writes %v, still noted %b, trusts its own cache %v", c.name, loses, noted, trustsOwnCache)
		}
	}
}

// Rule FailedFlush says what becomes of a disk that fails.
func TestDiskError(t *testing.T) {
	const good = state.UpToDate
	for _, c := range []struct {
		name         string
		err          DiskError
		keeps, marks bool
	}{
		{"a read is passed on", DiskError{Disk: good, PassOn: true}, true, false},
		{"a write is passed on", DiskError{Disk: good, PassOn: true, Lacks: true, Recorded: true}, true, true},
		{"the disk is Inconsistent already", DiskError{Disk: state.Inconsistent, PassOn: true, Lacks: true}, true, false},
		{"a flush is not passed on", DiskError{Disk: good, PassOn: true, FlushFailed: true, Lacks: true}, false, false},
		{"a write fails beside a good disk", DiskError{Disk: good, Lacks: true, HasGoodPeer: true}, false, true},
		{"the same under a record", DiskError{Disk: good, Lacks: true, HasGoodPeer: true, Recorded: true}, false, false},
		{"a write fails on the last disk", DiskError{Disk: good, Lacks: true}, false, false},
	} {
		if keeps, marks := c.err.KeepsDisk(), c.err.MarksInconsistent(); keeps != c.keeps || marks != c.marks {
			t.Errorf("%s: keeps the disk %v, marks it Inconsistent %v", c.name, keeps, marks)
		}
	}
}
