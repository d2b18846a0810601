package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/controller"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/decide"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
)

// memoryCluster stands for the API server.
type memoryCluster struct {
	mu       sync.Mutex
	nodes    []decide.Node
	secrets  map[int]volume.Volume
	versions int
	claims   map[string]controller.Claim
	pods     []controller.Pod
	reasons  []string // Those of the events.

	archives map[string]volume.Archive
	keys     map[string][]byte // Those of the location's Secret.
	messages []string          // Those of the events.

	namespaces []string

	refusesReady bool // No volume can become ready.

	guarding sync.Mutex // It is held while the controller plans, which looks at the rest.
	guards   map[string]decide.Guard
}

// edit looks at the cluster or changes it, as an administrator would.
func (c *memoryCluster) edit(do func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	do()
}

func (c *memoryCluster) Nodes() (all []decide.Node) {
	c.edit(func() { all = slices.Clone(c.nodes) })
	return all
}

func (c *memoryCluster) Volumes() (all []*volume.Volume) {
	c.edit(func() {
		for _, v := range c.secrets {
			all = append(all, &v)
		}
	})
	return all
}

func (c *memoryCluster) Claims() (all map[string]controller.Claim) {
	c.edit(func() { all = maps.Clone(c.claims) })
	return all
}

func (c *memoryCluster) Pods(claim string) (all []controller.Pod) {
	c.edit(func() { all = slices.Clone(c.pods) })
	return slices.DeleteFunc(all, func(p controller.Pod) bool { return !slices.Contains(p.Claims, claim) })
}

func (c *memoryCluster) ReadVolumes(_ context.Context, id string) ([]*volume.Volume, error) {
	return slices.DeleteFunc(c.Volumes(), func(v *volume.Volume) bool { return id != "" && v.ID != id }), nil
}

var errConflict = errors.New("the Secret has another version")

func (c *memoryCluster) Store(_ context.Context, v *volume.Volume) (err error) {
	c.edit(func() {
		if c.secrets[v.Number].Version != v.Version || c.refusesReady && v.Phase == volume.Ready {
			err = errConflict
			return
		}
		c.versions++
		v.Version = fmt.Sprint(c.versions)
		c.secrets[v.Number] = *v
	})
	return err
}

func (c *memoryCluster) Forget(_ context.Context, v *volume.Volume) (err error) {
	c.edit(func() {
		if c.secrets[v.Number].Version != v.Version {
			err = errConflict
			return
		}
		delete(c.secrets, v.Number)
	})
	return err
}

func (c *memoryCluster) Label(_ context.Context, node, id string, isSet bool) error {
	c.edit(func() {
		i := slices.IndexFunc(c.nodes, func(n decide.Node) bool { return n.Name == node })
		if i < 0 {
			return
		}
		n := &c.nodes[i]
		n.Labels = slices.DeleteFunc(slices.Clone(n.Labels), func(other string) bool { return other == id })
		if isSet {
			n.Labels = append(n.Labels, id)
		}
	})
	return nil
}

func (c *memoryCluster) DeletePod(_ context.Context, p controller.Pod) error {
	c.edit(func() {
		c.pods = slices.DeleteFunc(c.pods, func(other controller.Pod) bool { return other.UID == p.UID })
	})
	return nil
}

func (c *memoryCluster) EvictPod(ctx context.Context, p controller.Pod) error {
	return c.DeletePod(ctx, p)
}

func (c *memoryCluster) Guard(_ context.Context, plan func(map[string]decide.Guard) map[string]decide.Guard) error {
	c.guarding.Lock()
	defer c.guarding.Unlock()
	c.guards = plan(c.guards)
	for node, g := range c.guards {
		g.IsReady = true
		c.guards[node] = g
	}
	return nil
}

// expectHolds compares the holds of all guards, in any order of their nodes.
func (c *memoryCluster) expectHolds(want ...decide.GuardClass) error {
	c.guarding.Lock()
	defer c.guarding.Unlock()
	var holds []decide.GuardClass
	for _, g := range c.guards {
		holds = append(holds, g.Class)
	}
	slices.Sort(holds)
	if !slices.Equal(holds, want) {
		return fmt.Errorf("the guards are %+v", c.guards)
	}
	return nil
}

// evictGuard fails while the guard's budget would.
func (c *memoryCluster) evictGuard(node string) error {
	c.guarding.Lock()
	defer c.guarding.Unlock()
	if g, exists := c.guards[node]; exists && g.Class != decide.Spare {
		return fmt.Errorf("the guard of %s is %+v", node, g)
	}
	delete(c.guards, node)
	return nil
}

func (c *memoryCluster) Tell(_ context.Context, _ controller.Claim, e controller.Event) error {
	c.edit(func() { c.reasons, c.messages = append(c.reasons, e.Reason), append(c.messages, e.Message) })
	return nil
}
