package controller

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/decide"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/link"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/request"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
)

// This file has CreateVolume, which takes three steps. place chooses the members (the volume's nodes) and stores the
// volume's record in a Secret. make sets the resource up, and formats or fills it. offer has the members store the
// record as ready, and labels their Nodes for the scheduler. The sidecar repeats the call after any failure, and the
// call continues from the phase in the Secret. Until a pod can have used the volume, it may start over on other nodes.

// CreateVolume makes a volume, formats or fills it, and answers when most of its nodes have recorded that.
func (s Service) CreateVolume(ctx context.Context, q *csi.CreateVolumeRequest) (*csi.CreateVolumeResponse, error) {
	wanted, err := request.NewVolume(q)
	if err != nil {
		return nil, err
	}
	if err := s.checkNeeds(ctx, wanted, q.CapacityRange); err != nil {
		return nil, request.Later(err)
	}
	yield := sync.OnceFunc(func() { <-s.creations })
	select {
	case s.creations <- struct{}{}:
		defer yield()
	case <-ctx.Done():
		return nil, status.Error(codes.Aborted, "other volumes are being created first")
	}
	r := &csi.CreateVolumeResponse{}
	return r, s.change(ctx, wanted.ID, func(ctx context.Context, v *volume.Volume, w decide.World) (err error) {
		if v != nil {
			err = checkSame(v, w, wanted, q.CapacityRange)
		}
		if err == nil && (v == nil || needsOtherMembers(v, w) || s.needsOtherWitness(v, w) || s.lacksOriginal(ctx, v, w)) {
			v, w, err = s.place(ctx, wanted, v, w, wishesOf(q.AccessibilityRequirements))
		}
		if err == nil && v.Phase == volume.Creating {
			v, err = s.make(ctx, v, w, yield)
		}
		if err == nil {
			err = s.offer(ctx, v, w)
			r.Volume = describe(v)
		}
		return err
	})
}

// checkSame refuses a repeated CreateVolume if the existing volume v differs from the wanted one, or cannot be used.
func checkSame(v *volume.Volume, w decide.World, wanted *volume.Volume, size *csi.CapacityRange) error {
	switch dispute := w.Dispute(v); {
	case v.Phase == volume.Deleting:
		return errors.New("an earlier volume of this name is still being deleted")
	case dispute != "":
		return fmt.Errorf("%s: %s", v.ID, dispute)
	case v.Source != wanted.Source || v.FS != wanted.FS || v.Copies != wanted.Copies || v.Group != wanted.Group || v.Size < size.GetRequiredBytes() || size.GetLimitBytes() > 0 && v.Size > size.GetLimitBytes():
		return status.Errorf(codes.AlreadyExists, "%s exists with another source, size, file system, volume group or number of copies", v.ID)
	case v.Phase == volume.Ready && !slices.ContainsFunc(w.Holders(v.ID), v.HasDisk):
		return fmt.Errorf("%s has been made, and no node that answers has its data. Bring its nodes back", v.ID)
	}
	return nil
}

// needsOtherMembers reports whether a volume that no pod has had waits for a node that is gone, or has another address.
func needsOtherMembers(v *volume.Volume, w decide.World) bool {
	isGone := func(m volume.Member) bool { // One missed report must not end hours of zeroing.
		n := w[m.Node]
		return n == nil || n.Report == nil && !n.Refuses && (n.Topology == "" || n.SilentFor > silenceLimit)
	}
	return w.IsUnused(v) && (len(v.Members) == 0 || slices.ContainsFunc(v.Members, w.HasMoved) || slices.ContainsFunc(v.Members, isGone))
}

// needsOtherWitness reports whether an unused volume was begun with another witness than the chart names now.
func (c *Controller) needsOtherWitness(v *volume.Volume, w decide.World) bool {
	wanted, err := c.witness()
	return err == nil && w.IsUnused(v) && !decide.FitsWitness(v, wanted)
}

func wishesOf(r *csi.TopologyRequirement) (wishes decide.Wishes) {
	for _, t := range r.GetRequisite() {
		wishes.Allowed = append(wishes.Allowed, t.GetSegments()[volume.NodeLabel])
	}
	if preferred := r.GetPreferred(); len(preferred) > 0 {
		wishes.First = preferred[0].GetSegments()[volume.NodeLabel]
	}
	return wishes
}

// place stores the Secret of a volume with its number and members. begun is nil, or a volume whose creation starts over.
func (c *Controller) place(ctx context.Context, v, begun *volume.Volume, w decide.World, wishes decide.Wishes) (_ *volume.Volume, _ decide.World, err error) {
	witness, err := c.witness()
	if err != nil {
		return nil, nil, err
	}
	if begun == nil && v.Source != "" && v.Sector == 0 {
		return nil, nil, errors.New("an earlier volume of this name has just been deleted") // So checkNeeds has not checked the source.
	}
	if v.IsClone() {
		if _, wishes.Readers, err = c.originalOf(ctx, v, w); err != nil {
			return nil, nil, err
		}
	}
	if begun != nil {
		if v, err = c.vacate(ctx, begun, w); err != nil {
			return nil, nil, err
		}
		w = c.survey(v.ID)
	}
	c.placing.Lock()
	defer c.placing.Unlock()
	all, err := c.cluster.ReadVolumes(ctx, "")
	if err != nil {
		return nil, nil, err
	}
	v.Witness = nil
	if v.Copies == 2 {
		v.Witness = witness
	}
	if begun == nil {
		v.Number, err = decide.FreeNumber(w, all)
	}
	wishes.WitnessAddresses = c.wishes().WitnessAddresses
	if err == nil {
		v.Members, err = decide.Place(v, w, all, c.usage(all).wishes(v, wishes))
	}
	if err != nil && begun == nil { // Nothing has been made, and the scheduler may try another node.
		return nil, nil, status.Error(codes.ResourceExhausted, err.Error())
	} else if err != nil {
		return nil, nil, err
	}
	v.Former = slices.DeleteFunc(v.Former, func(m volume.Member) bool { return v.Member(m.Node) != nil })
	return v, w, c.cluster.Store(ctx, v)
}

// vacate takes an unused volume off its nodes, and returns its next generation.
func (c *Controller) vacate(ctx context.Context, v *volume.Volume, w decide.World) (*volume.Volume, error) {
	if len(v.Members) > 0 {
		v = v.Next().Next() // One generation is skipped, because an absent node may have stored the next one as ready.
		v.Members, v.Former = nil, append(v.Former, v.Members...)
		if err := c.cluster.Store(ctx, v); err != nil {
			return nil, err
		}
	}
	holders := w.Holders(v.ID)
	if i := slices.IndexFunc(holders, func(node string) bool { return w.Copy(node, v.ID).IsPrimary }); i > 0 {
		holders[0], holders[i] = holders[i], holders[0] // The Primary goes first, because its peers refuse to leave it.
	}
	for _, node := range holders {
		if err := c.do(ctx, w, node, link.Remove, v); err != nil {
			return nil, err
		}
	}
	return v.Next(), nil
}

// make sets the resource up, formats or fills it, and stores the phase Ready. A member that has already recorded that
// phase refuses the first step, so no used volume is formatted. yield lets other volumes be created while this one
// waits for its data.
func (c *Controller) make(ctx context.Context, v *volume.Volume, w decide.World, yield func()) (_ *volume.Volume, err error) {
	if len(v.Members) == 0 {
		return nil, fmt.Errorf("%s has no members, and a node has a record of it that is ready or damaged", v.ID)
	}
	setUp := func() error {
		if _, err := c.keep(ctx, v, w); err != nil {
			return err
		}
		return c.initialize(ctx, v, w)
	}
	if v.Source != "" {
		err = c.fill(ctx, v, w, setUp, yield)
	} else if err = setUp(); err == nil {
		err = c.do(ctx, w, v.Members[0].Node, link.Format, v)
	}
	if err != nil {
		return nil, err
	}
	ready := v.Next()
	ready.Phase = volume.Ready
	return ready, c.cluster.Store(ctx, ready)
}

// offer has the nodes record that a volume is ready, and lets the scheduler find them.
func (c *Controller) offer(ctx context.Context, v *volume.Volume, w decide.World) error {
	if done, err := c.keep(ctx, v, w); done < v.Majority() {
		return err
	}
	w = c.survey(v.ID)
	for _, node := range decide.MayRun(v, w, c.usage(c.cluster.Volumes()).pods(v), decide.Overdue{}) {
		if err := c.cluster.Label(ctx, node, v.ID, true); err != nil {
			return err
		}
	}
	return nil
}
