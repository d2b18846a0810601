package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/pause"
)

// This file has the agent's background loop. It needs no controller, so volumes come back after a reboot even while
// Kubernetes' API is down.

const (
	upkeepPeriod = time.Second
	retryPeriod  = 15 * time.Second
	groupsPeriod = 30 * time.Second
	holesPeriod  = time.Minute
	attachPause  = 3 * time.Second // A disk that has just failed is left alone for so long.
	// probation is the time after a reattach within which another failure leaves the disk to the controller.
	probation = 10 * time.Minute
)

// Upkeep brings up the resources that are down, and keeps their disks allocated, until ctx ends.
func (a *Agent) Upkeep(ctx context.Context) {
	// An earlier agent may have ended in the middle of an adjust, so each resource is adjusted until that has succeeded
	// once. adjusted has the members' addresses at that success, by volume. failed has the time of the last failure, by
	// volume and addresses.
	adjusted, failed := map[string]string{}, map[string]time.Time{} // Other addresses are worth another try.
	reattaches := map[string]*reattach{}
	go a.watchGroups(ctx)
	for filled := time.Now(); ctx.Err() == nil; _ = pause.For(ctx, upkeepPeriod) {
		if a.checkPool() != nil {
			continue // The agent's report has this error.
		}
		ids, err := heldIDs()
		if err != nil {
			a.log.Error().Err(err).Msg("the pool cannot be read")
		}
		if time.Since(filled) > holesPeriod {
			filled = time.Now()
			a.fillAllHoles(ids)
		}
		all, err := resources("", stepTimeout)
		if err != nil {
			continue // The agent's report shows that the daemon does not answer.
		}
		for _, id := range ids {
			c := held(id)
			if c == nil {
				continue
			}
			a.reattachDisk(ctx, id, describe(c, control.FindResource(all, id)), reattaches)
			addresses := fmt.Sprint(addressesOf(c.Record))
			if adjusted[id] == addresses && control.FindResource(all, id) != nil || time.Since(failed[id+addresses]) < retryPeriod {
				continue
			}
			isDone, err := a.bringUp(ctx, id)
			delete(adjusted, id)
			if isDone {
				adjusted[id] = addresses
			}
			if err != nil {
				failed[id+addresses] = time.Now()
				a.log.Warn().Str("volume", id).Err(err).Msg("the volume is not up")
			}
		}
		maps.DeleteFunc(adjusted, func(id, _ string) bool { return !slices.Contains(ids, id) })
		maps.DeleteFunc(reattaches, func(id string, _ *reattach) bool { return !slices.Contains(ids, id) })
		maps.DeleteFunc(failed, func(_ string, at time.Time) bool { return time.Since(at) > retryPeriod })
	}
}

// bringUp runs "urbdadm adjust" for a volume, unless init or apply is working on it. isDone is false if the call has to
// be repeated.
func (a *Agent) bringUp(ctx context.Context, id string) (isDone bool, err error) {
	unlock, _ := a.locks.Try(id)
	if unlock == nil {
		return false, nil
	}
	defer unlock()
	c := held(id)
	switch {
	case c == nil || !c.IsConfigured || c.Record != nil && !c.IsReady():
		return true, nil
	case a.countSessions(id, 0) > 0:
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	unfollowed, inactive := a.followAddresses(ctx, c.Record), activate(ctx, id)
	if err = adm(ctx, "adjust", id); err != nil {
		// A node whose disk is broken still votes, and reports that.
		return adm(ctx, "adjust", "--skip-disk", id) == nil && unfollowed == nil, errors.Join(unfollowed, inactive, err)
	}
	return unfollowed == nil, unfollowed
}

// A reattach tracks the attempts to attach a failed disk again.
type reattach struct {
	due      time.Time // The time of the next attempt. It is zero while the disk works.
	attached time.Time
}

// reattachDisk attaches a failed disk again. A disk that fails soon after that is left to the controller, which
// replaces it, unless no other disk is good.
func (a *Agent) reattachDisk(ctx context.Context, id string, c *volume.Copy, all map[string]*reattach) {
	if all[id] == nil {
		all[id] = &reattach{}
	}
	back := all[id]
	hasGoodPeer := slices.ContainsFunc(slices.Collect(maps.Values(c.Peers)), func(p volume.Peer) bool { return p.IsGood })
	switch {
	case !c.HasFailed || !c.IsReady() || !c.Record.HasDisk(a.Node) || a.countSessions(id, 0) > 0:
		back.due = time.Time{}
		return
	case back.due.IsZero():
		back.due = time.Now().Add(attachPause)
		return
	case time.Now().Before(back.due), hasGoodPeer && time.Since(back.attached) < probation:
		return
	}
	unlock, _ := a.locks.Try(id)
	if unlock == nil {
		return
	}
	defer unlock()
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	err := cmp.Or(activate(ctx, id), adm(ctx, "attach", id))
	back.due = time.Now().Add(retryPeriod)
	if err == nil {
		back.attached = time.Now()
	}
	a.log.Warn().Str("volume", id).Err(err).Msg("attaching the failed disk again")
}

func (a *Agent) watchGroups(ctx context.Context) {
	for ; ctx.Err() == nil; _ = pause.For(ctx, groupsPeriod) {
		a.measureGroups(ctx)
	}
}

func (a *Agent) fillAllHoles(ids []string) {
	for _, id := range ids {
		if err := fillHoles(id); err != nil {
			a.log.Warn().Str("volume", id).Err(err).Msg("the disk cannot be allocated in full; free some space in the pool")
		}
	}
}
