package verbs

import (
	"errors"
	"fmt"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/folders"
	"github.com/urbd/urbd/internal/prose"
	"github.com/urbd/urbd/internal/scrub/rescued"
	"github.com/urbd/urbd/internal/scrub/scrubbed"
	"github.com/urbd/urbd/internal/statefile"
)

// This file implements "urbdadm scrub --bring-back", and the saved blocks' part of --list-saved. The resync after a
// crash may overwrite a good block with a corrupt one, so its target first saves both copies of each block that would
// change.
//
// Package rescued stores those blocks, in the file format of package scrubbed. In such a file the Winner is the copy of
// the resync's source, and the only one of the Losers is this node's old copy. --bring-back writes the old copy to all
// disks. With --keep and another node's name it is reversed, and writes the source's copy again.

func (c *scrubCall) rescuedDir() string { return statefile.Resyncs.Path(folders.VarLib, c.res.Name) }

// blockToBringBack finds the last saved copy of the block that --bring-back names, and returns the options of the scrub
// that restores it. Their field Undo names the resync that has saved it. keep is the node-id that --keep names, or nil.
func (c *scrubCall) blockToBringBack(keep *uint8) (o control.ScrubOptions, _ error) {
	position, err := c.positionFromOption("bring-back")
	if err != nil {
		return o, err
	}
	position.Offset -= position.Offset % blockBytes
	_, id, err := rescued.Find(c.rescuedDir(), 0, *position) // The ID 0 searches all resyncs.
	if errors.Is(err, rescued.ErrNotSaved) {
		return o, fmt.Errorf("no resync has saved the block %s on this node. Run the command on the node whose 'urbdadm scrub %s --list-saved --verbose' lists it",
			c.describePosition(*position), c.res.Name)
	}
	self := uint8(c.res.Opts.NodeID)
	return control.ScrubOptions{Undo: id, BringBack: &control.ScrubBringBack{ScrubPosition: *position, Node: self, IsReversed: keep != nil && *keep != self}}, err
}

// commandToBringBack returns the command for the node that has saved the block.
func (c *scrubCall) commandToBringBack(b control.ScrubBringBack) string {
	line := fmt.Sprintf("urbdadm scrub %s/%d --bring-back %d", c.res.Name, b.Volume, b.Offset)
	if b.IsReversed {
		line += " --keep " + c.anotherNode(b.Node)
	}
	return line
}

// anotherNode returns a name for --keep that selects the source's copy. The saved file does not say which node was the
// source, so --keep accepts any node other than the one that has saved the block.
func (c *scrubCall) anotherNode(than uint8) string {
	for _, k := range c.res.Connections {
		if k.PeerNodeID != uint32(than) {
			return c.name(uint8(k.PeerNodeID))
		}
	}
	return c.node
}

func (c *scrubCall) printBroughtBack(s *control.Scrub) int {
	b := *s.Options.BringBack
	which := "the copy that " + c.name(b.Node) + " had before the resync"
	if b.IsReversed {
		which = "the copy of the resync's source"
	}
	if s.Repaired == 0 {
		c.say("The block %s stays as it is. It has been written since the resync, or has %s already.", c.describePosition(b.ScrubPosition), which)
		return exitCodeOf(s)
	}
	c.say("All disks have %s in the block %s now.", which, c.describePosition(b.ScrubPosition))
	b.IsReversed = !b.IsReversed
	c.detail("next", "If that was the wrong one, run on %s: %s", c.name(b.Node), c.commandToBringBack(b))
	return exitCodeOf(s)
}

// listRescued lists what resyncs have saved on this node, and reports whether there is anything.
func (c *scrubCall) listRescued() (hasAny bool, _ error) {
	files, failed := scrubbed.Files(c.rescuedDir())
	for _, f := range files {
		var lines []string
		failed = errors.Join(failed, f.Read(func(b scrubbed.Block) error {
			lines = append(lines, fmt.Sprintf("%s: the copies differ in %d of %d bytes",
				c.describePosition(control.ScrubPosition{Volume: b.Volume, Offset: b.Offset}), differingBytes(b), len(b.Winner)))
			return nil
		}))
		c.say("The resync after a crash has saved %s of %s at %s in %s.", blocksOf(uint64(len(lines))), c.name(f.Node), prose.Date(f.Begun.Unix()), f.Path)
		if c.IsVerbose {
			for _, line := range lines {
				c.detail("block", "%s", line)
			}
		}
	}
	return len(files) > 0, failed
}

func differingBytes(b scrubbed.Block) (n int) {
	for _, loser := range b.Losers {
		for i := range loser {
			if loser[i] != b.Winner[i] {
				n++
			}
		}
	}
	return n
}
