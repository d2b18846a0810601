package node

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/urbd/urbd/control/node/internal/journal"
	"github.com/urbd/urbd/internal/statefile"
)

// This file hands resources over in batches during an upgrade. The old daemon stops a few resources at a time, and the
// new one rebuilds them. No resource has an engine in both daemons. Close and Recover do the same for the last batch.

const (
	// The resources of a batch pause together. Each batch also takes the round trips of a handshake, so their number is
	// limited.
	minBatchSize = 8
	maxBatches   = 32

	batchStopTimeout = 2 * drainStallTimeout // How long the resources of a batch may take to stop.
)

// PlanBatches returns, for each batch, the names of the resources that can go to a successor before Close. It leaves
// the last batch to Close, and with it all resources that share something which only one daemon can have.
func (n *Node) PlanBatches() [][]string {
	all := n.resourceList()
	slices.SortFunc(all, func(a, b *resource) int { return strings.Compare(a.name(), b.name()) })
	listeners := map[uint16]int{}
	for _, r := range all {
		for port := range r.portNumbers() {
			listeners[port]++
		}
	}
	var free []string
	for _, r := range all {
		isFree := !r.hasIndexedMetaDisk()
		for port := range r.portNumbers() {
			isFree = isFree && listeners[port] == 1
		}
		if isFree {
			free = append(free, r.name())
		}
	}
	size := max(minBatchSize, (len(all)+maxBatches-1)/maxBatches)
	return slices.Collect(slices.Chunk(free[:min(len(free), max(len(all)-size, 0))], size))
}

// portNumbers returns the ports at which the resource listens. Their addresses are left out, because a listener at all
// addresses excludes one at any of them.
func (r *resource) portNumbers() map[uint16]bool {
	numbers := map[uint16]bool{}
	for _, at := range r.wantedPorts() {
		numbers[at.Port()] = true
	}
	return numbers
}

// hasIndexedMetaDisk reports whether other resources may have their meta data on one of this resource's meta disks, which a
// daemon opens exclusively.
func (r *resource) hasIndexedMetaDisk() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.ContainsFunc(r.volumes, func(v *volume) bool { return v.disk != nil && v.disk.MetaDevIdx >= 0 })
}

// HandOverBatch stops resources for a successor that is running, and forgets them. No command may be under way or come
// later. After ErrStuck the resources are still this node's, and Close waits for them.
func (n *Node) HandOverBatch(names []string) error {
	n.endViews()
	all := slices.DeleteFunc(n.resourceList(), func(r *resource) bool { return !slices.Contains(names, r.name()) })
	err := leaveAll(all, batchStopTimeout)
	if errors.Is(err, ErrStuck) {
		return err
	}
	var ids []int
	for _, r := range all {
		ids = append(ids, r.deviceIDs()...)
		n.mu.Lock()
		delete(n.resources, r.name())
		n.mu.Unlock()
	}
	if s := n.sockets(); s != nil {
		err = errors.Join(err, s.HandOverBatch(ids))
	}
	return err
}

// RecoverBatch is Recover for the resources that the previous daemon has left by HandOverBatch. It touches nothing of the others.
func (n *Node) RecoverBatch(ctx context.Context, names []string) error {
	n.isMidUpgrade.Store(true)
	records, err := journal.ReadAll(statefile.Journal.Folder(n.cfg.RunDir), func(name string) bool { return slices.Contains(names, name) })
	all := n.loadRecords(records)
	if slices.ContainsFunc(all, func(r *resource) bool { return len(r.deviceIDs()) > 0 }) {
		_, _ = n.ensureDriver(ctx) // Each resource reports it if that fails.
	}
	if s := n.sockets(); s != nil {
		s.TakeOverBatch()
	}
	return errors.Join(err, n.rebuildAll(ctx, all))
}
