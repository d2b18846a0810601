package replication

import "github.com/urbd/urbd/replication/state"

// This file keeps the users of a Secondary from writing on top of data that have changed below them.
//
// A user caches what it has read: a file system has its trees, and the page cache has its dirty and mapped pages. No
// peer is promoted while a volume is open here, unless this node is cut off or has no daemon. If that has happened, the
// users' caches are older than the volume. The users are then stale, and the node is not promoted until they have all
// gone.

// secondaryUsers is what the core knows of the applications that have a volume of a Secondary open. The zero value says
// that there are none.
type secondaryUsers struct {
	exist     bool
	staleness Staleness
}

// Staleness says whether another node has written since the users of a Secondary came. The journal stores these numbers.
type Staleness uint8

const (
	NotStale Staleness = iota
	// MaybeStale says that this node cannot know. It is not promoted, but its users go on reading.
	MaybeStale
	// Stale says that another node has been Primary. A file system cannot go on reading then.
	Stale
)

// shownData names the data that applications get from a volume of a Secondary.
type shownData struct {
	gen        uint64 // It is 0 if no data are in reach.
	isFromPeer bool
}

// shownData returns the data that a read gets now. Without good data in reach it returns those of our own disk, because
// a user may have read them earlier.
func (d *Device) shownData() shownData {
	if d.disk != state.UpToDate {
		for _, p := range d.peerDevices() {
			if p != nil && p.established() && p.disk == state.UpToDate {
				return shownData{plainGen(p.peerReport().Gen), true}
			}
		}
	}
	if d.disk == state.UpToDate || d.disk == state.Consistent || d.disk == state.Outdated {
		return shownData{gen: plainGen(d.gens.Current())}
	}
	return shownData{}
}

// staleness compares the data that the users of the volume began with to the present ones.
//
// If this node has an UpToDate disk, a write that it misses begins a generation, so a change shows in the generation.
// No generation is begun for the sake of a node that reads from a peer, so such a node must assume a write when it
// loses that peer. The resync after the crash of a Primary may also change a disk within one generation.
func (d *Device) staleness() Staleness {
	switch then, now := d.usersData, d.shownData(); {
	case !d.hasUsers:
	case now.gen != then.gen && now.gen != 0 && then.gen != 0:
		return Stale
	case now.gen != then.gen, !then.isFromPeer && d.syncing():
		return MaybeStale
	}
	return NotStale
}

// hasSolePrimaryPeer reports whether a connected peer is Primary, and may be the only one. Applications that run under
// allow-two-primaries expect another node to write.
func (c *Core) hasSolePrimaryPeer() bool {
	for _, n := range c.connections() {
		if n != nil && n.usable() && n.role == state.Primary && !n.net.TwoPrimaries {
			return true
		}
	}
	return false
}

// staleness reports whether the present users of this Secondary are stale.
func (c *Core) staleness() Staleness {
	if !c.users.exist || c.inUse() {
		return NotStale
	}
	if c.hasSolePrimaryPeer() {
		return Stale
	}
	worst := c.users.staleness
	for _, d := range c.vols {
		worst = max(worst, d.staleness())
	}
	return worst
}

// noteUsers remembers the present data, unless users are known already.
func (c *Core) noteUsers() {
	if c.users.exist || c.inUse() {
		return
	}
	c.users.exist = true
	for _, d := range c.vols {
		d.hasUsers, d.usersData = true, d.shownData()
	}
}

// followUsers updates the users' staleness after every change of state. Users stay stale when the cause has passed, as
// when the peer is demoted.
func (c *Core) followUsers() {
	if c.inUse() {
		c.users = secondaryUsers{}
		return
	}
	if c.reading && c.cfg.AskAccess {
		c.noteUsers()
	}
	for _, d := range c.vols {
		if c.users.exist && !d.hasUsers && d.hasData() { // The volume was added since, and can be read from now on.
			d.hasUsers, d.usersData = true, d.shownData()
		}
	}
	c.users.staleness = c.staleness()
}

// onUsers takes what the shell has found out about the users.
func (c *Core) onUsers(cmd *Command) {
	switch cmd.Users {
	case UsersSeen:
		if !c.hasSolePrimaryPeer() { // While a peer is Primary, a new user can neither read nor leave dirty pages.
			c.noteUsers()
		}
	case UsersInherited:
		c.noteUsers()
		c.users.staleness = cmd.Staleness
	case UsersReplaced:
		c.users = secondaryUsers{}
		if !c.hasSolePrimaryPeer() {
			c.noteUsers()
		}
	}
	c.reply(cmd.ID, state.SSSuccess, "")
}
