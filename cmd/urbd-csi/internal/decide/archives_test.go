package decide

import (
	"fmt"
	"testing"
	"time"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
)

func TestChores(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	plain, hourly := newVolume("plain"), newVolume("hourly")
	hourly.Backup = &volume.Schedule{Seconds: 3600, Since: now.Add(-24 * time.Hour).Unix()}
	ready, pending := volume.Snapshot{Name: "ready", IsReady: true}, volume.Snapshot{Name: "pending", IsDeleted: true}
	failed, deleted := volume.Snapshot{Name: "failed", Failure: "lost"}, volume.Snapshot{Name: "deleted", IsReady: true, IsDeleted: true}
	for name, c := range map[string]struct {
		v         *volume.Volume
		hasClaim  bool
		age       time.Duration
		snapshots []volume.Snapshot
		want      Chores
		isLate    bool
	}{
		"a young backup":            {hourly, true, 59 * time.Minute, nil, Chores{}, false},
		"a backup that is due":      {hourly, true, time.Hour, nil, Chores{Backup: true}, false},
		"one that is late":          {hourly, true, 91 * time.Minute, nil, Chores{Backup: true}, true},
		"one from a wrong clock":    {hourly, true, -48 * time.Hour, nil, Chores{Backup: true}, true},
		"a volume without a claim":  {hourly, false, 48 * time.Hour, nil, Chores{}, false},
		"a snapshot goes first":     {hourly, true, time.Hour, []volume.Snapshot{deleted, pending}, Chores{}, false},
		"a failure is remembered":   {plain, true, 48 * time.Hour, []volume.Snapshot{ready, failed, deleted}, Chores{Release: []string{"deleted"}}, false},
		"a snapshot outlives it":    {nil, false, 0, []volume.Snapshot{ready, failed}, Chores{Release: []string{"failed"}}, false},
		"the last snapshot is gone": {nil, false, 0, []volume.Snapshot{deleted}, Chores{Release: []string{"deleted"}, Close: true}, false},
	} {
		a := &volume.Archive{Snapshots: c.snapshots, Newest: now.Add(-c.age), Version: "1"}
		if got, late := ChoresOf(a, c.v, nil, c.hasClaim, now), LateBackup(a, c.v, c.hasClaim, now); fmt.Sprint(got) != fmt.Sprint(c.want) || c.isLate != (late != "") {
			t.Errorf("%s: the chores are %+v, and the warning is %q", name, got, late)
		}
	}
	if late := LateBackup(&volume.Archive{}, hourly, true, now); late != "It has no backup yet." {
		t.Errorf("a day without any backup has the warning %q", late)
	}
}

func TestASnapshotStandsForTheFirstBackupOfItsCopy(t *testing.T) {
	made, v := time.Unix(1_800_000_000, 0), newVolume("restored")
	v.Backup = &volume.Schedule{Seconds: 3600, Since: made.Unix()}
	for origin, wait := range map[*volume.Snapshot]time.Duration{nil: 0, {IsReady: true, IsDeleted: true}: 0, {IsReady: true}: time.Hour} {
		for _, age := range []time.Duration{0, 59 * time.Minute, time.Hour} {
			if due := ChoresOf(&volume.Archive{}, v, origin, true, made.Add(age)); due.Backup != (age >= wait) {
				t.Errorf("%v after a restore from %+v the chores are %+v", age, origin, due)
			}
		}
	}
}

func TestSender(t *testing.T) {
	s := newScene("")
	s.copy("a").IsPrimary = false // The first backup may come before the first pod.
	for a, want := range map[*volume.Archive]string{{}: "b", {Sender: "a"}: "a", {Sender: "c"}: "b", {Sender: "b", Unfit: "b"}: "a"} {
		if node := Sender(a, s.v, s.w); node != want {
			t.Errorf("%s sends for %+v, and %s should", node, a, want)
		}
	}
}

func TestANewVolumeFitsItsSource(t *testing.T) {
	w, v := emptyWorld("a b c d e"), newVolume("clone")
	v.Phase, v.Sector, v.FS = volume.Creating, volume.SmallSector, "xfs"
	w["b"].Report.Sector = volume.LargeSector
	members, err := Place(v, w, nil, Wishes{First: "a", Readers: []string{"e"}})
	v.Members = members
	if err != nil || !v.HasDisk("a") || !v.HasDisk("c") || v.Member("e") == nil || NewSector(v, w) != volume.SmallSector {
		t.Errorf("the members are %v (%v), with sectors of %d bytes", members, err, NewSector(v, w))
	}
}
