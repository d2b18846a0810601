package main

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"

	"github.com/urbd/urbd/internal/health"
)

// A VolumeSnapshot that "urbd-csi recover" has printed is ready long before a pod asks for its claim.
func TestLongBackupOfAVolumeSnapshotStays(t *testing.T) {
	needLong(t)
	s := newSite(t, time.Hour)
	isReady := func(id string) bool {
		listed := must(s.ListSnapshots(t.Context(), &csi.ListSnapshotsRequest{SnapshotId: id})).Entries
		return len(listed) == 1 && listed[0].Snapshot.ReadyToUse
	}
	newestOf := func(c *claim) string {
		for _, line := range s.backups() {
			if id := strings.Split(line, "\t")[2]; strings.HasPrefix(id, c.id) {
				return id
			}
		}
		t.Fatalf("%s has no backup", c.id)
		return ""
	}
	isStored := func(id string) bool { return strings.Contains(strings.Join(s.backups(), ""), id+"\t") }

	t.Log("The retention policy of the class removes the backup only after the VolumeSnapshot.")
	c := s.newClaim("live", "", 4*mib).every("1h", "last=1")
	must(s.CreateVolume(t.Context(), c.request))
	c.bindTo("shop", "data")
	c.awaitBackup(time.Time{})
	state := newestOf(c)
	for range 2 { // The sidecar may ask again.
		if !isReady(state) {
			t.Fatal("the backup is not ready")
		}
	}
	c.backUp()
	if !isStored(state) {
		t.Fatal("the retention policy has removed the backup")
	}
	s.deleteSnapshot(state)
	s.awaitSnapshots(c.id, 0)
	if isStored(state) {
		t.Fatal("the backup outlasts its VolumeSnapshot")
	}

	t.Log("The backup also outlasts the snapshot that it was stored for, and its claim.")
	plain := s.newClaim("plain", "", 4*mib).create()
	snapshot := plain.snapshot("only")
	if state = newestOf(plain); !isReady(state) {
		t.Fatal("the backup is not ready")
	}
	s.deleteSnapshot(snapshot)
	plain.delete()
	s.awaitSnapshots(plain.id, 1)
	s.newClaim("copy", "", 4*mib).from(state).create()
	s.deleteSnapshot(state)
	s.awaitSnapshots(plain.id, 0)
}

// A repository with a password of its own could not be opened together with the others.
func TestLongWrongPasswordMakesNoRepository(t *testing.T) {
	needLong(t)
	s := newSite(t, time.Hour)
	s.newClaim("first", "", 4*mib).create().snapshot("first")
	s.api.edit(func() { s.api.keys["RESTIC_PASSWORD"] = []byte("wrong") })

	plain := s.newClaim("plain", "", 4*mib).create()
	_, err := s.CreateSnapshot(t.Context(), plain.snapshotRequest("second"))
	expectRefusal(t, "a snapshot", err, "the password does not open")
	repeated := s.newClaim("repeated", "", 4*mib).every("1h", "")
	must(s.CreateVolume(t.Context(), repeated.request))
	repeated.bindTo("shop", "data")
	s.await("the first backup's failure", func() error {
		if a := must(s.api.ReadArchive(t.Context(), repeated.id)); !strings.Contains(a.Trouble, "the password does not open") {
			return fmt.Errorf("the archive is %+v", a)
		}
		return nil
	})
	for _, c := range []*claim{plain, repeated} {
		if _, err := os.Stat(s.dir + "/store/" + c.id); err == nil {
			t.Errorf("%s has got a repository", c.id)
		}
	}

	s.api.edit(func() { s.api.keys["RESTIC_PASSWORD"] = []byte(password) })
	plain.snapshot("second")
	repeated.awaitBackup(time.Time{})
	s.awaitHealth(health.OK)
}

func TestLongVanishedRepository(t *testing.T) {
	needLong(t)
	s := newSite(t, time.Hour)
	c := s.newClaim("data", "", 4*mib).every("1h", "")
	must(s.CreateVolume(t.Context(), c.request))
	c.bindTo("shop", "data")
	c.awaitBackup(time.Time{})
	first := c.snapshot("first")
	check(t, os.RemoveAll(s.dir+"/store/"+c.id))

	vanished := time.Now()
	c.snapshot("second")
	c.awaitBackup(vanished) // It does not wait for its period.
	_, name, _ := strings.Cut(first, "@")
	s.awaitHealth(health.Warning, "Its repository has been made anew", "among them: "+name+".")
	s.deleteSnapshot(first)
	s.awaitHealth(health.OK)
}
