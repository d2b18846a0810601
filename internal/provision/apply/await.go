package apply

import (
	"fmt"
	"slices"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/health"
	"github.com/urbd/urbd/internal/prose"
	"github.com/urbd/urbd/internal/provision"
	"github.com/urbd/urbd/internal/provision/nodeset"
	"github.com/urbd/urbd/internal/provision/protocol"
	"github.com/urbd/urbd/internal/provision/reshape"
	"github.com/urbd/urbd/replication/forecast"
)

// This file has the waits of "urbdadm apply" between two changes. It polls the nodes until they are connected and their
// disks are UpToDate.

// await returns when the nodes are connected and in sync. A resync may take any time, as long as it makes progress.
func (c *change) await(s reshape.Step) error {
	var nodes []*nodeset.Node
	for _, name := range s.Connected {
		nodes = append(nodes, c.Find(name))
	}
	began := time.Now()
	moved, reported, owed := began, began.Add(2*time.Second-provision.ReportPeriod), uint64(0)
	for ; ; time.Sleep(min(protocol.PollPeriod+time.Since(began)/10, 2*time.Second)) {
		if err := c.Refresh(nodes); err != nil {
			return err
		}
		missing := ""
		for _, p := range nodes {
			if missing = c.notReadyReason(p, s); missing != "" {
				break
			}
		}
		if missing == "" {
			return nil
		}
		if now := leftToCopy(nodes); now != owed {
			owed, moved = now, time.Now()
		}
		if time.Since(moved) > protocol.ConnectTimeout {
			return fmt.Errorf("%s, and that has not changed for %v. 'urbdadm health --all-nodes %s' says why", missing, protocol.ConnectTimeout, c.Resource)
		}
		if time.Since(reported) > provision.ReportPeriod {
			reported = time.Now()
			if owed > 0 {
				missing += ", and " + prose.Size(owed) + " are left to copy"
			}
			fmt.Fprintf(c.out, "Waiting: %s.\n", missing)
		}
	}
}

// leftToCopy returns the bytes that the targets of resyncs still lack.
func leftToCopy(nodes []*nodeset.Node) (bytes uint64) {
	for _, p := range nodes {
		if p.State == nil {
			continue
		}
		for _, conn := range p.State.Connections {
			for _, d := range conn.PeerDevices {
				if d.Info.ReplState == genl.SyncTarget {
					bytes += d.Stats.OutOfSync << 9
				}
			}
		}
	}
	return bytes
}

// notReadyReason returns what the wait is still for, as one node sees it, or "".
func (c *change) notReadyReason(p *nodeset.Node, s reshape.Step) string {
	if p.State == nil {
		return c.Resource + " is not up on " + p.NodeName
	}
	for i := range p.State.Connections {
		conn := &p.State.Connections[i]
		if peer := conn.Net.Name; protocol.HasName(s.Connected, peer) {
			if missing := c.connectionNotReady(p.NodeName, conn, protocol.HasName(s.Good, peer)); missing != "" {
				return missing
			}
		}
	}
	for _, d := range p.State.Devices {
		switch {
		case !slices.Contains(c.volumes, int(d.Volume)):
		case slices.Contains(s.Good, p.NodeName) && !d.Info.IntentionalDiskless && d.Info.DiskState != genl.UpToDate:
			return fmt.Sprintf("the disk of %s is %v", p.NodeName, d.Info.DiskState)
		case c.cluster.HasQuorum && !d.Info.HasQuorum:
			return p.NodeName + " has no quorum"
		case c.cluster.HasRecord && (d.Stats.Guarantee != protocol.RecordPromise || d.Facts.VoteLost || d.Facts.VoteUnstored):
			return "the vote of " + p.NodeName + " does not count yet"
		}
	}
	return ""
}

func (c *change) connectionNotReady(name string, conn *control.Connection, needsDisk bool) string {
	if !nodeset.IsConnected(conn) {
		return fmt.Sprintf("%s is not connected to %s", name, conn.Net.Name)
	}
	for _, d := range conn.PeerDevices {
		switch {
		case !slices.Contains(c.volumes, int(d.Volume)):
		case d.Info.ReplState == genl.Off:
			return fmt.Sprintf("%s does not replicate with %s", name, conn.Net.Name)
		case needsDisk && d.Conf.Bitmap && d.Info.DiskState != genl.UpToDate:
			return fmt.Sprintf("the disk of %s is %v", conn.Net.Name, d.Info.DiskState)
		}
	}
	return ""
}

// awaitFirstRecord waits for a record, the nodes' agreement on Primary and voters, before a node that has joined a
// rescue without its disk gets that disk. A rescue is a plan that adds to a cluster with too few copies; see package
// reshape. All nodes are connected by then, and are about to make a record. With one, a disk that waits for its resync
// does not raise the minimum redundancy, not even for the moment until that option is waived. The rescue continues even
// if no record comes.
func (c *change) awaitFirstRecord(s reshape.Stage) error {
	if !s.Rescues || s.Change != reshape.GainDisk || c.cluster.Quorum != forecast.Majority || c.Lead.Definition.RecordBlocker != "" {
		return nil
	}
	nodes := slices.DeleteFunc(c.Reached(), func(p *nodeset.Node) bool { return c.targets[p.NodeName].wanted == nil })
	lacksRecord := func(p *nodeset.Node) bool { return !c.allVolumes(p, health.HasPromise) }
	for deadline := time.Now().Add(protocol.SettleTimeout); time.Now().Before(deadline); time.Sleep(protocol.PollPeriod) {
		if err := c.Refresh(nodes); err != nil || !slices.ContainsFunc(nodes, lacksRecord) {
			return err
		}
	}
	return nil
}
