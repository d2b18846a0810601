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
// is taken out like one that fails at the end, and the next term of the old daemon rebuilds all resources.

const (
	// turnPatience is how long the block devices of a batch may take to come back before the next batch begins.
	turnPatience = 3 * time.Second

	// No command is answered during the batches. So after this time, all resources that are left go at once.
	turnsPatience = 30 * time.Second
)

// batchSender and batchReceiver are the parts of a node.Node that the old daemon and the new one need.
type (
	giverOfTurns interface {
		PlanTurns() [][]string
		LeaveTurn(names []string) error
	}
	heirOfTurns interface {
		RecoverTurn(ctx context.Context, names []string) error
		Settle(ctx context.Context, only ...string) error
	}
)

// giveTurns hands over resources for as long as that goes well. The caller closes the node afterwards in any case.
func (s *successor) giveTurns(n giverOfTurns) {
	end := time.Now().Add(turnsPatience)
	for _, names := range n.PlanTurns() {
		if time.Now().After(end) || !s.giveTurn(n, names) {
			s.d.log.Warn().AnErr("failed", s.failed).Msg("the resources that are left do not go in batches, and pause together")
			return
		}
	}
}

// giveTurn reports whether the successor has got the resources. If their block devices are not back in time, their pause
// is counted until the upgrade ends.
func (s *successor) giveTurn(n giverOfTurns, names []string) bool {
	s.begin()
	if err := n.LeaveTurn(names); errors.Is(err, node.ErrStuck) {
		return false
	} else if err != nil {
		s.d.log.Error().Err(err).Msg("what is handed over was not closed in order")
	}
	var is done
	if s.failed = s.peer.say(word{Turn: names}); s.failed == nil {
		s.failed = s.hearDone(&is)
	}
	if s.lags = s.lags || s.failed != nil || is.Waits != ""; !s.lags {
		s.longest, s.began = max(s.longest, time.Since(s.began)), time.Time{}
	}
	return s.failed == nil
}

// takeTurn rebuilds some resources, and says when their block devices are back.
func (p *predecessor) takeTurn(ctx context.Context, n heirOfTurns, names []string, log zerolog.Logger) {
	if err := n.RecoverTurn(ctx, names); err != nil {
		log.Error().Err(err).Msg("not everything of the last daemon could be brought back")
	}
	_ = p.say(settle(ctx, n, turnPatience, names...)) // If the predecessor has gone, the next read fails.
}

// settle waits until the block devices that have been taken over are back: all, or only those of some resources.
func settle(ctx context.Context, n heirOfTurns, patience time.Duration, only ...string) (is done) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if err := n.Settle(ctx, only...); err != nil {
		is.Waits = err.Error()
	}
	return is
}
