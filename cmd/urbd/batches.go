package main

import (
	"context"
	"errors"
	"time"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/control/node"
)

// This file hands many resources over to a successor in batches, so that the pause of each does not grow with their number.
//
//	old                         new
//	stops a few resources
//	  --their names-->          rebuilds them, takes their block devices over
//	  <--done--                 it serves them
//
// The last resources go the way of successor.go, with the lock and the admin socket. So a successor that fails in a batch
// is taken out like one that fails at the end, and the old daemon then rebuilds all resources.

const (
	// batchTimeout is how long the block devices of a batch may take to come back before the next batch begins.
	batchTimeout = 3 * time.Second

	// No command is answered during the batches. So after this time, all resources that are left go at once.
	allBatchesTimeout = 30 * time.Second
)

// batchSender and batchReceiver are the parts of a node.Node that the old daemon and the new one need.
type (
	batchSender interface {
		PlanBatches() [][]string
		HandOverBatch(names []string) error
	}
	batchReceiver interface {
		RecoverBatch(ctx context.Context, names []string) error
		AwaitRecovery(ctx context.Context, only ...string) error
	}
)

// giveBatches hands over resources for as long as that goes well. The caller closes the node afterwards in any case.
func (s *successor) giveBatches(n batchSender) {
	end := time.Now().Add(allBatchesTimeout)
	for _, names := range n.PlanBatches() {
		if time.Now().After(end) || !s.giveBatch(n, names) {
			s.d.log.Warn().AnErr("failed", s.failed).Msg("the resources that are left do not go in batches, and pause together")
			return
		}
	}
}

// giveBatch hands one batch over, and reports whether the successor has taken it. If its block devices are not back in
// time, their pause is counted until the upgrade ends.
func (s *successor) giveBatch(n batchSender, names []string) bool {
	s.begin()
	if err := n.HandOverBatch(names); errors.Is(err, node.ErrStuck) {
		return false
	} else if err != nil {
		s.d.log.Error().Err(err).Msg("what is handed over was not closed in order")
	}
	var is done
	s.failed = s.peer.send(goAhead{Batch: names})
	if s.failed == nil {
		s.failed = s.awaitDone(&is)
	}
	s.lags = s.lags || s.failed != nil || is.Waits != ""
	if !s.lags {
		s.longest, s.began = max(s.longest, time.Since(s.began)), time.Time{}
	}
	return s.failed == nil
}

// takeBatch rebuilds some resources, and says when their block devices are back.
func (p *predecessor) takeBatch(ctx context.Context, n batchReceiver, names []string, log zerolog.Logger) {
	if err := n.RecoverBatch(ctx, names); err != nil {
		log.Error().Err(err).Msg("not everything of the last daemon could be brought back")
	}
	_ = p.send(settle(ctx, n, batchTimeout, names...)) // If the predecessor has gone, the next read fails.
}

// settle waits until the block devices that have been taken over serve I/O again, and returns the message for the
// predecessor. If only names resources, it waits for those alone.
func settle(ctx context.Context, n batchReceiver, timeout time.Duration, only ...string) (is done) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err := n.AwaitRecovery(ctx, only...); err != nil {
		is.Waits = err.Error()
	}
	return is
}
