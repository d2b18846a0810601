package controller

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"

	"k8s.io/apimachinery/pkg/api/resource"
	"sigs.k8s.io/yaml"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/task"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/internal/proc/program"
	"github.com/urbd/urbd/internal/prose"
)

// This file has the commands backups, recover, repair and forget of urbd-csi. They work on the backup location, the
// object store with one restic repository for each volume. They need nothing else of the cluster that made the backups,
// so they work in a new cluster too. A handle (volume.Handle) names one backup as VOLUME@NAME.

// A foundBackup is a backup or a snapshot in the backup location.
type foundBackup struct {
	volume.Handle
	backup *task.Backup
}

func (f foundBackup) claim() string {
	return f.backup.Description.Namespace + "/" + f.backup.Description.Claim
}

// newestBackups returns the newest backup of each volume in the backup location, sorted by claim and then the newest
// first. The error is about the volumes in unopened, because one damaged repository must not hide the others.
func (c *Controller) newestBackups(ctx context.Context) (_ []foundBackup, unopened []string, _ error) {
	o, err := c.runOnAnyNode(ctx, task.Task{Kind: task.Entries})
	if err != nil {
		return nil, nil, err
	}
	all, errs := make([]foundBackup, len(o.Volumes)), make([]error, len(o.Volumes))
	var lookups sync.WaitGroup
	for i, id := range o.Volumes {
		lookups.Go(func() {
			if s, err := c.findBackup(ctx, volume.Handle{Volume: id}); err != nil {
				errs[i] = fmt.Errorf("the newest backup of %s cannot be opened: %w", id, err)
			} else if s != nil {
				all[i] = foundBackup{volume.Handle{Volume: id, Name: s.Name}, s}
			}
		})
	}
	lookups.Wait()
	for i, id := range o.Volumes {
		if errs[i] != nil {
			unopened = append(unopened, id)
		}
	}
	all = slices.DeleteFunc(all, func(f foundBackup) bool { return f.backup == nil })
	slices.SortFunc(all, func(a, b foundBackup) int {
		return cmp.Or(cmp.Compare(a.claim(), b.claim()), b.backup.Time.Compare(a.backup.Time))
	})
	return all, unopened, errors.Join(errs...)
}

// PrintBackups lists all backups and snapshots in the backup location.
func (c *Controller) PrintBackups(ctx context.Context, out io.Writer) error {
	c.survey("")
	all, unopened, err := c.newestBackups(ctx)
	for _, id := range unopened { // Their earlier backups may be intact.
		all = append(all, foundBackup{volume.Handle{Volume: id}, &task.Backup{Description: task.Description{Namespace: "?", Claim: "?"}}})
	}
	for _, f := range all {
		o, failure := c.runOnAnyNode(ctx, task.Task{Kind: task.List, Volume: f.Volume})
		err = errors.Join(err, failure)
		for _, s := range slices.Backward(o.Backups) {
			fmt.Fprintf(out, "%s\t%s\t%s\t%s\n", program.OneLine(f.claim()), prose.Size(uint64(s.Bytes)), volume.Handle{Volume: f.Volume, Name: s.Name}, cmp.Or(strings.Join(s.Snapshots, ","), "-"))
		}
	}
	return err
}

// Recover prints the objects that restore claims. what is "all", a namespace, NAMESPACE/CLAIM, or the handle of one
// backup. Without a handle, each claim gets its newest backup. Remarks go to notes.
func (c *Controller) Recover(ctx context.Context, what string, out, notes io.Writer) error {
	c.survey("")
	var all []foundBackup
	var err error
	h, isHandle := volume.ParseHandle(what)
	if isHandle {
		var s *task.Backup
		s, err = c.findBackup(ctx, h)
		if s != nil {
			all = []foundBackup{{volume.Handle{Volume: h.Volume, Name: s.Name}, s}}
		}
	} else {
		all, _, err = c.newestBackups(ctx)
		all = slices.DeleteFunc(all, func(f foundBackup) bool {
			return what != "all" && what != f.claim() && what != f.backup.Description.Namespace
		})
	}
	if len(all) == 0 {
		return cmp.Or(err, fmt.Errorf("%s has no backup of %q. 'urbd-csi backups' lists what it has", c.Location, what))
	}
	namespace := ""
	for i, f := range all {
		d := f.backup.Description
		switch {
		case d.Claim == "":
			fmt.Fprintf(notes, "%s is left out, because it had no claim.\n", f.Handle)
			continue
		case i > 0 && all[i-1].claim() == f.claim():
			fmt.Fprintf(notes, "%s has also had an older volume. To take that one, run 'urbd-csi recover %s'.\n", program.OneLine(f.claim()), f.Handle)
			continue
		}
		refusal := c.checkLasts(ctx, f)
		if refusal == nil && !isHandle {
			refusal = checkChoice(f, all[i+1:])
		}
		if refusal != nil {
			err = errors.Join(err, fmt.Errorf("%s is left out: %w", program.OneLine(f.claim()), refusal))
			continue
		}
		if d.Namespace != namespace {
			namespace = d.Namespace
			err = errors.Join(err, c.printNamespace(ctx, out, namespace))
		}
		fmt.Fprintf(notes, "%s gets its backup of %s.\n", program.OneLine(f.claim()), prose.DateWithZone(f.backup.Time.Unix()))
		err = errors.Join(err, printObjects(out, objectsOf(f)...))
	}
	return err
}

// checkLasts refuses a backup whose snapshot has been deleted, and which is kept only to make the next snapshot
// incremental. Such a backup is deleted with its claim, so a user who deletes the claim in order to restore it would
// lose both.
func (c *Controller) checkLasts(ctx context.Context, f foundBackup) error {
	a, err := c.cluster.ReadArchive(ctx, f.Volume)
	if err != nil {
		return err
	}
	isWanted := func(name string) bool { s := a.Snapshot(name); return s == nil || !s.IsDeleted }
	if a.IsDisposable && !slices.ContainsFunc(f.backup.Snapshots, isWanted) {
		return fmt.Errorf("the snapshot of %s has been deleted, so that backup goes with its claim. Take a snapshot that still exists", f.Handle)
	}
	return nil
}

// checkChoice refuses a claim's newest backup if it is damaged, or may be the wrong one. A workload recreates a missing
// claim, empty or from a template, and the backups of that new volume would then hide those with the real data. older
// are the backups that follow f in the sorted list.
func checkChoice(f foundBackup, older []foundBackup) error {
	isOrigin := func(o foundBackup) bool { return o.claim() == f.claim() && o.Volume == f.backup.Description.Origin }
	switch {
	case len(older) > 0 && older[0].claim() == f.claim() && !slices.ContainsFunc(older, isOrigin):
		return fmt.Errorf("it has %s, and the later %s, which has not begun with those data. Run 'urbd-csi recover' with one of these", older[0].Handle, f.Handle)
	case f.backup.IsDamaged:
		return fmt.Errorf("its newest backup %s is damaged. Run 'urbd-csi recover' with an earlier one, which 'urbd-csi backups' lists", f.Handle)
	}
	return nil
}

// printNamespace prints nothing for a namespace that exists, because "kubectl apply" would remove the labels that an
// earlier apply has set.
func (c *Controller) printNamespace(ctx context.Context, out io.Writer, name string) error {
	if exists, err := c.cluster.HasNamespace(ctx, name); err != nil || exists {
		return err
	}
	return printObjects(out, object{"apiVersion": "v1", "kind": "Namespace", "metadata": object{"name": name}})
}

type object = map[string]any

func printObjects(out io.Writer, all ...object) error {
	for _, o := range all {
		text, err := yaml.Marshal(o)
		if err == nil {
			_, err = fmt.Fprintf(out, "---\n%s", text)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// objectsOf returns a VolumeSnapshot that stands for a backup, its content, and the claim. Deleting that VolumeSnapshot
// also deletes its content, which could never be bound again. The handle has the backup's own name, so that deletion
// ends no other snapshot.
func objectsOf(f foundBackup) []object {
	const group = "snapshot.storage.k8s.io"
	d, sum := f.backup.Description, sha256.Sum256([]byte(f.Handle.String()))
	name, mode := fmt.Sprintf("urbd-%x", sum[:10]), "Filesystem"
	if d.FS == "" {
		mode = "Block"
	}
	snapshot := object{"name": name, "namespace": d.Namespace}
	claim := object{"accessModes": []string{cmp.Or(d.AccessMode, "ReadWriteOnce")}, "volumeMode": mode,
		"resources":  object{"requests": object{"storage": resource.NewQuantity(d.Size, resource.BinarySI).String()}},
		"dataSource": object{"apiGroup": group, "kind": "VolumeSnapshot", "name": name}}
	if d.Class != "" {
		claim["storageClassName"] = d.Class
	}
	return []object{
		{"apiVersion": group + "/v1", "kind": "VolumeSnapshotContent", "metadata": object{"name": name}, "spec": object{"driver": volume.Driver, "deletionPolicy": "Delete",
			"source": object{"snapshotHandle": f.Handle.String()}, "sourceVolumeMode": mode, "volumeSnapshotRef": snapshot}},
		{"apiVersion": group + "/v1", "kind": "VolumeSnapshot", "metadata": snapshot, "spec": object{"source": object{"volumeSnapshotContentName": name}}},
		{"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": object{"name": d.Claim, "namespace": d.Namespace}, "spec": claim},
	}
}

func checkID(id string) error {
	if !volume.IsID(id) {
		return fmt.Errorf("%q is no volume of urbd. 'urbd-csi backups' has each volume before the @", id)
	}
	return nil
}

// Repair has restic read the whole repository of a volume. If restic finds no error, the repository accepts backups
// again. Repair removes nothing.
func (c *Controller) Repair(ctx context.Context, id string, out io.Writer) error {
	if err := checkID(id); err != nil {
		return err
	}
	a, err := c.cluster.ReadArchive(ctx, id)
	if err != nil {
		return err
	}
	c.survey("")
	o, err := c.runOnAnyNode(ctx, task.Task{Kind: task.Repair, Volume: id}, a.Sender)
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "restic has read all of the repository of %s, and found no error. It takes snapshots and backups again.\n", id)
	for _, s := range slices.Backward(o.Backups) {
		verdict := "whole"
		if s.IsDamaged {
			verdict = "lost"
		}
		fmt.Fprintf(out, "%s\t%s\t%s\n", verdict, volume.Handle{Volume: id, Name: s.Name}, cmp.Or(strings.Join(s.Snapshots, ","), "-"))
	}
	return nil
}

// Forget deletes all backups and snapshots of a volume that this cluster does not have.
func (c *Controller) Forget(ctx context.Context, id string, isConfirmed bool, out io.Writer) error {
	if err := checkID(id); err != nil {
		return err
	}
	a, v, err := c.loadArchive(ctx, id)
	switch {
	case err != nil:
		return err
	case v != nil || len(c.survey(id).Holders(id)) > 0:
		return fmt.Errorf("%s still exists, and its backups stay. Delete its claim first", id)
	case slices.ContainsFunc(c.cluster.Volumes(), func(v *volume.Volume) bool { return v.Phase == volume.Creating && strings.HasPrefix(v.Source, id+"@") }):
		return fmt.Errorf("a claim is being filled from a backup of %s. Wait for that", id)
	}
	o, err := c.runOnAnyNode(ctx, task.Task{Kind: task.List, Volume: id})
	if err != nil {
		return err
	}
	var names []string
	for _, s := range o.Backups {
		names = append(names, s.Snapshots...)
	}
	if len(o.Backups) == 0 {
		fmt.Fprintf(out, "%s has no backups.\n", id)
	} else {
		fmt.Fprintf(out, "All backups and snapshots of %s are deleted for good, also for other clusters and for VolumeSnapshots that name them. It has %d, and the newest is of %s.\n",
			id, len(o.Backups), prose.DateWithZone(o.Backups[len(o.Backups)-1].Time.Unix()))
	}
	if !isConfirmed {
		return errUnconfirmed
	}
	if isEmpty, err := c.empty(ctx, id, names); err != nil || !isEmpty {
		return cmp.Or(err, fmt.Errorf("%s has just got another snapshot, so another cluster has it. Nothing was changed", id))
	}
	if a.Version == "" {
		return nil
	}
	return c.cluster.ForgetArchive(ctx, a)
}
