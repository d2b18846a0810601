package controller

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/decide"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/link"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/internal/pause"
	"github.com/urbd/urbd/internal/proc/program"
	"github.com/urbd/urbd/internal/prose"
)

// This file has the commands rescue, remove and leftovers of urbd-csi. A rescue forces a volume that has lost its
// quorum for good to go on from its last disk. The commands run in a process of their own, and leave all long work to
// the leading controller, so they may be interrupted and repeated at any point.

var errUnconfirmed = errors.New("nothing was changed. Repeat the command with --yes")

// idOf returns the id of a volume that is named by its id, or by NAMESPACE/NAME of its claim.
func (c *Controller) idOf(name string) (string, error) {
	for id, claim := range c.cluster.Claims() {
		if claim.Name != "" && claim.String() == name {
			return id, nil
		}
	}
	if !volume.IsID(name) {
		return "", fmt.Errorf("%q is no NAMESPACE/CLAIM and no volume of urbd. 'urbd-csi health' lists them", name)
	}
	return name, nil
}

// Rescue has a volume go on from its last disk, and returns when it is whole again. node may be "".
func (c *Controller) Rescue(ctx context.Context, name, node string, isConfirmed bool, out io.Writer) error {
	id, err := c.idOf(name)
	if err != nil {
		return err
	}
	v, w, err := c.load(ctx, id, isConfirmed)
	if err != nil {
		return err
	} else if v == nil {
		return fmt.Errorf("%s has no Secret. 'urbd-csi health' says more", id)
	}
	if v.HasWitness() { // This process has not got the flags of the controller.
		c.Witness = v.Witness.Address
		c.locateWitness(ctx)
	}
	all := c.cluster.Volumes()
	node, next, err := decide.Rescue(v, w, all, c.usage(all).wishes(v, c.wishes()), node)
	if err != nil {
		return fmt.Errorf("%s is not rescued: %w", name, err)
	}
	if w.HasSource(v) {
		fmt.Fprintf(out, "%s has quorum and a good copy, so no data are given up.\n", name)
	} else {
		fmt.Fprintf(out, "%s goes on from the disk of %s. Writes that only the other nodes had are lost for good.\n", name, node)
	}
	if !isConfirmed {
		return errUnconfirmed
	}
	if next != nil {
		if err := c.cluster.Store(ctx, next); err != nil {
			return err
		}
		v = next
	}
	if !w.HasSource(v) {
		if err := c.do(ctx, w, node, link.Force, v); err != nil {
			return err
		}
	}
	if slices.ContainsFunc(v.Members, func(m volume.Member) bool { return w[m.Node] == nil }) {
		fmt.Fprintf(out, "Its pod can run on %s, with one copy. The controller rebuilds the others when another node has room.\n", node)
		return nil
	}
	fmt.Fprintf(out, "Its pod can run on %s now. The controller rebuilds the other copies, and the claim's events tell of failures.\n", node)
	return c.awaitRebuild(ctx, id, node, out)
}

// awaitRebuild waits until all copies are current. It then demotes the forced node, unless a pod has the volume there.
func (c *Controller) awaitRebuild(ctx context.Context, id, node string, out io.Writer) error {
	for pause.For(ctx, askPeriod) == nil {
		found, err := c.cluster.ReadVolumes(ctx, id)
		if err != nil || len(found) != 1 {
			continue // The API server may be away.
		}
		for _, n := range c.world() { // This process has no background rounds, so it asks the agents itself.
			if found[0].Member(n.Name) != nil {
				c.ask(n, "")
			}
		}
		v, w := found[0], c.world()
		if !w.IsWhole(v) {
			continue
		}
		fmt.Fprintln(out, "All its copies are current.")
		if slices.ContainsFunc(c.usage(nil).podsOf(v), func(p Pod) bool { return p.Node == node }) {
			return nil
		}
		return c.do(ctx, w, node, link.Unforce, v)
	}
	return errors.New("the rebuild goes on. Repeat the command to wait for its end")
}

// Remove deletes the data of a volume that has no PersistentVolume.
func (c *Controller) Remove(ctx context.Context, id string, isConfirmed bool, out io.Writer) error {
	if _, isBound := c.cluster.Claims()[id]; isBound || !volume.IsID(id) {
		return fmt.Errorf("%q is no volume that is left over. 'urbd-csi leftovers' lists those. Delete its PersistentVolume first, if it has one", id)
	}
	found, err := c.cluster.ReadVolumes(ctx, id)
	if err != nil {
		return err
	}
	w := c.survey(id)
	holders := w.Holders(id)
	if len(found) == 0 && len(holders) == 0 {
		return fmt.Errorf("no Secret and no node that answers has %s. 'urbd-csi leftovers' lists the volumes", id)
	}
	if why := w.WhyKept(id, len(found) > 0); why != "" {
		return fmt.Errorf("%s is not removed. %s", id, why)
	}
	fmt.Fprintf(out, "All data of %s are deleted for good.\n", id)
	if !isConfirmed {
		return errUnconfirmed
	}
	for _, v := range found { // The leader cleans the nodes, also those that are away now.
		if v.Check() != nil {
			return errors.New(w.Dispute(v))
		}
		v = v.Next()
		v.Phase = volume.Deleting
		err = errors.Join(err, c.cluster.Store(ctx, v))
	}
	if len(found) > 0 {
		return err
	}
	for _, node := range holders {
		v := &volume.Volume{ID: id, Size: volume.Grain}
		if r := w.Copy(node, id).Record; r != nil {
			v = r.Next()
		}
		v.Phase = volume.Deleting
		err = errors.Join(err, c.do(ctx, w, node, link.Remove, v))
	}
	return err
}

// PrintLeftovers lists the volumes that have no PersistentVolume.
func (c *Controller) PrintLeftovers(out io.Writer) {
	w, all, claims := c.survey(""), c.cluster.Volumes(), c.cluster.Claims()
	for _, id := range w.Unowned(all) {
		all = append(all, cmp.Or(w.Recorded(id), &volume.Volume{ID: id}))
	}
	slices.SortFunc(all, func(a, b *volume.Volume) int { return cmp.Compare(a.ID, b.ID) })
	for _, v := range all {
		if _, isBound := claims[v.ID]; !isBound && v.ID != "" && v.Phase != volume.Creating && v.Phase != volume.Deleting {
			fmt.Fprintf(out, "%s\t%s\t%s\t%s\n", v.ID, prose.Size(uint64(v.Size)), program.OneLine(cmp.Or(v.Claim, "-")), strings.Join(w.Holders(v.ID), ","))
		}
	}
}
