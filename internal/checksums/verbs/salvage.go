package verbs

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/checksums/salvage"
	"github.com/urbd/urbd/internal/cli/terminal"
	"github.com/urbd/urbd/internal/prose"
	"github.com/urbd/urbd/internal/verb"
	"github.com/urbd/urbd/internal/view"
	"github.com/urbd/urbd/replication/unit"
)

// This file has --copy-out and --accept, which are for blocks of which no disk has a good copy. --copy-out writes each
// disk's copy into a file, and --accept declares this node's copy good although it fails its checksum. Both reach the
// daemon through package view.

func (c *command) salvage(mode string) int {
	offset, length, err := c.readRange(mode)
	if err == nil && mode == "copy-out" && c.First("to") == "" {
		err = errors.New("--copy-out needs a folder for the files: add --to FOLDER")
	}
	if err != nil {
		return c.UsageError(err)
	}
	b, err := c.blocksAt(offset, length)
	if err != nil {
		return c.Report(err)
	}
	ctx, stop := verb.Interruptible()
	defer stop()
	if mode == "accept" {
		return c.accept(ctx, b)
	}
	return c.copyOut(ctx, b)
}

func (c *command) readRange(mode string) (offset, length int64, err error) {
	if offset, err = strconv.ParseInt(c.First(mode), 10, 64); err != nil || offset < 0 {
		return 0, 0, fmt.Errorf("'%s' is no offset. Give it in bytes, as 'urbdadm health' prints it", c.First(mode))
	}
	if len(c.All("length")) == 0 {
		return offset, 1, nil
	}
	if length, err = genl.ParseSize(c.First("length"), '1'); err != nil || length <= 0 {
		return 0, 0, fmt.Errorf("--length: %q is no size. Write it as 8192 or 64K", c.First("length"))
	}
	return offset, length, nil
}

func (c *command) blocksAt(offset, length int64) (salvage.Blocks, error) {
	devices, err := c.devices()
	if err != nil {
		return salvage.Blocks{}, err
	}
	d := &devices[0]
	if len(devices) > 1 {
		return salvage.Blocks{}, fmt.Errorf("%s has several volumes: name one, as in %s", c.resource, c.nameOf(d))
	}
	if size := int64(d.Stats.Size) * unit.SectorSize; length > size-offset {
		return salvage.Blocks{}, fmt.Errorf("%s ends at offset %d: name a range within it", c.nameOf(d), size)
	}
	return salvage.Touching(c.resource, int(d.Volume), offset, length), nil
}

func describe(b salvage.Blocks) string {
	return fmt.Sprintf("the %s at offset %d of %s/%d", prose.Size(uint64(b.Length)), b.Offset, b.Resource, b.Volume)
}

func (c *command) copyOut(ctx context.Context, b salvage.Blocks) int {
	if c.DryRun {
		fmt.Fprintf(c.Out, "Each disk's copy of %s would be written into %s.\n", describe(b), c.First("to"))
		return 0
	}
	files, err := salvage.CopyOut(ctx, b, c.First("to"), view.CopiesOf)
	if err != nil {
		return c.Report(fmt.Errorf("copy out %s: %w", describe(b), err))
	}
	fmt.Fprintf(c.Out, "These files have %s, as each UpToDate disk in reach has them:\n", describe(b))
	for _, f := range files {
		verb.NoteCopy(c.Err, b.Resource, f.Path) // "urbdadm destroy" has to know of files with the resource's data.
		fmt.Fprintf(c.Out, "  %s is the copy of %s. Blocks that fail their checksums: %d.", f.Path, f.Node, f.Corrupt)
		if f.Unreadable > 0 {
			fmt.Fprintf(c.Out, " Blocks with zeroes in place of bad sectors: %d.", f.Unreadable)
		}
		fmt.Fprintln(c.Out)
	}
	return 0
}

func (c *command) accept(ctx context.Context, b salvage.Blocks) int {
	if c.DryRun {
		fmt.Fprintf(c.Out, "This node's copy of %s would count as good, where no disk has a good copy.\n", describe(b))
		return 0
	}
	if !c.confirmAccepting(ctx, b) {
		return verb.ExitFailed
	}
	v, err := salvage.Accept(ctx, b, view.Accept)
	for _, line := range []struct {
		count int
		text  string
	}{
		{v.Accepted, "Blocks that are served as this node has them from now on: %d. A Primary writes them to the other disks.\n"},
		{v.Good, "Blocks that were good on this node already: %d.\n"},
		{v.Elsewhere, "Blocks that were not accepted, because they are repaired from the good copy of another disk: %d.\n"},
		{v.Unreadable, "Blocks that were not accepted, because this node's disk cannot read them: %d.\n"},
	} {
		if line.count > 0 {
			fmt.Fprintf(c.Out, line.text, line.count)
		}
	}
	switch {
	case err != nil:
		return c.Report(fmt.Errorf("accept %s: %w", describe(b), err))
	case v.Unreadable > 0:
		return c.Report(errors.New("some blocks still have no good copy. Accept them on another node, or use 'urbdadm scrub --give-up'"))
	}
	return 0
}

// confirmAccepting asks for confirmation if a person has typed the command at a terminal. In a script, and with --yes,
// it returns true without asking.
func (c *command) confirmAccepting(ctx context.Context, b salvage.Blocks) bool {
	if c.Has("yes") || !terminal.Is(c.Err) || !terminal.Typed(c.In) {
		return true
	}
	terminal.Labelled(c.Err, "warning", fmt.Sprintf("Where no disk in reach has a good copy of %s, this node's copy counts as good from now on, "+
		"and replaces the others. The file that has such a block is probably damaged, and reads of it no longer fail. "+
		"A disk that is away may still have the right data.", describe(b)))
	if !c.IsYes(ctx, "Accept this node's copy?") {
		fmt.Fprintln(c.Err, "Nothing was changed. --yes skips this question.")
		return false
	}
	return true
}
