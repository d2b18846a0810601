package controller

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/decide"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/link"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/internal/pause"
)

// This file has the steps that CSI's calls and the background rounds share. A volume's record, its definition, is
// stored in a Secret and on each of its nodes. load reconciles the two, and take carries out what package decide has
// chosen.

// load returns a volume as the Secret and the nodes have it now, or nil if none of them has it. A Secret that is older than
// the nodes' record is written from that, and with mayAdopt so is a missing one. The caller holds the volume's lock.
func (c *Controller) load(ctx context.Context, id string, mayAdopt bool) (*volume.Volume, decide.World, error) {
	found, err := c.cluster.ReadVolumes(ctx, id)
	if err != nil {
		return nil, nil, err
	}
	w := c.survey(id)
	var v, newer *volume.Volume
	switch r := w.Recorded(id); {
	case len(found) > 1:
		return nil, nil, fmt.Errorf("%s has several Secrets. Delete them all: the right one is made anew from the nodes", id)
	case len(found) == 1:
		v, newer = found[0], w.Overtaken(found[0])
	case !mayAdopt:
	case r != nil:
		adopted := *r
		newer = &adopted
	case len(w.Holders(id)) > 0:
		return nil, nil, fmt.Errorf("%s has files on %s, but no Secret, and no two nodes have the same record of it. Bring back its other nodes, or remove the records that are wrong", id, w.Holders(id)[0])
	}
	if newer == nil {
		return v, w, nil
	}
	if err := c.cluster.Store(ctx, newer); err != nil {
		return nil, nil, fmt.Errorf("the Secret of %s cannot be written from the nodes' record: %w", id, err)
	}
	c.log.Warn().Str("volume", id).Msg("the Secret was missing or old, and has been written from the nodes' record")
	return newer, w, nil
}

// do sends one request to the agent of a node.
func (c *Controller) do(ctx context.Context, w decide.World, node string, verb link.Verb, v *volume.Volume) error {
	if !w.Answers(node) {
		return fmt.Errorf("the agent of %s does not answer. Bring that node back", node)
	}
	return c.agents.Do(ctx, c.target(w[node]), verb, v)
}

// keep has all members store the record and provide their disks, and returns how many have succeeded.
func (c *Controller) keep(ctx context.Context, v *volume.Volume, w decide.World) (done int, err error) {
	errs := make([]error, len(v.Members))
	var all sync.WaitGroup
	for i, m := range v.Members {
		all.Go(func() { errs[i] = c.do(ctx, w, m.Node, link.Keep, v) })
	}
	all.Wait()
	errs = slices.DeleteFunc(errs, func(err error) bool { return err == nil })
	return len(v.Members) - len(errs), errors.Join(errs...)
}

// apply runs "urbdadm apply", so that the resource gets the members and the size that its Secret names.
func (c *Controller) apply(ctx context.Context, v *volume.Volume, w decide.World) error {
	if _, err := c.keep(ctx, v, w); err != nil {
		return err
	}
	if err := c.plan(ctx, v, w, "apply"); err != nil || !v.Changing {
		return err
	}
	next := v.Next()
	next.Changing = false
	return c.cluster.Store(ctx, next)
}

// take carries a step out.
func (c *Controller) take(ctx context.Context, v *volume.Volume, w decide.World, s decide.Step) error {
	switch s.Action {
	case decide.Store, decide.Replace:
		return c.cluster.Store(ctx, s.Volume)
	case decide.Tell:
		return c.do(ctx, w, s.Node, link.Keep, v)
	case decide.Apply:
		return c.apply(ctx, v, w)
	case decide.Remove:
		return c.do(ctx, w, s.Node, link.Remove, v)
	case decide.Trim:
		return c.do(ctx, w, s.Node, link.Trim, v)
	case decide.Demote:
		err := c.do(ctx, w, s.Node, link.Unforce, v)
		_ = pause.For(ctx, askPeriod) // The agent changes nothing while the volume is mounted.
		return err
	case decide.Evict:
		for _, p := range c.usage(nil).podsOf(v) {
			if p.Node == s.Node && p.MayMove {
				if err := c.cluster.EvictPod(ctx, p); err != nil {
					return fmt.Errorf("the pod %s does not leave %s: %w", p.Name, s.Node, err)
				}
			}
		}
		return pause.For(ctx, askPeriod) // The pods take a while to end.
	case decide.Forget:
		for _, n := range w {
			if v.Member(n.Name) != nil || slices.Contains(n.Labels, v.ID) {
				if err := c.cluster.Label(ctx, n.Name, v.ID, false); err != nil {
					return err
				}
			}
		}
		return c.cluster.Forget(ctx, v)
	}
	return nil
}
