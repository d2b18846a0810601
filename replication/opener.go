package replication

import "github.com/urbd/urbd/replication/state"

// This file is applications on a Secondary. The shell may not hear of an open, so the first
// request stands for it: the door is shut, the shell is asked (Effects.Knock), makes a Primary
// or a reader of us if it can, and says so (CmdAdmit).

// admitOnSecondary is admit for a request that nothing else holds up.
func (d *Device) admitOnSecondary(r *Request) bool {
	c := d.c
	switch {
	case r.op == OpFlush: // nothing was written
		c.finish(r)
	case r.op == OpRead && c.reading && c.mayRead().OK():
		c.submit(r)
	default:
		d.frozen++
		c.out.Knock = append(c.out.Knock, Knock{Vol: int(d.vol), Write: r.isWrite()})
		return false
	}
	return true
}

// answerKnock opens the door again. After a refusal, all requests fail that would ask the same.
func (d *Device) answerKnock(cmd *Command) {
	c := d.c
	d.frozen--
	c.kick = true
	if k := cmd.Refused; k != nil && !c.inUse() {
		d.door.filter(c, func(r *Request) bool {
			if r.isWrite() != k.Write {
				return true
			}
			r.errno = errIO
			c.finish(r)
			return false
		})
	}
	c.reply(cmd.ID, state.SSSuccess, "")
}

// beginReading lets applications read, and keeps peers from becoming Primary. One that is Primary
// has to show that it lives. Mirrors drbd_open without FMODE_WRITE.
func (c *Core) beginReading(cmd *Command) {
	until := c.now
	for _, n := range c.connections() {
		if n != nil && n.usable() && n.role == state.Primary && !c.inUse() {
			n.ping()
			until = max(until, c.now+n.pingTimeout()+1e8)
		}
	}
	c.probing++
	c.whenOrAt(until, c.primariesAnswered, func() {
		c.probing--
		rv := c.mayRead()
		if rv.OK() && !c.inUse() && !(c.nine.free() && c.orphansDone()) {
			rv = state.SSInTransientState // we may have agreed to a promotion, or a lost Primary's writes still land
		}
		c.reading = c.reading || rv.OK()
		c.reply(cmd.ID, rv, "")
	})
}

func (c *Core) primariesAnswered() bool {
	for _, n := range c.connections() {
		if n != nil && n.usable() && n.role == state.Primary && n.pingSent != 0 && n.pingSent <= c.now {
			return false
		}
	}
	return true
}
