package verbs

import (
	"fmt"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/health"
	"github.com/urbd/urbd/internal/prose"
)

// show prints a paragraph for each disk of this node.
func (c *command) show() int {
	devices, err := c.devices()
	if err != nil {
		return c.refuse(err)
	}
	for _, d := range devices {
		switch checksums := health.ChecksumsOf(&d); {
		case d.Disk == nil:
			fmt.Fprintf(c.Out, "%s has no disk on this node.\n", c.nameOf(&d))
		case checksums == nil:
			fmt.Fprintf(c.Out, "%s on %s keeps no checksums.\n  %s\n", c.nameOf(&d), d.Disk.BackingDev, c.howToAdd(&d))
		default:
			fmt.Fprintf(c.Out, "%s on %s keeps checksums.\n", c.nameOf(&d), d.Disk.BackingDev)
			c.showFigures(checksums)
		}
	}
	return 0
}

func (c *command) showFigures(s *health.Checksums) {
	if s.IsCounting {
		fmt.Fprintln(c.Out, "  The daemon is still counting them.")
	} else {
		fmt.Fprintf(c.Out, "  With a checksum: %s\n  Yet to be computed: at most %s\n", prose.Size(s.KnownBytes), prose.Size(s.PendingBytes))
	}
	fmt.Fprintf(c.Out, "  Reads that have met a corrupt block: %d\n  Corrupt blocks that were repaired: %d\n", s.Mismatches, s.Repaired)
}

// howToAdd returns what a disk without checksums needs. Only root may ask the daemon that.
func (c *command) howToAdd(d *control.Device) string {
	add := fmt.Sprintf("'urbdadm checksums %s --add'", c.nameOf(d))
	switch said, err := ask(d.Minor, genl.ChecksumsExplain); {
	case err != nil:
		return add + " adds them, or says what the disk needs."
	case said.code == genl.ErrDiskTooSmall:
		return said.text + " Then run " + add + "."
	case !said.code.OK():
		return said.text
	}
	return "It has the room, and " + add + " adds them."
}
