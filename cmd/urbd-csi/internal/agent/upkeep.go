package agent

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/pause"
)

const (
	upkeepPeriod = time.Second
	retryPeriod  = 15 * time.Second
	holesPeriod  = time.Minute
)

// Upkeep brings up the resources that are down, and keeps their disks allocated, until ctx ends.
func (a *Agent) Upkeep(ctx context.Context) {
	// An earlier agent may have ended in the middle of an adjust, so each resource gets one that succeeds.
	adjusted, failed := map[string]bool{}, map[string]time.Time{}
	for filled := time.Now(); ctx.Err() == nil; _ = pause.For(ctx, upkeepPeriod) {
		ids, err := heldIDs()
		if err != nil {
			a.log.Error().Err(err).Msg("the pool cannot be read")
		}
		if time.Since(filled) > holesPeriod {
			filled = time.Now()
			a.fillAllHoles(ids)
		}
		all, err := resources("", stepPatience)
		if err != nil {
			continue // The report tells of it.
		}
		for _, id := range ids {
			if adjusted[id] && control.FindResource(all, id) != nil || time.Since(failed[id]) < retryPeriod {
				continue
			}
			if adjusted[id], err = a.bringUp(ctx, id); err != nil {
				failed[id] = time.Now()
				a.log.Warn().Str("volume", id).Err(err).Msg("the volume is not up")
			}
		}
		maps.DeleteFunc(adjusted, func(id string, _ bool) bool { return !slices.Contains(ids, id) })
		maps.DeleteFunc(failed, func(_ string, at time.Time) bool { return time.Since(at) > retryPeriod })
	}
}

// bringUp leaves a volume to init or apply while one of them has it, and reports whether it need not be asked again.
func (a *Agent) bringUp(ctx context.Context, id string) (isDone bool, err error) {
	unlock, _ := a.locks.Try(id)
	if unlock == nil {
		return false, nil
	}
	defer unlock()
	switch c := held(id); {
	case c == nil || !c.IsConfigured || c.Record != nil && !c.IsReady():
		return true, nil
	case a.countSessions(id, 0) > 0:
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	if err = adm(ctx, "adjust", id); err != nil {
		// A node whose disk is broken still votes, and reports that.
		return adm(ctx, "adjust", "--skip-disk", id) == nil, err
	}
	return true, nil
}

func (a *Agent) fillAllHoles(ids []string) {
	for _, id := range ids {
		if err := fillHoles(id); err != nil {
			a.log.Warn().Str("volume", id).Err(err).Msg("the disk cannot be allocated in full; free some space in the pool")
		}
	}
}
