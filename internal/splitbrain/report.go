package splitbrain

import (
	"fmt"
	"io"
	"slices"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/health"
	"github.com/urbd/urbd/internal/prose"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// Report says with which peers r has a split brain, and how to end it. self is this node's name.
func Report(w io.Writer, r *control.Resource, self string) {
	found := false
	for i := range r.Connections {
		switch c := &r.Connections[i]; {
		case isSplit(c):
			found = true
			reportSplit(w, r, c, self)
		case health.WroteBesidePrimary(r, c):
			found = true
			reportTwoWriters(w, r, c, self)
		}
	}
	if found {
		return
	}
	fmt.Fprintf(w, "%s: no split brain is known on %s.\n", r.Name, self)
	for _, c := range r.Connections {
		switch {
		case refusedForRoles(&c):
			fmt.Fprintf(w, "%s was Primary when the nodes met, so they have not compared their data. Run 'urbdadm secondary %s' on one of them, then 'urbdadm connect %[2]s' on both.\n", c.Net.Name, r.Name)
		case c.Info.State != genl.Connected:
			fmt.Fprintf(w, "%s is not connected, and a split brain shows only when the nodes meet. If both are up, run 'urbdadm connect %s' on both.\n", c.Net.Name, r.Name)
		}
	}
}

func isSplit(c *control.Connection) bool {
	return c.Facts.SplitBrainSince != 0 && c.Info.State != genl.Connected
}

func refusedForRoles(c *control.Connection) bool {
	return c.Info.State != genl.Connected && c.Facts.Cause == state.CauseTwoPrimaries
}

// reportTwoWriters describes nodes that have refused each other before they could compare their data.
func reportTwoWriters(w io.Writer, r *control.Resource, c *control.Connection, self string) {
	peer := c.Net.Name
	own, _ := changed(c)
	fmt.Fprintf(w, "%s: probably a split brain. %s and %s were both Primary when they met again.\n", r.Name, self, peer)
	if c.Facts.DisconnectedSince != 0 {
		fmt.Fprintf(w, "Apart since %s.\n", prose.DateWithZone(c.Facts.DisconnectedSince))
	}
	fmt.Fprintf(w, "%s wrote %s and is %v.\n", self, prose.Size(own), r.Info.Role)
	fmt.Fprintf(w, "To see how much %s wrote, run there: urbdadm health %s\n", peer, r.Name)
	fmt.Fprintf(w, "If %s wrote nothing, run 'urbdadm secondary %s' there and 'urbdadm connect %[2]s' on both nodes. Nothing is lost then.\n", peer, r.Name)
	reportChoice(w, r.Name, self, peer)
}

func reportSplit(w io.Writer, r *control.Resource, c *control.Connection, self string) {
	peer := c.Net.Name
	own, theirs := changed(c)
	fmt.Fprintf(w, "%s: split brain. %s and %s have both changed the data while they were apart.\n", r.Name, self, peer)
	if c.Facts.DisconnectedSince != 0 {
		fmt.Fprintf(w, "Apart since %s.\n", prose.DateWithZone(c.Facts.DisconnectedSince))
	} else {
		fmt.Fprintf(w, "Apart since before this node's daemon was started. The split brain was found at %s.\n", prose.DateWithZone(c.Facts.SplitBrainSince))
	}
	fmt.Fprintf(w, "%s wrote %s and is %v.\n", self, prose.Size(own), r.Info.Role)
	amount := prose.Size(theirs)
	if len(c.PeerDevices) > 1 && slices.ContainsFunc(c.PeerDevices, func(p control.PeerDevice) bool { return p.Facts.PeerChanged == 0 }) {
		amount = "at least " + amount // The connection may have ended before the peer told of all volumes.
	}
	fmt.Fprintf(w, "%s wrote %s and was %v when the nodes last met.\n", peer, amount, c.Facts.LastRole)
	reportChoice(w, r.Name, self, peer)
}

func reportChoice(w io.Writer, resource, self, peer string) {
	fmt.Fprintln(w, "The changes cannot be merged: one node has to give way. Its blocks are saved to a file first.")
	for _, side := range [][2]string{{self, peer}, {peer, self}} {
		fmt.Fprintf(w, "To give up %s's changes, run on %[1]s: urbdadm split-brain %s --keep %s\n", side[0], resource, side[1])
	}
}

// changed returns the bytes that this node and the peer have changed, in all volumes.
func changed(c *control.Connection) (own, peers uint64) {
	for _, p := range c.PeerDevices {
		own += p.Stats.Owed() * unit.SectorSize
		peers += p.Facts.PeerChanged * unit.SectorSize
	}
	return own, peers
}
