package replication

import "github.com/urbd/urbd/replication/state"

// This file keeps the users of a Secondary from writing on top of data that have changed below them.
//
// A user remembers what it has read: a file system has its trees, and the page cache has its dirty and mapped pages. No
// peer is promoted while a volume is open here, unless this node is cut off or has no daemon. If that has happened, what
// the users remember is older than the volume. They are stale then, and the node is not promoted until they have all gone.

// secondaryUsers is what the core knows of the applications that have a volume of a Secondary open. The zero value says that
// there are none.
type secondaryUsers struct {
	exist    bool
	areStale bool
}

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
				return shownData{plainGen(p.peerStanding().Gen), true}
			}
		}
	}
	if d.disk == state.UpToDate || d.disk == state.Consistent || d.disk == state.Outdated {
		return shownData{gen: plainGen(d.lineage.Current())}
	}
	return shownData{}
}

// hasChangedBelowUsers reports whether the volume may have other data than its users began with.
//
// A write that this node misses begins a generation, if this node has a good disk. Nobody begins one for a node that reads
// from a peer, so such a node has to assume a write when it loses that peer. The resync after the crash of a Primary
// changes a disk within one generation.
func (d *Device) hasChangedBelowUsers() bool {
	then, now := d.usersData, d.shownData()
	return now.gen != then.gen || !then.isFromPeer && d.syncing()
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

// hasStaleUsers reports whether another node may have written since the present users of this Secondary came.
func (c *Core) hasStaleUsers() bool {
	if !c.users.exist || c.inUse() {
		return false
	}
	isStale := c.users.areStale || c.hasSolePrimaryPeer()
	for _, d := range c.vols {
		isStale = isStale || d.hasUsers && d.hasChangedBelowUsers()
	}
	return isStale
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

// followUsers runs after every change of state. Users stay stale although the cause passes, as when the peer is demoted.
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
	c.users.areStale = c.hasStaleUsers()
}

// onUsers takes what the shell has found out about the users.
func (c *Core) onUsers(cmd *Command) {
	switch cmd.Users {
	case UsersSeen:
		if !c.hasSolePrimaryPeer() { // Beside a Primary a new user gets no data, and can leave none.
			c.noteUsers()
		}
	case UsersStale:
		c.noteUsers()
		c.users.areStale = c.users.exist
	case UsersReplaced:
		c.users = secondaryUsers{}
		if !c.hasSolePrimaryPeer() {
			c.noteUsers()
		}
	}
	c.reply(cmd.ID, state.SSSuccess, "")
}
