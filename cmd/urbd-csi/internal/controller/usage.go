package controller

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/decide"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/internal/health"
)

// A usage says which claims and pods use which volumes. It is made from Kubernetes' cached objects, for one round or
// one call.
type usage struct {
	cluster Cluster
	claims  map[string]Claim          // By the volumes' ids.
	volumes map[string]*volume.Volume // By NAMESPACE/NAME of their claims.

	archives func() map[string]*volume.Archive // By the volumes' ids.
}

func (c *Controller) usage(all []*volume.Volume) *usage {
	u := &usage{cluster: c.cluster, claims: c.cluster.Claims(), volumes: map[string]*volume.Volume{}}
	u.archives = sync.OnceValue(func() map[string]*volume.Archive { return c.archivesOf(all) })
	for _, v := range all {
		// A retained volume may remember a claim that has another volume by now.
		if _, isBound := u.claims[v.ID]; v.Phase != volume.Deleting && (isBound || u.volumes[v.Claim] == nil) {
			u.volumes[u.claimOf(v)] = v
		}
	}
	return u
}

// claimOf returns NAMESPACE/NAME of a volume's claim. Until the volume has a PersistentVolume, that is the name in its
// record.
func (u *usage) claimOf(v *volume.Volume) string {
	if claim, isBound := u.claims[v.ID]; isBound {
		return claim.String()
	}
	return v.Claim
}

// podsOf returns the pods of a volume, always in the same order.
func (u *usage) podsOf(v *volume.Volume) []Pod {
	claim := u.claimOf(v)
	if other := u.volumes[claim]; other != nil && other.ID != v.ID && u.claims[other.ID].Name != "" {
		return nil
	}
	return slices.SortedFunc(slices.Values(u.cluster.Pods(claim)), func(a, b Pod) int { return strings.Compare(a.UID, b.UID) })
}

// pods is podsOf for package decide.
func (u *usage) pods(v *volume.Volume) (pods []decide.Pod) {
	for _, p := range u.podsOf(v) {
		pod := decide.Pod{Node: p.Node, MayMove: p.MayMove, IsStuck: p.IsStuck, CanRun: p.CanRun}
		for _, claim := range p.Claims {
			if other := u.volumes[claim]; other != nil {
				pod.Volumes = append(pod.Volumes, other)
			}
		}
		pods = append(pods, pod)
	}
	return pods
}

// archive returns the list of a volume's snapshots and backups, which may be empty but is never nil.
func (u *usage) archive(id string) *volume.Archive {
	return cmp.Or(u.archives()[id], &volume.Archive{Volume: id})
}

// chores returns what is due for an archive. v is nil for a volume that has no Secret.
func (u *usage) chores(a *volume.Archive, v *volume.Volume) decide.Chores {
	var origin *volume.Snapshot
	if v != nil {
		if h, isBackup := volume.ParseHandle(v.Source); isBackup {
			origin = u.archive(h.Volume).Snapshot(h.Name)
		}
	}
	return decide.ChoresOf(a, v, origin, u.claims[a.Volume].Name != "", time.Now())
}

func (u *usage) lateBackup(v *volume.Volume) string {
	return decide.LateBackup(u.archive(v.ID), v, u.claims[v.ID].Name != "", time.Now())
}

// condition is decide.Condition, and adds snapshots that are lost and a backup that is too old.
func (u *usage) condition(v *volume.Volume, w decide.World) (health.Level, string) {
	level, text := decide.Condition(v, w, u.pods(v))
	if lost := decide.LostSnapshots(u.archive(v.ID)); lost != "" {
		level, text = max(level, health.Warning), text+" "+lost
	}
	late := u.lateBackup(v)
	if late == "" {
		return level, text
	}
	if trouble := u.archive(v.ID).Trouble; trouble != "" {
		return max(level, health.Warning), text + " " + late + " The last try has failed: " + trouble + "."
	}
	return max(level, health.Warning), text + " " + late + " The next one is under way, or waits for those of other volumes."
}

// wishes adds what the pods of a volume need.
func (u *usage) wishes(v *volume.Volume, wishes decide.Wishes) decide.Wishes {
	wishes.Pods = u.pods(v)
	for _, p := range wishes.Pods {
		for _, other := range p.Volumes {
			if other.ID != v.ID {
				wishes.Siblings = append(wishes.Siblings, other)
			}
		}
	}
	return wishes
}
