package restic

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/urbd/urbd/internal/jsonform"
	"github.com/urbd/urbd/internal/pattern"
	"github.com/urbd/urbd/internal/prose"
)

// This file lists and forgets snapshots. It goes by the files that the store has, because restic's exit code does not tell
// whether it has passed one over.

// saysSkipped has the beginning of the ID of a snapshot that restic could not load.
var saysSkipped = pattern.Lazy(`(?:Ignoring "?|load snapshot "?|<snapshot/)([0-9a-f]{8})`)

// listSnapshots returns the snapshots that restic can load, and the IDs of the others.
func (r *Repository) listSnapshots(ctx context.Context) (all []snapshot, unreadable []string, _ error) {
	all, skipped, err := r.loadSnapshots(ctx, nil)
	if len(skipped) == 0 || errors.Is(err, errTimeout) {
		return all, nil, err
	}
	ids, err := r.snapshotIDs(ctx)
	if err != nil {
		return nil, nil, err
	}
	// Releases up to 0.18 go on after a snapshot that they cannot load. Later ones fail, and have to be asked for the others.
	for wanted := slices.Clone(ids); len(wanted) > 0; {
		if all, skipped, err = r.loadSnapshots(ctx, wanted); err == nil {
			break
		}
		before := len(wanted)
		wanted = slices.DeleteFunc(wanted, func(id string) bool { return slices.Contains(skipped, fmt.Sprintf("%.8s", id)) })
		if len(wanted) == before || errors.Is(err, errTimeout) {
			return nil, nil, err
		}
	}
	unreadable = without(ids, all)
	if len(unreadable) == 0 {
		return all, nil, nil
	}
	ids, err = r.snapshotIDs(ctx) // Another sender may have forgotten them meanwhile.
	return all, slices.DeleteFunc(unreadable, func(id string) bool { return !slices.Contains(ids, id) }), err
}

// loadSnapshots loads the snapshots with some IDs, or with nil all. skipped is also set after an error.
func (r *Repository) loadSnapshots(ctx context.Context, ids []string) (all []snapshot, skipped []string, _ error) {
	var out bytes.Buffer
	listing := &run{args: append([]string{"snapshots", "--json", "--no-lock"}, ids...), out: &out, idleTimeout: listTimeout}
	err := r.do(ctx, listing)
	for _, match := range saysSkipped().FindAllStringSubmatch(listing.said.all(), -1) {
		skipped = append(skipped, match[1])
	}
	if err != nil {
		return nil, skipped, err
	}
	if err := jsonform.Unmarshal(out.Bytes(), &all); err != nil {
		return nil, nil, fmt.Errorf("restic's list of snapshots is not understood: %.200w", err)
	}
	return all, skipped, nil
}

// snapshotIDs returns the names of the store's snapshot files, sorted.
func (r *Repository) snapshotIDs(ctx context.Context) ([]string, error) {
	text, err := r.output(ctx, "list", "snapshots", "--no-lock", "--quiet")
	return slices.Sorted(strings.FieldsSeq(string(text))), err
}

// without returns those of the IDs that none of the snapshots has.
func without(ids []string, all []snapshot) []string {
	has := map[string]bool{}
	for _, s := range all {
		has[s.ID] = true
	}
	return slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return has[id] })
}

// unreadableError returns nil if restic has loaded all snapshots.
func (c *catalog) unreadableError() error {
	const named = 10
	if len(c.unreadable) == 0 {
		return nil
	}
	var files []string
	for _, id := range c.unreadable[:min(len(c.unreadable), named)] {
		files = append(files, "snapshots/"+id)
	}
	if more := len(c.unreadable) - named; more > 0 {
		files = append(files, fmt.Sprint(more, " more"))
	}
	return fmt.Errorf("restic cannot read %s. A backup may be missing for that reason, and none is removed until you put a good copy of each file into the store, or delete it there",
		prose.List(files, "and"))
}

// forgetAll looks whether the snapshots are gone. restic 0.17 and 0.18 exit with 0 in a store that refuses to remove them.
func (r *Repository) forgetAll(ctx context.Context, ids []string) error {
	if len(ids) == 0 {
		return nil
	}
	var forgetting *run
	for some := range slices.Chunk(ids, 1000) {
		forgetting = &run{args: append([]string{"forget", "--quiet"}, some...)}
		if err := r.do(ctx, forgetting); err != nil {
			return err
		}
	}
	left, err := r.snapshotIDs(ctx)
	if err == nil && slices.ContainsFunc(ids, func(id string) bool { return slices.Contains(left, id) }) {
		return fmt.Errorf("the store has not removed the snapshots that restic was to forget%s", strings.TrimSuffix(": "+forgetting.said.summary(), ": "))
	}
	return err
}
