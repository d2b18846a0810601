package undo

import (
	"fmt"
	"slices"

	"github.com/urbd/urbd/internal/backup/farcopy"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/prose"
	"github.com/urbd/urbd/internal/remote"
)

// This file implements "urbdadm snapshot". A snapshot is a backup that is pinned under a name. The command has the
// Primaries flush their file systems, and then has one node, the sender, store the backup.

// Snapshot keeps the present data under a name.
func (j *Job) Snapshot(name string) error {
	defer j.close()
	sender, primaries, err := j.planSnapshot(name)
	if err != nil {
		return remote.Unchanged(err)
	}
	if j.DryRun {
		fmt.Fprintf(j.Out, "%s would store the snapshot %s of %s in %s.\n", sender.Host, name, j.Resource, j.saved.Location)
		return nil
	}
	for _, n := range primaries {
		if err := j.do(n, stepFlush, ""); err != nil {
			return remote.Unchanged(err)
		}
	}
	r, err := j.ask(sender, request{Do: stepStore, Name: name})
	if err != nil {
		return err
	}
	fmt.Fprintf(j.Out, "%s: the snapshot %s is stored as the backup %s in %s.\n%s has read %s, and stored %s.\n",
		j.Resource, name, r.Stored.Name, j.saved.Location, sender.Host, prose.Bytes(uint64(r.Stored.Read)), prose.Bytes(uint64(max(r.Stored.Changed, 0))))
	if r.Stored.Warning != "" {
		j.warn("%s.", r.Stored.Warning)
	}
	j.saved.ID = r.Stored.FolderID
	j.spreadDestination()
	return nil
}

func (j *Job) planSnapshot(name string) (sender *node, primaries []*node, err error) {
	if err := j.begin(); err != nil {
		return nil, nil, err
	}
	if scheduled := j.find(func(n *node) bool { return n.IsRepeated && n.Saved != nil }); scheduled != nil && j.Destination != nil && scheduled.Saved.Location != j.Destination.String() {
		return nil, nil, fmt.Errorf("the snapshots of %s are stored at the destination of its repeated backup, %s. Leave out --to", j.Resource, scheduled.Saved.Location)
	}
	if j.Anew && j.find(func(n *node) bool { return n.IsRepeated }) != nil {
		return nil, nil, fmt.Errorf("the destination belongs to the repeated backup. Add --anew to 'urbdadm backup %s --every' instead", j.Resource)
	}
	if err := j.listing.CheckNewSnapshot(name); err != nil {
		return nil, nil, err
	}
	if primaries, err = j.primaries(); err != nil {
		return nil, nil, err
	}
	sender, err = j.sender()
	return sender, primaries, err
}

// spreadDestination saves the destination on all nodes, unless a schedule names it. A node that is missed now gets it
// with a later snapshot, and meanwhile asks its peers.
func (j *Job) spreadDestination() {
	if j.find(func(n *node) bool { return n.IsRepeated }) != nil {
		return
	}
	if before := j.nodes[0].Saved; before != nil && before.Location != j.saved.Location {
		fmt.Fprintf(j.Out, "From now on the name %s stands for that destination. The earlier snapshots stay in %s.\n", j.Resource, before.Location)
	}
	if before := j.nodes[0].Saved; j.saved.Keys != nil && (before == nil || before.Location != j.saved.Location) {
		fmt.Fprintf(j.Out, "All nodes keep the password and the keys in %s. Keep a copy elsewhere: a lost password is a lost backup.\n", farcopy.DestinationDir)
		if host := j.saved.Keys.Host; host != "" {
			fmt.Fprintf(j.Out, "The repository is on %s. The other nodes reach it through SFTP.\n", host)
		}
	}
	for _, n := range j.nodes {
		if err := j.do(n, stepRemember, ""); err != nil {
			j.warn("A node does not remember the destination: %v.", err)
		}
	}
}

// Spread finds the snapshots' destination on any of j.Hosts, and copies it, with its credentials, to each host in
// staying that has none.
func (j *Job) Spread(staying []string) error {
	defer j.close()
	j.Progress = func(string, int64, int64) {}
	for _, host := range j.Hosts {
		session, err := remote.Open(host, remote.Undo, j.Err)
		if err != nil {
			return err
		}
		n := &node{Session: session}
		j.nodes = append(j.nodes, n)
		r, err := j.ask(n, request{Do: stepStatus})
		n.status = r.Status
		if err != nil {
			return err
		}
	}
	j.saved, j.isRepeated = j.knownDestination(j.nodes[0])
	if j.saved == nil || j.isRepeated {
		return nil
	}
	for _, n := range j.nodes {
		if n.Saved != nil || !slices.Contains(staying, n.Host) {
			continue
		}
		if err := j.do(n, stepRemember, ""); err != nil {
			return fmt.Errorf("the destination of the snapshots cannot be carried along: %w", err)
		}
		fmt.Fprintf(j.Out, "%s now knows the destination of the snapshots, %s.\n", n.Host, j.saved.Location)
	}
	return nil
}

// List returns the backups of the destination that are snapshots.
func (j *Job) List() ([]model.Backup, error) {
	defer j.close()
	err := j.begin()
	return slices.DeleteFunc(j.listing.Backups, func(s model.Backup) bool { return len(s.Snapshots()) == 0 }), err
}

// Delete unpins a snapshot, so that the retention policy may delete its backup.
func (j *Job) Delete(name string) error {
	defer j.close()
	if err := j.begin(); err != nil {
		return remote.Unchanged(err)
	}
	s, err := model.Choose(j.listing.Backups, name)
	if err != nil || !slices.Contains(s.Snapshots(), name) {
		return fmt.Errorf("%s has no snapshot %.128q in %s. 'urbdadm snapshot %[1]s --list' shows the names", j.Resource, name, j.saved.Location)
	}
	if j.find(func(n *node) bool { return n.Restoring == s.Name() }) != nil {
		return fmt.Errorf("a rollback or a restore to the snapshot %s has not ended. Repeat that first, or roll back to another snapshot", name)
	}
	if j.DryRun {
		fmt.Fprintf(j.Out, "The snapshot %s of %s would be deleted.\n", name, j.Resource)
		return nil
	}
	if err := j.do(j.find(func(n *node) bool { return n.HasDisks }), stepDelete, name); err != nil {
		return err
	}
	fmt.Fprintf(j.Out, "The snapshot %s is deleted. The retention policy may now delete its data, %s, at the next backup or with 'urbdadm backup %s --prune'.\n", name, s.Name(), j.Resource)
	return nil
}
