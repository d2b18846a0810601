package replication

import "github.com/urbd/urbd/replication/state"

// handOver is what a core is told that ends as planned while its block devices
// are in use: another one will go on with them. New requests wait at the door,
// and come again to the next core. What is under way ends, here and at the peers.
// Then the meta data are made those of a node without writes in flight, whatever
// the role, so that the next core has no crash to mend: nothing of the activity
// log has to be synchronised again.
//
// Where I/O is suspended there is no end to wait for: the command fails, and the
// next core finds what one finds that comes after a crash. There is no way back:
// after an answer of either kind the core is only good for being stopped.
func (c *Core) handOver(cmd *Command) {
	if c.demoting {
		c.reply(cmd.ID, state.SSInTransientState, "")
		return
	}
	c.demoting = true
	c.startEpoch()
	heard := c.announceAbsence()
	c.when(func() bool { return c.suspended() || c.atRest() }, func() {
		if !c.atRest() {
			c.when(heard, func() {
				c.reply(cmd.ID, state.SSInTransientState, "I/O is suspended: what waits for it comes again to the next engine")
			})
			return
		}
		c.writeBitmaps(func() { c.handedOver(cmd, heard) })
	})
}

// atRest tells whether every request in our hands waits at a door and has not touched
// our disk, and the peers have everything that was completed on stable storage, or are known not to.
func (c *Core) atRest() bool { return c.quiet() && c.tl.n == 0 && c.logEmpty() && !c.repeatsWrite() }

// handedOver has PRIMARY_IND cleared and answers when that is stable, and the peers have heard.
func (c *Core) handedOver(cmd *Command, heard func() bool) {
	c.handed = true
	c.unsettle()
	c.claimMissed()
	for _, d := range c.vols {
		d.updateFlags()
	}
	c.when(func() bool { return c.metaIdle() && heard() }, func() { c.reply(cmd.ID, state.SSSuccess, "") })
}

// metaIdle tells whether the meta data on the disks are those of now.
func (c *Core) metaIdle() bool {
	for _, d := range c.vols {
		if d.bm != nil && (d.clearing || d.meta.dirty || d.meta.phase != metaIdle || len(d.meta.jobs) > 0) {
			return false
		}
	}
	return true
}
