package repeater

import (
	"fmt"
	"slices"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/backup"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/view"
)

// This file decides whether a backup at the destination is of this cluster's data. Names do not prove that, so it
// compares data generations, DRBD's UUIDs, with those that the backup has recorded.

// identity is what this node knows of the data generations of its resource. They distinguish its backups from those of
// another cluster with the same names, and from those made before an "init --from".
type identity struct {
	resource string
	nodes    []string // All nodes that the resource has been seen with. In a unit, this one is first.
	volumes  map[int]generations
	origin   string // As from originOf.
}

// originOf returns the name of the backup from which "init --from" has created a resource, or "". r may be nil.
func originOf(r *control.Resource) string {
	if r == nil || r.Restore().IsUnfinished() || !r.Restore().IsDestinationReadOnly {
		return ""
	}
	return r.Restore().Backup
}

type generations struct {
	view.Generations
	since time.Time // When this node first saw the current generation.
	// isTrusted means that the generations come from an UpToDate disk. Any other device knows only the current one at
	// best.
	isTrusted bool
}

// mostAncestors bounds the generations that are remembered. A disk reports only a few, and may go through more between two backups.
const mostAncestors = 128

// update takes the generations from the daemon's status. r is nil for a resource that is not up.
func (k *identity) update(r *control.Resource, now time.Time) {
	if r == nil {
		return
	}
	for _, c := range r.Connections {
		if !slices.Contains(k.nodes, c.Net.Name) {
			k.nodes = append(k.nodes, c.Net.Name)
		}
	}
	volumes := map[int]generations{}
	for i := range r.Devices {
		d := &r.Devices[i]
		g, before := generations{backup.GenerationsOf(r, d), now, d.Info.DiskState == genl.UpToDate}, k.volumes[int(d.Volume)]
		if !g.isTrusted || g.To(before.Generations) == view.Follows {
			for _, uuid := range append([]uint64{before.Current}, before.Ancestors...) {
				if uuid != 0 && uuid != g.Current && !slices.Contains(g.Ancestors, uuid) && len(g.Ancestors) < mostAncestors {
					g.Ancestors = append(g.Ancestors, uuid)
				}
			}
		}
		if g.Current == before.Current {
			g.since = before.since
		}
		volumes[int(d.Volume)] = g
	}
	k.volumes, k.origin = volumes, originOf(r)
}

// present returns the volumes with their generations, in any order.
func (k *identity) present() (all []model.Volume) {
	for number, g := range k.volumes {
		all = append(all, model.Volume{Number: number, Generations: g.Generations})
	}
	return all
}

// claims returns nil if a backup is of this resource's data, is their origin, or has been given up by this cluster.
func (k *identity) claims(s *model.Backup) error {
	if !backup.IsNameOf(k.resource, s.Resource) {
		return fmt.Errorf("%w: it has the backup of %q. Choose another folder", backup.ErrForeign, s.Resource)
	}
	if s.Name() == k.origin || s.IsGivenUp() && s.IsAheadOf(k.present()) {
		return nil
	}
	isRelated, isRefuted := false, false
	for _, v := range s.Volumes {
		if g, ok := k.volumes[v.Number]; ok {
			relation := g.To(v.Generations)
			fits := relation == view.Follows || relation == view.Precedes
			isRelated, isRefuted = isRelated || fits, isRefuted || !fits && g.isTrusted
		}
	}
	isOfMember := slices.ContainsFunc(k.nodes, func(node string) bool { return isSameHost(node, s.Node) })
	if isRefuted || !isRelated && !isOfMember {
		return fmt.Errorf("%w: %s has sent its backup %s, which is not of this cluster's data. Choose another folder", backup.ErrForeign, s.Node, s.Name())
	}
	return nil
}

// leftBehind reports whether this node has a later generation than a backup, and since when.
func (k *identity) leftBehind(s *model.Backup) (since time.Time, ok bool) {
	for _, v := range s.Volumes {
		if g := k.volumes[v.Number]; g.isTrusted && slices.Contains(g.Ancestors, v.Generations.Current) && (!ok || g.since.Before(since)) {
			since, ok = g.since, true
		}
	}
	return since, ok
}
