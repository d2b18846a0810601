package pair

import (
	"errors"
	"fmt"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/netlink"
)

// urbdView is what a daemon says of one volume.
type urbdView struct {
	found, hasDisk, hasPeer bool

	res  genl.ResourceInfo
	dev  genl.DeviceInfo
	stat genl.DeviceStatistics
	conn genl.ConnectionInfo
	peer genl.PeerDeviceInfo
	bits genl.PeerDeviceStatistics
}

// dial opens an admin socket in the node's network namespace. The socket stays in that namespace whichever thread uses
// it, so a poll of the state starts no process.
func (n *Node) dial() (c *netlink.Client, err error) {
	if e := n.Inside(func() { c, err = netlink.Dial() }); e != nil {
		return nil, e
	}
	return c, err
}

// look asks the daemon for the messages that urbdsetup status reads, all in one dump.
func (n *Node) look() (v urbdView, err error) {
	n.asking.Lock()
	defer n.asking.Unlock()
	if n.client == nil {
		if n.client, err = n.dial(); err != nil {
			return v, fmt.Errorf("%s: %w", n.Label, err)
		}
	}
	sets := map[genl.Command][]genl.Set{
		genl.CmdGetResources:   {&v.res},
		genl.CmdGetDevices:     {&v.dev, &v.stat},
		genl.CmdGetConnections: {&v.conn},
		genl.CmdGetPeerDevices: {&v.peer, &v.bits},
	}
	err = n.client.Dump(dumpOf(genl.CmdGetFacts), func(m *genl.Message) error {
		if of, err := m.Context(); !m.Code().OK() || err != nil || !n.concerns(of) {
			return err
		}
		v.found = v.found || m.Command == genl.CmdGetResources
		v.hasPeer = v.hasPeer || m.Command == genl.CmdGetPeerDevices
		return getAll(m, sets[m.Command])
	})
	if err != nil {
		n.hangUp()
		return v, fmt.Errorf("%s: %w", n.Label, err)
	}
	v.hasDisk = v.dev.DiskState > genl.Diskless
	return v, nil
}

// concerns tells whether a line of a dump is about the node's volume and the peer that it faces.
func (n *Node) concerns(of genl.CfgContext) bool {
	return (of.Volume == genl.NoVolume || of.Volume == uint32(n.Volume)) &&
		(of.PeerNodeID == genl.NoNode || of.PeerNodeID == uint32(n.peer.ID))
}

func (n *Node) hangUp() {
	if n.client != nil {
		n.client.Close()
		n.client = nil
	}
}

func dumpOf(cmd genl.Command) *genl.Message {
	m := genl.NewMessage(cmd, genl.NoMinor, 0)
	m.PutContext(genl.Named(""))
	return m
}

func getAll(m *genl.Message, sets []genl.Set) error {
	var errs []error
	for _, s := range sets {
		_, err := m.Get(s)
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// state84 says it as 8.4 does: one state for connection and replication.
func (v *urbdView) state84() State {
	if !v.found {
		return unconfigured
	}
	s := State{Conn: v.conn.State.String(), Role: v.res.Role.String(), PeerRole: v.conn.Role.String(),
		Disk: v.dev.DiskState.String(), PeerDisk: "DUnknown", Flags: v.flags84(), OutOfSync: int64(v.bits.OutOfSync / 2)}
	if v.hasPeer {
		s.PeerDisk = v.peer.DiskState.String()
	}
	switch s.Conn {
	case "Connecting":
		s.Conn = "WFConnection"
	case "Connected":
		s.Conn = v.peer.ReplState.String()
		switch s.Conn {
		case "Established":
			s.Conn = "Connected"
		case "Off":
			s.Conn = "WFReportParams"
		}
	}
	if s.Conn == "StandAlone" && s.Disk == "Diskless" && s.Role == "Secondary" {
		return unconfigured
	}
	return s
}

// flags84 returns the flag letters at the end of a line of /proc/drbd. It omits the last one, because each
// implementation decides for itself when to suspend updates of the activity log.
func (v *urbdView) flags84() string {
	letters := []byte("r----")
	if v.res.Susp || v.res.SuspNoD || v.res.SuspFen || v.res.SuspQuorum {
		letters[0] = 's'
	}
	for i, paused := range []uint32{v.peer.SuspDependency, v.peer.SuspPeer, v.peer.SuspUser} {
		if paused != 0 {
			letters[i+1] = "apu"[i]
		}
	}
	return string(letters)
}

// flagNames are v08's names of flags that 9 keeps in two words.
var flagNames = []struct {
	name       string
	disk, peer uint32
}{
	{"connected", 0, genl.MDFPeerConnected},
	{"consistent", genl.MDFConsistent, 0},
	{"crashed", genl.MDFCrashedPrimary, 0},
	{"fullsync", 0, genl.MDFPeerFullSync},
	{"outdated", 0, genl.MDFPeerOutdated},
	{"primary", genl.MDFPrimaryInd, 0},
	{"uptodate", genl.MDFWasUpToDate, 0},
}

func (v *urbdView) generation() (g Generation) {
	g.UUIDs = [4]uint64{v.stat.CurrentUUID, v.bits.BitmapUUID, v.stat.HistoryUUIDs[0], v.stat.HistoryUUIDs[1]}
	for _, f := range flagNames {
		if v.stat.DiskFlags&f.disk|v.bits.Flags&f.peer != 0 {
			g.Flags = append(g.Flags, f.name)
		}
	}
	return g
}
