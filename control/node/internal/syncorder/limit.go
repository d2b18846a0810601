package syncorder

import (
	"cmp"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/stored"
	"github.com/urbd/urbd/internal/textfile"
)

// This file limits how many volumes of a node synchronise at once, as the parameter max_parallel_resyncs
// of DRBD's module does.

// limitFile is in the run directory. A number in it takes the place of Config.MaxResyncs.
const limitFile = "max_parallel_resyncs"

// Limit returns how many volumes may synchronise at once now, or 0 if there is no limit.
func (o *Order) Limit() int {
	cfg := &o.cfg
	path := filepath.Join(cfg.RunDir, limitFile)
	text, err := stored.Kind{}.ReadBytes(path)
	if len(text) == 0 && !stored.IsRefused(err) {
		return cfg.MaxResyncs
	}
	n, errNumber := strconv.ParseUint(strings.TrimSpace(string(textfile.Decode(text))), 10, 31)
	err = cmp.Or(err, errNumber)
	if warned := o.warnedOfLimit.Swap(err != nil); err == nil {
		return int(n)
	} else if !warned {
		cfg.Log.Warn().Err(err).Str("file", path).Msg("this limit on resyncs is ignored: write a number into it, 0 for none")
	}
	return cfg.MaxResyncs
}

func heldByLimit(p *genl.PeerDeviceInfo) bool { return p.SuspMaxParallel != 0 }
func isVerifying(p *genl.PeerDeviceInfo) bool { return p.ReplState.Verifying() }
func isResyncing(p *genl.PeerDeviceInfo) bool { return p.ReplState.Syncing() && !isVerifying(p) }

func isCopying(p *genl.PeerDeviceInfo) bool {
	return p.ReplState == genl.SyncSource || p.ReplState == genl.SyncTarget
}

// applyLimit returns the volumes whose resyncs have to pause, and those whose resyncs may go on. A verify
// counts toward the limit, but cannot be paused.
//
// A volume that is let go may still be paused for another reason, such as the peer's limit. It then does
// not count in the next round, so two nodes cannot wait for each other. All nodes choose in the same
// order, and so they agree in the end.
func (all byMinor) applyLimit(limit int) (hold, free []volume) {
	var running, waiting []volume
	room := cmp.Or(limit, len(all))
	for _, x := range all {
		switch held := x.anyPeer(heldByLimit); {
		case x.anyPeer(isVerifying):
			room--
			if held {
				free = append(free, x)
			}
		case x.anyPeer(isCopying):
			running = append(running, x)
		case held && x.anyPeer(isResyncing):
			waiting = append(waiting, x)
		case held:
			free = append(free, x)
		}
	}
	slices.SortFunc(running, byName)
	slices.SortFunc(waiting, byName)
	for i, x := range slices.Concat(running, waiting) {
		if i < room && x.anyPeer(heldByLimit) {
			free = append(free, x)
		} else if i >= room && i < len(running) {
			hold = append(hold, x)
		}
	}
	return hold, free
}

func byName(a, b volume) int {
	return cmp.Or(cmp.Compare(a.resource.Name, b.resource.Name), cmp.Compare(a.device.Volume, b.device.Volume))
}
