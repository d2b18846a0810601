package agent

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/urbd/urbd/internal/proc/program"
)

// This file runs LVM's commands for logical.go. They run in the node's own mount namespace, and not in the agent's
// container.

const lvmTimeout = time.Minute

// lvm runs the node's own LVM, with its configuration, locks and udev, and returns the output.
func lvm(ctx context.Context, verb string, args ...string) (string, error) {
	// A discard may undo the zeroes of a scratch volume.
	return runLVM(ctx, slices.Concat([]string{verb, "--config", "devices{issue_discards=0 global_filter=" + globalFilter() + "}"}, args)...)
}

func runLVM(ctx context.Context, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lvmTimeout) // A change is not ended in its middle.
	defer cancel()
	var said bytes.Buffer
	c := exec.CommandContext(ctx, "nsenter", slices.Concat([]string{"--target=1", "--mount", "--ipc", "--", "lvm"}, args)...)
	c.Env, c.Stderr, c.WaitDelay = append(os.Environ(), "LC_ALL=C", "PATH=/usr/sbin:/usr/bin:/sbin:/bin"), &said, time.Second
	out, err := c.Output()
	if err != nil {
		return "", &program.Failure{Line: "lvm " + strings.Join(args, " "), Output: said.String(), Err: err}
	}
	return strings.TrimSpace(string(out)), nil
}

// globalFilter returns the node's global_filter, extended to reject urbd's devices. LVM would hang on a device without
// quorum.
var globalFilter = sync.OnceValue(func() string {
	const ours = `["r|^/dev/ublkb|"`
	text, _ := runLVM(context.Background(), "lvmconfig", "--typeconfig", "current", "devices/global_filter") // It fails if there is none.
	if _, theirs, _ := strings.Cut(text, "="); strings.Contains(theirs, `"`) {
		return ours + "," + strings.Trim(theirs, "[]") + "]"
	}
	return ours + "]"
})

// listLVM returns the rows of a report, with sizes in bytes.
func listLVM(ctx context.Context, verb, fields string, names ...string) (rows [][]string, err error) {
	text, err := lvm(ctx, verb, slices.Concat([]string{"--noheadings", "--nosuffix", "--units=b", "--options=" + fields}, names)...)
	for line := range strings.Lines(text) {
		if row := strings.Fields(line); len(row) > strings.Count(fields, ",") {
			rows = append(rows, row)
		}
	}
	return rows, err
}

// sizesOf returns a field in bytes by the names of the things that a report lists.
func sizesOf(ctx context.Context, verb, fields string, names ...string) (map[string]int64, error) {
	rows, err := listLVM(ctx, verb, fields, names...)
	sizes := map[string]int64{}
	for _, row := range rows {
		size, bad := strconv.ParseInt(row[1], 10, 64)
		sizes[row[0]] = size
		if bad != nil {
			err = errors.Join(err, fmt.Errorf("%s has printed %q: %w", verb, row, bad))
		}
	}
	return sizes, err
}

// measureGroups notes for the reports how much room the volume groups have.
func (a *Agent) measureGroups(ctx context.Context) {
	if len(a.Groups) == 0 {
		return
	}
	a.measuring.Lock()
	defer a.measuring.Unlock()
	all, err := sizesOf(ctx, "vgs", "vg_name,vg_free")
	sectors, unknown := groupSectors(ctx)
	if err = errors.Join(err, unknown); err != nil {
		a.log.Warn().Err(err).Msg("the volume groups cannot be listed")
	}
	free := map[string]int64{}
	for _, name := range a.Groups {
		if size, exists := all[name]; exists {
			free[name] = size
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.groups, a.sectors = free, sectors
}

// groupSectors returns for each volume group the largest sectors among its disks. It opens none, because a disk may hang.
func groupSectors(ctx context.Context) (map[string]int, error) {
	disks, err := listLVM(ctx, "pvs", "vg_name,pv_major,pv_minor")
	sectors := map[string]int{}
	for _, row := range disks {
		for _, queue := range []string{"queue", "../queue"} { // A partition uses the queue of its whole disk.
			text, _ := os.ReadFile(fmt.Sprintf("/sys/dev/block/%s:%s/%s/logical_block_size", row[1], row[2], queue))
			size, _ := strconv.Atoi(strings.TrimSpace(string(text)))
			sectors[row[0]] = max(sectors[row[0]], size)
		}
	}
	return sectors, err
}
