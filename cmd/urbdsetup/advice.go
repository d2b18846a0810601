package main

import (
	"fmt"
	"strings"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
)

// advice lists what is wrong with a resource, each with the next step. Without any it is
// well, or on the way to it.
func advice(r *control.Resource) (all []string) {
	add := func(format string, args ...any) { all = append(all, fmt.Sprintf(format, args...)) }
	switch i := &r.Info; {
	case i.Susp:
		add("I/O is suspended by an administrator. To go on: urbdadm resume-io %s", r.Name)
	case i.SuspQuorum:
		add("I/O waits: this node has no quorum. Connect more of its peers")
	case i.SuspNoD:
		add("I/O waits: no node in reach has UpToDate data. Connect one that has, or attach its disk")
	case i.SuspFen:
		add("I/O waits until the peer is outdated or fenced. If the handler fence-peer can't: urbdadm resume-io %s, once the peer is surely off", r.Name)
	}
	for i := range r.Connections {
		c := &r.Connections[i]
		if text := connectionAdvice(r, c); text != "" {
			add("%s", text)
		}
		if c.Stats.TLSWarning != "" {
			add("TLS to %s: %s", c.Net.Name, c.Stats.TLSWarning)
		}
	}
	for i := range r.Devices {
		if text := deviceAdvice(r, &r.Devices[i]); text != "" {
			add("volume %d: %s", r.Devices[i].Volume, text)
		}
	}
	return all
}

func connectionAdvice(r *control.Resource, c *control.Connection) string {
	name, state := c.Net.Name, c.Info.State
	switch {
	case state == genl.Connected:
		return resyncAdvice(r, c)
	case c.Stats.Why != "":
		return fmt.Sprintf("%s is not connected: %s", name, c.Stats.Why)
	case state == genl.StandAlone:
		return fmt.Sprintf("%s is not connected, and not tried. To connect: urbdadm connect %s:%s", name, r.Name, name)
	}
	return name + " is not connected yet"
}

// resyncAdvice is about a connection that is up.
func resyncAdvice(r *control.Resource, c *control.Connection) string {
	for i := range c.PeerDevices {
		pd := &c.PeerDevices[i]
		what := fmt.Sprintf("%s:%s/%d", r.Name, c.Net.Name, pd.Volume)
		switch info := &pd.Info; {
		case info.SuspUser != 0:
			return fmt.Sprintf("the resync with %s is paused by an administrator. To go on: urbdadm resume-sync %s", c.Net.Name, what)
		case info.SuspMaxParallel != 0:
			return fmt.Sprintf("the resync with %s waits until this node runs fewer (max_parallel_resyncs)", c.Net.Name)
		case info.SuspPeer != 0:
			return fmt.Sprintf("the resync is paused on %s. To go on, there: urbdadm resume-sync", c.Net.Name)
		case info.SuspDependency != 0:
			return fmt.Sprintf("the resync with %s waits for that of another resource (resync-after)", c.Net.Name)
		case info.ReplState == genl.Established && info.DiskState == genl.UpToDate && pd.Stats.OutOfSync != 0:
			return fmt.Sprintf("%d KiB differ on %s. To synchronise them: urbdadm disconnect %[3]s, then connect; "+
				"beside DRBD 9 or in a cluster: invalidate --reset-bitmap=no where the data are wrong", pd.Stats.OutOfSync/2, c.Net.Name, r.Name)
		}
	}
	return ""
}

func deviceAdvice(r *control.Resource, d *control.Device) string {
	what := fmt.Sprintf("%s/%d", r.Name, d.Volume)
	switch state := d.Info.DiskState; {
	case d.Stats.LowerBlocked && state == genl.Diskless:
		return "the disk hung and was given up. Attach another one, or the same when its old I/O has ended: urbdadm attach " + what
	case state == genl.Diskless && !d.Info.IntentionalDiskless:
		return "has no disk. To attach it: urbdadm attach " + what
	case state == genl.Failed:
		return "the disk failed. Replace it, then: urbdadm create-md and attach " + what
	case (state == genl.Inconsistent || state == genl.Outdated) && !becomesGood(r, d.Volume):
		if peerMayBeGood(r, d.Volume) {
			return fmt.Sprintf("the data here are %s. They are mended when a peer with good data is connected", strings.ToLower(state.String()))
		}
		return "no node has good data yet. On the node whose data are to stay: urbdadm primary --force " + r.Name
	}
	return ""
}

// becomesGood tells whether a resync brings good data to a volume, or is about to.
func becomesGood(r *control.Resource, volume uint32) bool {
	for i := range r.Connections {
		if pd := r.Connections[i].PeerDevice(volume); pd != nil && pd.Info.ReplState > genl.Established && !pd.Info.ReplState.Verifying() {
			return true
		}
	}
	return false
}

// peerMayBeGood tells whether a peer has good data, or is not there to ask.
func peerMayBeGood(r *control.Resource, volume uint32) bool {
	for i := range r.Connections {
		if pd := r.Connections[i].PeerDevice(volume); pd != nil && pd.Info.DiskState >= genl.DUnknown {
			return true
		}
	}
	return false
}
