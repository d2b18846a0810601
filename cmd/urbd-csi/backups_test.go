package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/codes"
	core "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/controller"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/internal/health"
)

// every gives the claim a class with repeated backups.
func (c *claim) every(period, rule string) *claim {
	c.request.Parameters = map[string]string{"backupEvery": period, "backupKeep": rule}
	return c
}

// age makes the claim's newest backup older, as time would.
func (c *claim) age(by time.Duration) {
	c.api.edit(func() {
		a := c.api.archives[c.id]
		a.Newest = a.Newest.Add(-by)
		c.api.archives[c.id] = a
	})
}

func (c *claim) awaitBackup(after time.Time) {
	c.t.Helper()
	c.await("a backup", func() error {
		if a := must(c.api.ReadArchive(c.t.Context(), c.id)); !a.Newest.After(after) {
			return fmt.Errorf("the archive is %+v", a)
		}
		return nil
	})
}

// backUp lets an hour pass.
func (c *claim) backUp() {
	c.t.Helper()
	now := time.Now()
	c.age(time.Hour)
	c.awaitBackup(now)
}

func (s *site) backups() []string {
	s.t.Helper()
	var text strings.Builder
	check(s.t, s.running.PrintBackups(s.t.Context(), &text))
	return slices.Collect(strings.Lines(text.String()))
}

// recoverClaims does what Kubernetes would with the objects of "urbd-csi recover". It returns the claims by NAMESPACE/NAME.
func (s *site) recoverClaims(what string) map[string]*claim {
	s.t.Helper()
	var out, notes strings.Builder
	check(s.t, s.running.Recover(s.t.Context(), what, &out, &notes))
	s.t.Log(notes.String() + out.String())
	claims, contents, handles := map[string]*claim{}, map[string]string{}, map[string]string{}
	for text := range strings.SplitSeq(out.String(), "---\n") {
		var o struct {
			Kind     string
			Metadata struct{ Name, Namespace string }
			Spec     struct {
				core.PersistentVolumeClaimSpec
				Source struct{ SnapshotHandle, VolumeSnapshotContentName string }
			}
		}
		check(s.t, yaml.Unmarshal([]byte(text), &o))
		switch name := o.Metadata.Namespace + "/" + o.Metadata.Name; o.Kind {
		case "VolumeSnapshotContent":
			handles[o.Metadata.Name] = o.Spec.Source.SnapshotHandle
		case "VolumeSnapshot":
			contents[name] = o.Spec.Source.VolumeSnapshotContentName
		case "PersistentVolumeClaim":
			id, size := handles[contents[o.Metadata.Namespace+"/"+o.Spec.DataSource.Name]], o.Spec.Resources.Requests.Storage().Value()
			listed := must(s.ListSnapshots(s.t.Context(), &csi.ListSnapshotsRequest{SnapshotId: id})).Entries
			if len(listed) != 1 || !listed[0].Snapshot.ReadyToUse || listed[0].Snapshot.SizeBytes != size || *o.Spec.StorageClassName != "safe" || o.Spec.AccessModes[0] != core.ReadWriteOncePod {
				s.t.Fatalf("the sidecar finds %v for\n%s", listed, text)
			}
			fs := map[core.PersistentVolumeMode]string{core.PersistentVolumeFilesystem: "ext4"}[*o.Spec.VolumeMode]
			claims[name] = s.newClaim(id, fs, size).from(id).create()
		}
	}
	return claims
}

func (c *claim) bindTo(namespace, name string) {
	c.api.edit(func() {
		c.api.claims[c.id] = controller.Claim{Namespace: namespace, Name: name, Class: "safe", AccessMode: string(core.ReadWriteOncePod)}
	})
}

func TestLongBackupsAndANewCluster(t *testing.T) {
	needLong(t)
	s := newSite(t, time.Hour)
	alpha, beta := s.nodes[0], s.nodes[1]
	files, raw := s.newClaim("files", "ext4", 16*mib).every("1h", "last=2"), s.newClaim("raw", "", 8*mib).create()
	must(s.CreateVolume(t.Context(), files.request))
	files.bindTo("shop", "data-db-0")
	raw.bindTo("lab", "disk")

	t.Log("A class repeats its backups, and keeps them by its retention policy.")
	files.awaitBackup(time.Time{})
	files.startPod(alpha)
	for _, text := range []string{"first", "second"} {
		files.write(alpha, text)
		files.backUp()
	}
	if lines := s.backups(); len(lines) != 2 || !strings.HasPrefix(lines[0], "shop/data-db-0\t16") {
		t.Fatalf("the location has %q", lines)
	}

	t.Log("A backup that is too old shows in the health, the metrics and the claim's events.")
	s.troubleStore(storeIsAway)
	files.age(2 * time.Hour)
	s.awaitHealth(health.Warning, "Its newest backup is too old", "the store refuses")
	s.await("the event", func() (err error) {
		s.api.edit(func() {
			if !slices.ContainsFunc(s.api.messages, func(text string) bool { return strings.Contains(text, "Its newest backup is too old") }) {
				err = fmt.Errorf("the events are %q", s.api.messages)
			}
		})
		return err
	})
	registry, ages := prometheus.NewRegistry(), []float64{}
	registry.MustRegister(s.running)
	for _, family := range must(registry.Gather()) {
		for _, m := range family.Metric {
			if family.GetName() == "urbd_csi_volume_backup_age_seconds" {
				ages = append(ages, m.Gauge.GetValue())
			}
		}
	}
	if len(ages) != 1 || ages[0] < 7200 || ages[0] > 10800 {
		t.Errorf("the metric has the ages %v", ages)
	}
	s.expectNoSecrets()

	t.Log("Another node goes on when the sender is lost.")
	files.write(alpha, "newest")
	sender := s.senderOf(files)
	sender.stop()
	now := time.Now()
	s.troubleStore("")
	files.awaitBackup(now)
	sender.startAgent()
	s.awaitHealth(health.OK)

	t.Log("The backups of a claim outlast it. Another claim has only a snapshot.")
	files.endPod(alpha)
	files.delete()
	raw.startPod(alpha)
	raw.write(alpha, "blocks")
	raw.endPod(alpha)
	snapshot := raw.snapshot("raw")

	t.Log("A new cluster gets the claims back from the location alone.")
	s.stopController()
	for _, n := range s.nodes {
		n.stop()
	}
	for _, n := range s.nodes {
		n.Shell("rm -rf /etc/urbd.d/* /var/lib/urbd/*; find /run/urbd -name '*v-*' -delete")
		n.startAgent()
	}
	s.api.edit(func() { clear(s.api.secrets); clear(s.api.claims); clear(s.api.archives) })
	s.startController(s.running.Options)
	s.awaitHealth(health.OK)
	claims := s.recoverClaims("all")
	for name, text := range map[string]string{"shop/data-db-0": "newest", "lab/disk": "blocks"} {
		c := claims[name]
		if c == nil || len(claims) != 2 {
			t.Fatalf("the claims are %v", claims)
		}
		c.startPod(beta)
		c.expect(beta, text)
		c.endPod(beta)
	}

	t.Log("An earlier backup is named by its id.")
	earlier := s.recoverClaims(strings.Split(s.backups()[2], "\t")[2])["shop/data-db-0"]
	earlier.startPod(beta)
	earlier.expect(beta, "second")
	earlier.endPod(beta)

	t.Log("Only a command removes the backups of a volume that this cluster has never had.")
	s.deleteSnapshot(snapshot)
	for _, c := range []*claim{earlier, claims["shop/data-db-0"], claims["lab/disk"]} {
		expectRefusal(t, "a volume that exists", s.running.Forget(t.Context(), c.id, true, t.Output()), "still exists")
		c.delete()
	}
	s.awaitNothingLeft()
	expectRefusal(t, "no confirmation", s.running.Forget(t.Context(), files.id, false, t.Output()), "--yes")
	if lines := s.backups(); len(lines) != 3 || !strings.HasSuffix(lines[0], "\t-\n") {
		t.Fatalf("the location has %q", lines)
	}
	for _, id := range []string{files.id, raw.id} {
		check(t, s.running.Forget(t.Context(), id, true, t.Output()))
	}
	s.expectEmptyStore()
}

func TestLongRecoverCostsNothing(t *testing.T) {
	needLong(t)
	s := newSite(t, time.Hour)
	objectsOf := func(what string) (string, error) {
		var out strings.Builder
		err := s.running.Recover(t.Context(), what, &out, t.Output())
		return out.String(), err
	}
	backedUp := func(name string) *claim {
		c := s.newClaim(name, "", 4*mib).every("1h", "")
		must(s.CreateVolume(t.Context(), c.request))
		c.bindTo("shop", "data")
		c.awaitBackup(time.Time{})
		return c
	}
	old := backedUp("old")
	old.delete()

	t.Log("A namespace that exists is not applied again, which would remove its labels.")
	for _, namespaces := range [][]string{{}, {"shop"}} {
		s.api.edit(func() { s.api.namespaces = namespaces })
		if text, err := objectsOf("all"); err != nil || strings.Contains(text, "kind: Namespace") != (len(namespaces) == 0) {
			t.Errorf("with the namespaces %v the objects are (%v):\n%s", namespaces, err, text)
		}
	}

	t.Log("An empty claim that a workload has got in the place of its own does not pass for the backup.")
	empty := backedUp("empty")
	if text, err := objectsOf("all"); text != "" || err == nil || !strings.Contains(err.Error(), old.id+"@") || !strings.Contains(err.Error(), empty.id+"@") {
		t.Errorf("the objects are (%v):\n%s", err, text)
	}

	t.Log("Nor does one from a template. One that was filled from a backup of the claim does.")
	empty.delete()
	oldState, template := strings.Split(s.backups()[1], "\t")[2], s.newClaim("template", "", 4*mib).create()
	for i, source := range []string{template.id, oldState} {
		filled := s.newClaim(fmt.Sprint("filled ", i), "", 4*mib).from(source).create()
		filled.bindTo("shop", "data")
		filled.snapshot(fmt.Sprint("filled ", i))
		if text, err := objectsOf("shop/data"); (err == nil) != (source == oldState) || strings.Contains(text, filled.id+"@") != (err == nil) {
			t.Errorf("after a claim from %s the objects are (%v):\n%s", source, err, text)
		}
	}

	t.Log("The objects of a snapshot go with their VolumeSnapshot, and leave the snapshot alone.")
	c := s.newClaim("plain", "", 4*mib).create()
	id := c.snapshot("only")
	text, err := objectsOf(id)
	if err != nil || !strings.Contains(text, "deletionPolicy: Delete") || strings.Contains(text, id) {
		t.Errorf("the objects are (%v):\n%s", err, text)
	}
	state, _, _ := strings.Cut(text[strings.Index(text, c.id+"@"):], "\n")
	s.deleteSnapshot(state)
	must(objectsOf(state))

	t.Log("No backup is offered that would go with the claim whose place it is to take.")
	s.deleteSnapshot(id)
	s.awaitSnapshots(c.id, 0)
	if text, err := objectsOf("default"); text != "" || err == nil || !strings.Contains(err.Error(), "goes with") {
		t.Errorf("the objects are (%v):\n%s", err, text)
	}
}

func TestLongUnfinishedBackups(t *testing.T) {
	needLong(t)
	s := newSite(t, time.Hour)
	unbound := func(name string) *claim {
		c := s.newClaim(name, "", 4*mib).every("1h", "")
		must(s.CreateVolume(t.Context(), c.request))
		return c
	}

	t.Log("A first backup that has not ended leaves nothing, and the health tells while that waits for the store.")
	c := unbound("brief")
	await, _ := s.holdStore(`backup*urbd-state=*`)
	c.bind()
	await()
	s.troubleStore(storeIsAway)
	c.delete()
	s.awaitHealth(health.Warning, "repository of "+c.id, "the store refuses")
	s.troubleStore("")
	s.awaitNothingLeft()
	s.expectEmptyStore()

	t.Log("One that was stored, and has failed only afterwards, is listed.")
	s.troubleStore(`case "$RESTIC_REPOSITORY $*" in *urbd-state=*) : >$dir/stored;; */register\ *) [ ! -e $dir/stored ] || { : >$dir/waiting; exit 1; }; esac`)
	check(t, os.Remove(s.dir+"/waiting"))
	c = unbound("stored")
	c.bind()
	await()
	c.delete()
	s.troubleStore("")
	s.awaitNothingLeft()
	if lines := s.backups(); len(lines) != 1 || !strings.Contains(lines[0], c.id+"@") {
		t.Errorf("the location has %q", lines)
	}

	t.Log("A snapshot does not take the place of a backup, which also sets the retention policy and reads the repository back.")
	c = unbound("busy")
	c.snapshot("early")
	if a := must(s.api.ReadArchive(t.Context(), c.id)); !a.Newest.IsZero() {
		t.Errorf("the archive is %+v", a)
	}
}

func TestLongRepair(t *testing.T) {
	needLong(t)
	s := newSite(t, time.Hour)
	alpha := s.nodes[0]
	c := s.newClaim("data", "", 8*mib).create()
	c.bindTo("shop", "data")
	c.startPod(alpha)
	c.scribble(alpha, mib, "notrunc,fsync")
	id := c.snapshot("first")
	pack := strings.TrimSpace(alpha.Shell("ls -S " + s.dir + "/store/" + c.id + "/data/*/* | head -1"))
	alpha.Shell(fmt.Sprintf("cp %s %s/saved; printf damage | dd of=%[1]s bs=1 seek=100 conv=notrunc status=none", pack, s.dir))
	advice := "'urbd-csi repair " + c.id + "'"

	t.Log("A claim from a damaged backup fails with a final code, and no further snapshot builds on the damage.")
	restored := s.newClaim("restored", "", 8*mib).from(id)
	_, err := s.CreateVolume(t.Context(), restored.request)
	expectCode(t, err, codes.DataLoss)
	expectRefusal(t, "the claim", err, advice)
	s.await("the refusal of the snapshot", func() error { // An agent may miss a question.
		_, err := s.CreateSnapshot(context.WithValue(t.Context(), onlyOnce{}, true), c.snapshotRequest("second"))
		if err == nil {
			t.Fatal("a snapshot builds on the damage")
		} else if !strings.Contains(err.Error(), advice) {
			return err
		}
		return nil
	})
	expectRefusal(t, "a recovery", s.running.Recover(t.Context(), "all", t.Output(), t.Output()), "is damaged")
	expectRefusal(t, "a repair of what is still damaged", s.running.Repair(t.Context(), c.id, t.Output()), "has found errors")

	t.Log("The command clears the mark when the repository is intact again.")
	check(t, os.Rename(s.dir+"/saved", pack))
	var out strings.Builder
	check(t, s.running.Repair(t.Context(), c.id, &out))
	if !strings.Contains(out.String(), "\nwhole\t"+c.id+"@") {
		t.Errorf("it says: %s", out.String())
	}
	c.snapshot("second")
	restored.create().expectSum(alpha, mib, c.sum(alpha, mib))
	s.expectNoSecrets()
}

var (
	claimMiB   = flag.Int("claim-mib", 1024, "the size of the claim of BenchmarkSnapshots, which needs four times that room; the goals are for 10240")
	dataMiB    = flag.Int("data-mib", 512, "how much of that claim has data")
	changedMiB = flag.Int("changed-mib", 100, "how much of it changes before the snapshot")
)

// BenchmarkSnapshots has repositories in a local folder, with keys that cost what a user's do.
func BenchmarkSnapshots(b *testing.B) {
	s := newSite(b, time.Hour)
	alpha := s.nodes[0]
	s.troubleStore(`exec $restic "$@"`)
	c := s.newClaim("data", "", int64(*claimMiB)*mib).create()
	c.startPod(alpha)
	c.scribble(alpha, *dataMiB*mib, "notrunc,fsync")
	c.snapshot("first")
	for round := 0; b.Loop(); round++ {
		c.scribble(alpha, *changedMiB*mib, "notrunc,fsync")
		began, q := time.Now(), c.snapshotRequest(fmt.Sprint(round))
		s.cut(q)
		b.ReportMetric(time.Since(began).Seconds(), "s/cut")
		id := s.awaitReady(q)
		b.ReportMetric(time.Since(began).Seconds(), "s/ready")

		began = time.Now()
		restored := s.newClaim(fmt.Sprint(round), "", int64(*claimMiB)*mib).from(id).create()
		ours := time.Since(began)
		restored.delete()
		h, _ := volume.ParseHandle(id)
		restic := fmt.Sprintf("export RESTIC_REPOSITORY=%s/store/%s RESTIC_PASSWORD=%s RESTIC_CACHE_DIR=%[1]s/cache; ", s.dir, c.id, password)
		key := alpha.Shell(restic + `restic snapshots --json | sed 's/.*urbd-state=[^:]*:\([A-Z0-9]*\):` + h.Name + `.*/\1/'`)
		began = time.Now()
		alpha.Shell(restic + "restic restore latest --tag urbd-data=" + strings.TrimSpace(key) + " --target /var/lib/urbd/restored; sync -f /var/lib/urbd/restored")
		b.ReportMetric(time.Since(began).Seconds()/ours.Seconds(), "of-restic's-rate")
		b.ReportMetric(ours.Seconds(), "s/restore")
		alpha.Run("rm", "-r", "/var/lib/urbd/restored")

		began = time.Now()
		clone := s.newClaim(fmt.Sprint("clone ", round), "", int64(*claimMiB)*mib).from(c.id).create()
		b.ReportMetric(time.Since(began).Seconds(), "s/clone")
		clone.delete()
	}
	c.endPod(alpha)
	var kib float64
	_, now, _ := strings.Cut(string(must(os.ReadFile(fmt.Sprintf("/proc/%d/status", s.senderOf(c).agent.Pid())))), "VmRSS:")
	must(fmt.Sscan(now, &kib))
	b.ReportMetric(kib/1024, "MiB/idle-agent")
}
