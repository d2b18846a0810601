package verbs

import (
	"fmt"
	"slices"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/prose"
)

// This file has the lines of a scrub's report that tell of stored checksums.

func (c *scrubCall) printAutoRepaired(s *control.Scrub) {
	corrupt := min(s.Checksums.Rewritten, s.Rewritten)
	if s.Rewritten > corrupt {
		c.detail("mended", "%s that a disk could not read", blocksOf(s.Rewritten-corrupt))
	}
	if corrupt > 0 {
		c.detail("mended", "%s that failed a checksum on %s. The Primary has saved the wrong copies.", blocksOf(corrupt), c.names(s.Checksums.RewrittenOn))
	}
}

func (c *scrubCall) faultOfCorruption(b control.ScrubBlocks) string {
	fault := "it fails its checksum on " + c.names(b.Corrupt)
	if others := b.Unreadable &^ b.Corrupt; others != 0 {
		fault += ", and " + c.names(others) + " cannot read it"
	}
	if b.IsLost {
		fault += "; no disk has a good copy"
	}
	return fault
}

func (c *scrubCall) stepToCorruptBytes(p control.ScrubPosition) string {
	return fmt.Sprintf("'urbdadm checksums %s/%d --copy-out %d --to FOLDER' gives you the bytes of such a block as they are.", c.res.Name, p.Volume, p.Offset)
}

// printChecksums says which share of the blocks a finished scrub has left protected. An empty block needs no checksum.
func (c *scrubCall) printChecksums(s *control.Scrub) {
	checksums := s.Checksums
	if checksums.Nodes == 0 || s.State != control.ScrubFinished {
		return
	}
	open := min(checksums.Lacking+s.Left*4096, s.Total)
	text := fmt.Sprintf("On %s, %s of the blocks have a checksum or are empty.", c.names(checksums.Nodes), prose.Share(s.Total-open, s.Total))
	if checksums.Backfilled > 0 {
		text += fmt.Sprintf(" The scrub has filled checksums in where they were missing, within %s.", prose.Bytes(checksums.Backfilled))
	}
	if without := c.nodesWithDisks() &^ checksums.Nodes; without != 0 {
		text += fmt.Sprintf(" There are none on %s.", c.names(without))
	}
	c.detail("checked", "%s", text)
}

func (c *scrubCall) nodesWithDisks() (nodes uint32) {
	if slices.ContainsFunc(c.res.Devices, func(d control.Device) bool { return d.Info.DiskState == genl.UpToDate }) {
		nodes = 1 << c.res.Opts.NodeID
	}
	for _, k := range c.res.Connections {
		if slices.ContainsFunc(k.PeerDevices, func(p control.PeerDevice) bool { return p.Info.DiskState == genl.UpToDate }) {
			nodes |= 1 << k.PeerNodeID
		}
	}
	return nodes
}
