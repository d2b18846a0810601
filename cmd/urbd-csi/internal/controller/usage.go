package controller

import (
	"slices"
	"strings"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/decide"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
)

// A usage says which pods use which volumes.
type usage struct {
	cluster Cluster
	claims  map[string]Claim          // By the volumes' ids.
	volumes map[string]*volume.Volume // By NAMESPACE/NAME of their claims.
}

func (c *Controller) usage(all []*volume.Volume) *usage {
	u := &usage{cluster: c.cluster, claims: c.cluster.Claims(), volumes: map[string]*volume.Volume{}}
	for _, v := range all {
		// A retained volume may remember a claim that has another volume by now.
		if _, isBound := u.claims[v.ID]; v.Phase != volume.Deleting && (isBound || u.volumes[v.Claim] == nil) {
			u.volumes[u.claimOf(v)] = v
		}
	}
	return u
}

// claimOf goes by the record until the volume has a PersistentVolume.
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
