package control

import (
	"fmt"
	"slices"
	"strings"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/prose"
)

// This file adds the cause and the next step to refusals. DRBD's code and its words stay as they are,
// because programs match them.

// advised adds lines to r if r is a refusal that we can explain. The request has the states from
// before the command.
func (q *request) advised(r Result) Result {
	if r.Succeeded() || q.res == nil {
		return r
	}
	if q.m.Command == genl.CmdPrimary && (r.Code == genl.SSNoQuorum || r.Code == genl.SSNoUpToDateDisk || r.Code == genl.SSPrimaryNOP) {
		r.Info = append(r.Info, q.res.missingPeers()...)
	}
	if line := q.advice(r.Code); line != "" {
		r.Info = append(r.Info, line)
	}
	return r
}

func (q *request) advice(code genl.RetCode) string {
	res, cmd := q.res.Name, q.m.Command
	if cmd == genl.CmdOutdate && q.res.Info.Role == genl.RolePrimary && (code == genl.SSPrimaryNOP || code == genl.SSNoUpToDateDisk) {
		return fmt.Sprintf("This node is Primary, so its data are in use. Unmount the device and run 'urbdadm secondary %s' first.", res)
	}
	switch code {
	case genl.SSTwoPrimaries:
		if c := q.res.primaryPeer(); c != nil {
			return fmt.Sprintf("%s is Primary: unmount the device there and run 'urbdadm secondary %s' there first.", c.peerName(), res)
		}
	case genl.SSDeviceInUse:
		if cmd == genl.CmdResize {
			return q.adviseOnShrinking()
		}
	case genl.ErrImplicitShrink:
		if cmd == genl.CmdAttach {
			return fmt.Sprintf("Give the disk its former size again, and run 'urbdadm adjust %s'. Internal meta data lie at its end, so it cannot shrink "+
				"in place, even after the volume has. A disk that is to stay smaller has to be filled anew from a peer, like one that replaces it.", res)
		}
	case genl.SSNoUpToDateDisk:
		if cmd == genl.CmdPrimary {
			return q.adviseOnPromotion()
		}
		return fmt.Sprintf("That would leave no good copy of the data within reach. Wait until another node is connected and UpToDate: 'urbdadm status %s' shows them.", res)
	case genl.SSPrimaryNOP:
		if cmd == genl.CmdPrimary {
			return fmt.Sprintf("Bring those nodes back with their disks. If you know that they are off, 'urbdadm primary --force %s' goes on "+
				"with the data of this node, and gives up whatever they have written without it.", res)
		}
	case genl.SSCWFailedByPeer:
		return q.adviseOnPeersRefusal()
	case genl.SSNoQuorum:
		return fmt.Sprintf("Too few nodes of %s are connected and able to vote. 'urbdadm health %[1]s' says which are missing.", res)
	case genl.SSNoVerifyAlg:
		return fmt.Sprintf("All nodes need the same verify-alg. Write 'verify-alg sha256;' into the net section of %s, and run 'urbdadm adjust %[1]s' on all nodes.", res)
	case genl.SSNeedConnection, genl.SSNoRemoteDisk:
		return q.adviseOnPeerWithoutData()
	case genl.SSResyncRunning, genl.ErrResizeResync:
		return fmt.Sprintf("A resync or verify is running. 'urbdadm wait-sync %s' waits for its end.", res)
	case genl.SSConnectedOutdates:
		return fmt.Sprintf("A connected node gets all writes, so its data are not old. Run 'urbdadm disconnect %s' first.", res)
	case genl.ErrNoDisk, genl.SSNoLocalDisk, genl.SSIsDiskless:
		if !slices.ContainsFunc(q.res.Devices, func(d Device) bool { return !d.Info.IntentionalDiskless }) {
			return fmt.Sprintf("This node is configured without a disk. Run the command on a node with a disk: 'urbdadm status %s' shows them.", res)
		}
		return fmt.Sprintf("This node has no disk attached. Run 'urbdadm attach %s', or run the command on a node with a disk.", res)
	case genl.ErrDiscardImpossible:
		return fmt.Sprintf("A Primary can't give up its data. Unmount the device and run 'urbdadm secondary %s' first.", res)
	case genl.ErrMinorConfigured:
		return fmt.Sprintf("The volume has its disk. Run 'urbdadm detach %s/%d' first.", res, q.dev.Volume)
	case genl.ErrDiskConfigured:
		return fmt.Sprintf("The volume has its disk already. 'urbdadm adjust %s' applies changes of the configuration.", res)
	case genl.ErrConnected:
		if cmd == genl.CmdNewCUUID {
			return fmt.Sprintf("While a peer is connected, this command is only for disks that have never been used. To make used disks equal, run 'urbdadm invalidate %s' on the node whose data shall go.", res)
		}
	case genl.ErrNetConfigured:
		return q.adviseOnConnectionInUse()
	}
	return ""
}

// adviseOnShrinking names the Primary that keeps a volume from shrinking, whether anybody has the volume open or not.
func (q *request) adviseOnShrinking() string {
	where := "on the Primary"
	if q.res.Info.Role == genl.RolePrimary {
		where = "here"
	} else if c := q.res.primaryPeer(); c != nil {
		where = "on " + c.peerName()
	}
	return fmt.Sprintf("A volume shrinks only while no node is Primary. Run 'urbdadm secondary %s' %s, and repeat the command.", q.res.Name, where)
}

// adviseOnPeerWithoutData explains why a peer cannot take part in a verify or a resync.
func (q *request) adviseOnPeerWithoutData() string {
	res := q.res.Name
	if c := q.conn; c != nil && len(c.PeerDevices) > 0 && !slices.ContainsFunc(c.PeerDevices, func(p PeerDevice) bool { return p.Conf.Bitmap }) {
		return fmt.Sprintf("%s is configured without a disk, so it takes no part in a verify or a resync. This refusal does not concern the other peers. "+
			"To leave it out, name one of those, as in %s:NODE; 'urbdadm status %[2]s' lists them.", c.peerName(), res)
	}
	return fmt.Sprintf("The peer is not connected, or has no disk. 'urbdadm health %s' says why.", res)
}

func (q *request) adviseOnPromotion() string {
	res := q.res.Name
	const justCreated = 4 // The current UUID of meta data that have never been used.
	switch {
	case slices.ContainsFunc(q.res.Devices, func(d Device) bool { return d.Disk == nil }):
		return fmt.Sprintf("This node has no disk, and reaches no node with good data. 'urbdadm status %s' shows why.", res)
	case slices.ContainsFunc(q.res.Devices, func(d Device) bool { return d.Stats.CurrentUUID&^1 == justCreated }):
		return fmt.Sprintf("This disk is new. If the other disks are new too, run 'urbdadm primary --force %s' on the one node whose data shall stay. "+
			"If another node has the data, connect to it instead.", res)
	}
	return fmt.Sprintf("The data of this node may be old or incomplete. Connect a node that is UpToDate. "+
		"If none is left, 'urbdadm primary --force %s' goes on with these data and gives up all newer ones.", res)
}

func (q *request) adviseOnPeersRefusal() string {
	if q.m.Command == genl.CmdPrimary && slices.ContainsFunc(q.res.Devices, func(d Device) bool { return d.Disk == nil && !d.Info.IntentionalDiskless }) {
		return fmt.Sprintf("A peer refuses while the device is open there, or while the detached disk of this node may be newer than its own. "+
			"Run 'urbdadm attach %s' here. If this disk is lost, run 'urbdadm primary --force %[1]s' on the peer.", q.res.Name)
	}
	if q.m.Command == genl.CmdPrimary {
		return "A peer refuses while the device is open there, or while it knows of another Primary. Its log says which."
	}
	leaving := []genl.Command{genl.CmdDown, genl.CmdDetach, genl.CmdDisconnect, genl.CmdDelPeer}
	if c := q.res.primaryPeer(); c != nil && c.lacksData() && slices.Contains(leaving, q.m.Command) {
		return fmt.Sprintf("%s is Primary without good data of its own, and needs the disk of this node. "+
			"Wait until another disk is UpToDate, or run 'urbdadm secondary %s' there first.", c.peerName(), q.res.Name)
	}
	return ""
}

func (q *request) adviseOnConnectionInUse() string {
	switch res := q.res.Name; q.m.Command {
	case genl.CmdConnect:
		return fmt.Sprintf("The connection to %s is made already, or is being tried. To connect with other flags, run 'urbdadm disconnect %s' first.", q.conn.peerName(), res)
	case genl.CmdForgetPeer:
		return fmt.Sprintf("That node is still a peer. Remove it from the configuration and run 'urbdadm adjust %s' first.", res)
	case genl.CmdDelResource:
		return fmt.Sprintf("The resource still has connections. 'urbdadm down %s' removes it with all its parts.", res)
	}
	return ""
}

// missingPeers returns a line for the peers that are not connected, and one for those that lack a disk which they
// should have.
func (r *Resource) missingPeers() (lines []string) {
	lacksDisk := func(p PeerDevice) bool {
		return p.Info.DiskState == genl.Diskless && p.Conf.Bitmap && !p.Info.PeerIntentionalDiskless
	}
	var away, detached []string
	for i := range r.Connections {
		c := &r.Connections[i]
		name := c.peerName()
		if c.Info.State != genl.Connected {
			away = append(away, name)
		} else if slices.ContainsFunc(c.PeerDevices, lacksDisk) {
			detached = append(detached, name)
		}
	}
	if away != nil {
		lines = append(lines, "This node is not connected to "+strings.Join(away, ", ")+".")
	}
	if detached != nil {
		lines = append(lines, "A disk is not attached on "+strings.Join(detached, ", ")+".")
	}
	return lines
}

// primaryPeer returns a connection whose peer is Primary, or nil.
func (r *Resource) primaryPeer() *Connection {
	for i := range r.Connections {
		if r.Connections[i].Info.Role == genl.RolePrimary {
			return &r.Connections[i]
		}
	}
	return nil
}

func (c *Connection) peerName() string { return prose.Node(c.Net.Name, c.PeerNodeID) }

// lacksData reports whether the peer has a volume without an UpToDate disk.
func (c *Connection) lacksData() bool {
	return slices.ContainsFunc(c.PeerDevices, func(p PeerDevice) bool { return p.Info.DiskState != genl.UpToDate })
}

// remark appends text to the answer of a command that has succeeded, if applies is true.
func remark(r Result, applies bool, text string) Result {
	if applies && r.Succeeded() {
		r.Info = append(r.Info, text)
	}
	return r
}
