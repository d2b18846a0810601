package main

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/controller"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/link"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/task"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/internal/health"
	"github.com/urbd/urbd/internal/jsonform"
)

func TestSnapshotsAndClones(t *testing.T) {
	s := newSite(t, time.Hour)
	alpha, beta := s.nodes[0], s.nodes[1]
	c := s.newClaim("data", "ext4", 16*mib).create()
	c.startPod(alpha)

	t.Log("A snapshot has what was written before, also without a flush, and nothing from after its cut.")
	c.scribble(alpha, 5*mib, "notrunc")
	before, q := c.sum(alpha, 5*mib), c.snapshotRequest("snapshot-7c5f0f4e-3f0b-4a53-9d0e-0e6a3b1c2d4f")
	_, release := s.holdStore(writingData)
	if cut := s.cut(q); cut.ReadyToUse || cut.SizeBytes != 16*mib || cut.SnapshotId != c.id+"@"+q.Name {
		t.Fatalf("the snapshot is %v", cut)
	}
	c.scribble(alpha, 5*mib, "notrunc,fsync")
	release()
	id := s.awaitReady(q)

	t.Log("A claim that is in use is cloned.")
	c.scribble(alpha, 5*mib, "notrunc")
	clone := s.newClaim("clone", "ext4", 16*mib).from(c.id).create()
	clone.expectSum(beta, 5*mib, c.sum(alpha, 5*mib))

	t.Log("The snapshot outlives its claim, and fills a larger one. One that does not fit it is refused.")
	c.endPod(alpha)
	c.delete()
	for other, want := range map[*claim]codes.Code{s.newClaim("small", "", 8*mib): codes.OutOfRange, s.newClaim("other", "xfs", 300*mib): codes.InvalidArgument} {
		_, err := s.CreateVolume(t.Context(), other.from(id).request)
		expectCode(t, err, want)
	}
	restored := s.newClaim("restored", "ext4", 32*mib).from(id).create()
	restored.expectSum(beta, 5*mib, before)

	t.Log("The creation can be repeated without its snapshot, and nothing stays behind.")
	s.deleteSnapshot(id)
	restored.create()
	restored.delete()
	clone.delete()
	s.awaitNothingLeft()
	s.expectEmptyStore()
	s.expectNoSecrets()
}

func TestLongSnapshotsOfEachKind(t *testing.T) {
	needLong(t)
	s := newSite(t, time.Hour)
	alpha, beta := s.nodes[0], s.nodes[1]

	t.Log("A restored XFS is mounted beside its original, and grows to its claim.")
	original := s.newClaim("xfs", "xfs", 300*mib).create()
	original.startPod(alpha)
	original.write(alpha, "first")
	id := original.snapshot("xfs")
	larger := s.newClaim("larger", "xfs", 400*mib).from(id).create()
	larger.startPod(alpha)
	larger.expect(alpha, "first")
	if got, want := larger.stats(alpha).Usage[0].Total, original.stats(alpha).Usage[0].Total+100*mib; got != want {
		t.Errorf("the file system has %d bytes, and its claim has room for %d", got, want)
	}

	t.Log("A file system that cannot grow to its claim is not called healthy.")
	check(t, os.WriteFile(s.dir+"/bin/xfs_growfs", []byte("#!/bin/sh\necho it is not permitted >&2; exit 1\n"), 0o755))
	small := s.newClaim("small", "xfs", 400*mib).from(id).create()
	small.startPod(alpha)
	s.awaitHealth(health.Warning, "smaller than its claim", "it is not permitted")
	check(t, os.Remove(s.dir+"/bin/xfs_growfs"))
	small.endPod(alpha)
	small.startPod(alpha)
	s.awaitHealth(health.OK)
	small.endPod(alpha)
	small.delete()

	t.Log("A raw claim of a file system keeps its large sectors.")
	raw := s.newClaim("xfs as a device", "", 300*mib).from(id).create()
	raw.startPod(alpha)
	if sector := strings.TrimSpace(alpha.Run("blockdev", "--getss", raw.target())); sector != "4096" {
		t.Errorf("the device has sectors of %s bytes", sector)
	}

	t.Log("Each snapshot of a raw device keeps its data, also when an earlier one is deleted. A larger claim has zeroes behind them.")
	c := s.newClaim("raw", "", 12*mib).create()
	c.startPod(alpha)
	var ids, sums []string
	for i, bytes := range []int{12 * mib, mib, 5 * mib} {
		c.scribble(alpha, bytes, "notrunc,fsync")
		ids, sums = append(ids, c.snapshot(fmt.Sprint(i))), append(sums, alpha.Shell("(cat "+c.file()+"; head -c 4M /dev/zero) | sha256sum"))
	}
	s.deleteSnapshot(ids[0])
	s.awaitSnapshots(c.id, 2)
	if states := strings.Join(s.backups(), ""); strings.Count(states, c.id+"@") != 2 {
		t.Errorf("the location should have two backups of %s, and has:\n%s", c.id, states)
	}
	_, err := s.CreateVolume(t.Context(), s.newClaim("deleted", "", 16*mib).from(ids[0]).request)
	expectCode(t, err, codes.NotFound)
	s.newClaim("second", "", 16*mib).from(ids[1]).create().expectSum(beta, 16*mib, sums[1])
}

// Velero 1.18 waits for its snapshot, and gives its handle to a second VolumeSnapshotContent in its own namespace. A claim of
// that has the snapshot's restoreSize, and its pod reads it. Then it deletes the second content, and with that the snapshot.
func TestLongCallsOfVelerosDataMover(t *testing.T) {
	needLong(t)
	s := newSite(t, time.Hour)
	alpha, beta := s.nodes[0], s.nodes[1]
	c := s.newClaim("data", "ext4", 16*mib).create()
	c.startPod(alpha)
	for _, night := range []string{"monday", "tuesday"} {
		c.write(alpha, night)
		id := c.snapshot(night)
		c.write(alpha, "morning")
		listed := must(s.ListSnapshots(t.Context(), &csi.ListSnapshotsRequest{SnapshotId: id})).Entries
		if len(listed) != 1 || !listed[0].Snapshot.ReadyToUse {
			t.Fatalf("the second content sees %v", listed)
		}
		exposed := s.newClaim(night, "ext4", listed[0].Snapshot.SizeBytes).from(id)
		exposed.request.Parameters = map[string]string{"csi.storage.k8s.io/pvc/namespace": "velero", "csi.storage.k8s.io/pvc/name": night, "backupEvery": "1h"}
		exposed.use.AccessMode.Mode = csi.VolumeCapability_AccessMode_SINGLE_NODE_MULTI_WRITER // That is ReadWriteOnce.
		if r := must(s.CreateVolume(t.Context(), exposed.request)); r.Volume.ContentSource.GetSnapshot().GetSnapshotId() != id {
			t.Fatalf("the provisioner would delete %v", r.Volume)
		}
		exposed.bindTo("velero", night)
		exposed.startPod(beta)
		exposed.expect(beta, night)
		exposed.endPod(beta)
		if a := must(s.api.ReadArchive(t.Context(), exposed.id)); a.Version != "" {
			t.Fatalf("a claim that only reads its snapshot has got a backup, which would outlast it: %+v", a)
		}
		exposed.delete()
		s.deleteSnapshot(id)
	}
	c.endPod(alpha)
	c.delete()
	s.awaitNothingLeft()
	s.expectEmptyStore()
}

func (s *site) senderOf(c *claim) *siteNode {
	for _, n := range s.nodes {
		if n.kubeName() == must(s.api.ReadArchive(s.t.Context(), c.id)).Sender {
			return n
		}
	}
	panic("the volume has no sender")
}

func (n *siteNode) restartAgent() {
	n.agent.Kill()
	n.startAgent()
}

func TestLongSnapshotsInTrouble(t *testing.T) {
	needLong(t)
	s := newSite(t, time.Hour)
	alpha, beta := s.nodes[0], s.nodes[1]
	once := context.WithValue(t.Context(), onlyOnce{}, true)
	c := s.newClaim("data", "", 12*mib).create()
	c.startPod(alpha)
	c.scribble(alpha, 12*mib, "notrunc,fsync")
	before, q := c.sum(alpha, 12*mib), c.snapshotRequest("first")

	t.Log("Without a location, a snapshot and a class with backups are refused.")
	location := s.running.Location
	s.restartController(func(o *controller.Options) { o.Location = "" })
	refused := func(words string) {
		t.Helper()
		s.await("the refusal of the snapshot", func() error { // A new controller may not lead or hear the agents yet.
			if _, err := s.CreateSnapshot(once, q); status.Code(err) != codes.FailedPrecondition || !strings.Contains(err.Error(), words) {
				return fmt.Errorf("the answer is %v, and should be a final one with %q", err, words)
			}
			return nil
		})
	}
	refused("csi.backup.location")
	_, err := s.CreateVolume(t.Context(), s.newClaim("scheduled", "", 4*mib).every("1h", "").request)
	expectRefusal(t, "a class", err, "csi.backup.location")
	s.restartController(func(o *controller.Options) { o.Location = location })

	t.Log("A snapshot that is not cut has a final code, so that it can be deleted, and may be tried again.")
	s.troubleStore(storeIsAway)
	refused("the store refuses SECRET and SECRET")
	s.api.edit(func() { s.api.keys["ca.crt"] = []byte("a private authority") })
	s.troubleStore(`cat "$SSL_CERT_FILE" >&2; exit 1`)
	refused("a private authority")

	t.Log("One that is cut outlasts its controller, and keeps its volume from being deleted.")
	await, release := s.holdStore(writingData)
	instant := s.cut(q).CreationTime.AsTime()
	await()
	c.scribble(alpha, 12*mib, "notrunc,fsync")
	c.endPod(alpha)
	s.restartController(func(*controller.Options) {})
	s.await("the refusal", func() error {
		if _, err := s.DeleteVolume(once, &csi.DeleteVolumeRequest{VolumeId: c.id}); err == nil {
			t.Fatal("the volume is deleted")
		} else if !strings.Contains(err.Error(), "still being stored") {
			return err
		}
		return nil
	})
	release()
	first := s.awaitReady(q)
	if now := s.cut(q).CreationTime.AsTime(); !now.Equal(instant) {
		t.Fatalf("the instant was %v, and is %v", instant, now)
	}

	t.Log("It also outlasts the Secret of its archive.")
	s.api.edit(func() { delete(s.api.archives, c.id) })
	s.awaitReady(q)
	if !s.cut(q).CreationTime.AsTime().Equal(instant) {
		t.Fatalf("the instant was %v, and the snapshot is %v", instant, s.cut(q))
	}

	t.Log("One whose view is lost fails for good.")
	await, release = s.holdStore(writingData)
	lost := s.cut(c.snapshotRequest("lost"))
	await()
	s.senderOf(c).restartAgent()
	s.await("the failure", func() error {
		if r, err := s.CreateSnapshot(t.Context(), c.snapshotRequest("lost")); err == nil {
			return fmt.Errorf("it is %v", r)
		}
		return nil
	})
	release()
	_, err = s.CreateSnapshot(t.Context(), c.snapshotRequest("lost"))
	expectRefusal(t, "a lost snapshot", err, "never takes a later instant")

	t.Log("One that was stored is ready, although its agent was killed before it could tell.")
	s.troubleStore(`case "$*" in backup*urbd-state=*) $restic "$@"; : >$dir/waiting; exec sleep infinity; esac`)
	alpha.Run("rm", s.dir+"/waiting")
	s.cut(c.snapshotRequest("untold"))
	await()
	s.senderOf(c).restartAgent()
	untold := c.snapshot("untold")

	t.Log("A restore that has not ended reaches no pod and is not formatted, whoever is killed. Other claims are made meanwhile.")
	await, release = s.holdStore(readingData)
	restored := s.newClaim("restored", "", 12*mib).from(first)
	interrupt := func() {
		call, cancel := context.WithCancel(t.Context())
		ended := make(chan error)
		go func() { _, err := s.CreateVolume(call, restored.request); ended <- err }()
		await()
		cancel()
		expectCode(t, <-ended, codes.Canceled)
	}
	interrupt()
	s.restartController(func(*controller.Options) {})
	other := s.newClaim("other", "", 4*mib).create()
	alpha.restartAgent()
	expectRefusal(t, "a pod", restored.stage(once, alpha), "has not recorded yet")
	begun, target := restored.secret(), link.Target{Node: alpha.kubeName(), Address: netip.AddrPortFrom(netip.MustParseAddr(alpha.Addr), defaultPort)}
	expectRefusal(t, "mkfs", link.NewClient(filepath.Join(s.dir, link.ControllerName)).Do(t.Context(), target, link.Format, &begun), "is not formatted")
	release()
	restored.create().expectSum(beta, 12*mib, before)

	t.Log("A restore that is given up leaves nothing.")
	await, release = s.holdStore(readingData)
	finished := restored
	restored = s.newClaim("given up", "", 12*mib).from(first)
	interrupt()
	restored.delete()
	release()

	t.Log("A wrong password does not look like a missing snapshot.")
	s.api.edit(func() { s.api.keys["RESTIC_PASSWORD"] = []byte("wrong") })
	_, err = s.CreateVolume(once, s.newClaim("locked out", "", 12*mib).from(first).request)
	expectRefusal(t, "a restore", err, "csi.backup.secret")
	s.api.edit(func() { s.api.keys["RESTIC_PASSWORD"] = []byte(password) })

	t.Log("A store that is away stops no pod and no deletion, which is carried out later.")
	s.troubleStore(storeIsAway)
	for _, id := range []string{first, lost.SnapshotId, untold} {
		s.deleteSnapshot(id)
	}
	c.startPod(beta)
	c.endPod(beta)
	for _, one := range []*claim{c, other, finished} {
		one.delete()
	}
	s.awaitHealth(health.Warning, "snapshots of "+c.id, "the store refuses")
	s.expectNoSecrets()
	s.troubleStore("")
	s.awaitNothingLeft()
	s.expectEmptyStore()
}

func TestLongRebootDuringARestore(t *testing.T) {
	needLong(t)
	s := newSite(t, time.Hour)
	alpha := s.nodes[0]
	c := s.newClaim("data", "", 8*mib).create()
	c.startPod(alpha)
	c.scribble(alpha, 8*mib, "notrunc,fsync")
	restored := s.newClaim("restored", "", 8*mib).from(c.snapshot("first"))

	await, release := s.holdStore(readingData)
	call, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { _, err := s.CreateVolume(call, restored.request); ended <- err }()
	await()
	cancel()
	expectCode(t, <-ended, codes.Canceled)

	t.Log("The other disk's node reboots. It joins the restore again, which need not start over.")
	begun := restored.secret()
	other := s.nodes[slices.IndexFunc(s.nodes, func(n *siteNode) bool { return n != alpha && begun.HasDisk(n.kubeName()) })]
	other.stop()
	other.startAgent()
	release()
	restored.create().expectSum(other, 8*mib, c.sum(alpha, 8*mib))
	if fills := strings.Count(alpha.agent.Log(), `"message":"fill"`); fills != 1 {
		t.Errorf("the volume was filled %d times", fills)
	}
}

func TestLongInterruptedClone(t *testing.T) {
	needLong(t)
	s := newSite(t, time.Hour, "delta")
	alpha, gamma := s.nodes[0], s.nodes[2]
	c := s.newClaim("data", "", 12*mib).create()
	c.startPod(alpha)
	c.scribble(alpha, 12*mib, "notrunc,fsync")

	t.Log("The tie-breaker fills a clone whose disks are far from the source. A second try leaves nothing of the first.")
	clone := s.newClaim("clone", "", 12*mib).from(c.id)
	for i, where := range clone.request.AccessibilityRequirements.Requisite {
		where.Segments[volume.NodeLabel] = s.nodes[2+i].kubeName()
	}
	s.api.edit(func() { s.api.refusesReady = true })
	s.await("the first copy", func() error {
		_, err := s.CreateVolume(context.WithValue(t.Context(), onlyOnce{}, true), clone.request)
		if err == nil || !strings.Contains(err.Error(), errConflict.Error()) {
			return fmt.Errorf("the answer is %v", err)
		}
		return nil
	})
	for _, n := range s.nodes[:2] {
		n.restartAgent()
	}
	s.api.edit(func() { s.api.refusesReady = false })
	alpha.Shell("dd if=/dev/zero of=" + c.file() + " bs=1M seek=2 count=8 conv=notrunc,fsync status=none")
	clone.create().expectSum(gamma, 12*mib, c.sum(alpha, 12*mib))

	t.Log("A repository takes its volume also when that does not go on from the newest backup, as after a rescue.")
	clone.snapshot("before")
	clone.delete()
	s.await("the end of the clone", func() error {
		if left := must(s.api.ReadVolumes(t.Context(), clone.id)); len(left) > 0 {
			return fmt.Errorf("there is %+v", left[0])
		}
		return nil
	})
	s.newClaim("clone", "", 12*mib).create().snapshot("after")
}

func TestLongSourcesOfAnotherSize(t *testing.T) {
	needLong(t)
	s := newSite(t, time.Hour)
	c := s.newClaim("data", "", 8*mib).create()

	t.Log("A snapshot that waits while its volume grows has the size that a claim needs.")
	await, release := s.holdStore(writingData)
	s.cut(c.snapshotRequest("first"))
	await()
	q, ended := c.snapshotRequest("second"), make(chan error)
	go func() { _, err := s.CreateSnapshot(t.Context(), q); ended <- err }()
	s.awaitSnapshots(c.id, 2)
	must(s.ControllerExpandVolume(t.Context(), &csi.ControllerExpandVolumeRequest{VolumeId: c.id, CapacityRange: &csi.CapacityRange{RequiredBytes: 12 * mib}}))
	release()
	check(t, <-ended)
	s.awaitReady(q)
	if s.cut(q).SizeBytes != 12*mib {
		t.Errorf("the snapshot is %v", s.cut(q))
	}

	t.Log("Kubernetes holds a clone's request against that of its source, whose volume may be larger.")
	if r, err := s.CreateVolume(t.Context(), s.newClaim("clone", "", 8*mib).from(c.id).request); r.GetVolume().GetCapacityBytes() != 12*mib {
		t.Errorf("the clone is %v (%v)", r, err)
	}
}

func TestLongRestoresOfMissingBackups(t *testing.T) {
	needLong(t)
	s := newSite(t, time.Hour)
	c := s.newClaim("data", "", 4*mib).create()
	c.startPod(s.nodes[0])
	c.scribble(s.nodes[0], mib, "notrunc,fsync")
	id := c.snapshot("first")

	t.Log("Many calls at once start only a few restics.")
	s.troubleStore(`for slot in 1 2 3 4; do if mkdir $dir/slot$slot 2>/dev/null; then $restic "$@"; code=$?; rmdir $dir/slot$slot; exit $code; fi; done; echo "a fifth restic" >&2; exit 1`)
	var calls errgroup.Group
	for range 12 {
		calls.Go(func() error {
			_, err := s.ListSnapshots(context.WithValue(t.Context(), onlyOnce{}, true), &csi.ListSnapshotsRequest{SnapshotId: c.id + "@2027-01-09T060000Z-17"})
			return err
		})
	}
	if err := calls.Wait(); err != nil {
		t.Error(err)
	}

	t.Log("A restore whose backup goes away ends with a final code, so the provisioner can give it up.")
	s.troubleStore(`[ "$1" != mount ] || rm -f "$RESTIC_REPOSITORY"/snapshots/*`)
	restored := s.newClaim("restored", "", 4*mib).from(id)
	call, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	_, err := s.CreateVolume(call, restored.request)
	expectCode(t, err, codes.NotFound)
}

// Locations and Secrets keep these forms for ever.
//
//urbd:short
func TestStoredForms(t *testing.T) {
	for text, into := range map[string]any{
		`{"namespace":"shop","claim":"data","class":"urbd","accessMode":"ReadWriteOnce","size":16777216,"fs":"ext4","sector":4096,"origin":"v"}`: &task.Description{},
		`{"seconds":3600,"keep":{"last":3,"hourly":24,"daily":7,"weekly":0,"monthly":0},"since":1800000000}`:                                     &volume.Schedule{},
		`{"volume":"v","disposable":true,"snapshots":[{"name":"s","size":4,"node":"a","task":"K","cut":"2027-01-09T06:00:00.5Z","ready":true,"failure":"f","deleted":true,"repository":"R"}],` +
			`"newest":"2027-01-09T06:00:00.5Z","sender":"a","unfit":"b","trouble":"t","repository":"R"}`: &volume.Archive{},
	} {
		check(t, jsonform.Unmarshal([]byte(text), into))
		if string(must(jsonform.Marshal(into))) != text {
			t.Errorf("%s is read as %+v", text, into)
		}
	}
}
