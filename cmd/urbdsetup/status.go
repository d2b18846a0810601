package main

import (
	"fmt"
	"io"
	"strings"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/client"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/cli/terminal"
)

// This file prints "urbdsetup status" in drbdsetup's text form. What urbd adds, such as the promise (its guarantee
// against lost writes and split brain) and the reasons, is shown only on a terminal or with --verbose, because programs
// parse this text.

// status prints the state of resources, as text or as JSON.
func status(t *tool, c *call) int {
	if c.has("watch") {
		return watch(t, c)
	}
	name := c.id.ResourceName
	if name == "all" {
		name = ""
	}
	tr, err := client.Load(t.client, name)
	if err != nil {
		return t.fail(err)
	}
	if name != "" && len(tr.Resources) == 0 {
		return t.noResource(name)
	}
	if c.has("json") {
		statusJSON(t.out, tr.Resources)
		return exitOK
	}
	if len(tr.Resources) == 0 {
		fmt.Fprintln(t.out, "# No currently configured DRBD found.")
		return exitOK
	}
	p, err := newStatusPrinter(t.out, c)
	if err != nil {
		return t.fail(err)
	}
	for i := range tr.Resources {
		p.resource(&tr.Resources[i])
	}
	return exitOK
}

// statusPrinter prints the text form of status.
type statusPrinter struct {
	w          *wrapper
	paint      painter
	verbose    int
	statistics bool
	tty        bool
	client     string // What a node that is meant to have no disk is called in the resource that is being printed.
}

func newStatusPrinter(out io.Writer, c *call) (*statusPrinter, error) {
	paint, err := newPainter(out, c)
	return &statusPrinter{
		w: newWrapper(out), paint: paint, tty: terminal.Is(out),
		verbose: len(c.given["verbose"]), statistics: c.has("statistics"),
	}, err
}

func (p *statusPrinter) resource(r *control.Resource) {
	w, info := p.w, &r.Info
	p.client = clientWord(r)
	w.words(0, r.Name)
	if p.verbose > 0 {
		w.words(4, fmt.Sprintf("node-id:%d", r.Opts.NodeID))
	}
	w.words(4, "role:"+p.paint.role(info.Role))
	if p.verbose > 0 || suspended(info) {
		w.words(4, "suspended:"+suspendedText(info))
	}
	if p.verbose > 0 || info.FailIO {
		w.words(4, "force-io-failures:"+yesNo(info.FailIO))
	}
	if p.statistics && p.verbose > 0 {
		w.newline()
		w.words(4, "write-ordering:"+writeOrdering(r.Stats.WriteOrdering))
	}
	w.newline()
	single := len(r.Devices) == 1
	for i := range r.Devices {
		p.device(&r.Devices[i], single)
	}
	for i := range r.Connections {
		p.connection(r, &r.Connections[i], single)
	}
	w.newline()
}

func (p *statusPrinter) device(d *control.Device, single bool) {
	w, indent := p.w, 2
	if p.verbose > 0 || !single || d.Volume != 0 {
		w.words(indent, fmt.Sprintf("volume:%d", d.Volume))
		indent = 6
		if p.verbose > 0 {
			w.words(indent, fmt.Sprintf("minor:%d", d.Minor))
		}
	}
	info := &d.Info
	if p.tty && isClient(info.DiskState, info.IntentionalDiskless) {
		w.words(indent, "disk:"+info.DiskState.String(), p.client)
	} else {
		w.words(indent, "disk:"+p.paint.disk(info.DiskState))
	}
	if info.DiskState == genl.Diskless && (p.verbose > 0 || !p.tty) {
		w.words(indent, "client:"+yesNo(info.IntentionalDiskless))
	}
	if p.verbose > 0 {
		w.words(indent, "backing_dev:"+backingDev(info))
	}
	if p.verbose > 0 || !info.HasQuorum {
		w.words(indent, "quorum:"+yesNo(info.HasQuorum))
	}
	w.words(indent, "open:"+yesNo(info.IsOpen))
	if d.Stats.Guarantee != "" && p.tty {
		w.words(indent, "promise:"+d.Stats.Guarantee)
	}
	if d.Stats.Socket != "" && (p.verbose > 0 || p.tty) { // programs that read the text don't know it
		w.words(indent, "socket:"+d.Stats.Socket)
	}
	if p.statistics {
		w.newline()
		w.words(6, deviceStatistics(nil, &d.Stats, p.verbose > 0)...)
	}
	if b := blockedText(nil, &d.Stats, p.verbose > 0); b != "" {
		w.words(6, "blocked:"+b)
	}
	w.newline()
	if d.Stats.NoRecord != "" && p.tty {
		w.words(6, strings.Fields(lackOfRecord(d.Stats.Guarantee)+d.Stats.NoRecord)...)
		w.newline()
	}
	if info.DiskState == genl.Diskless && d.Stats.LowerBlocked && (p.verbose > 0 || p.tty) {
		w.words(6, strings.Fields(fmt.Sprintf("why: The disk was given up, and may still write what it was asked for (requests: %d). "+
			"Another disk can be attached now, this one when that has ended", d.Stats.LowerPending))...)
		w.newline()
	}
}

func (p *statusPrinter) connection(r *control.Resource, c *control.Connection, single bool) {
	w, connected := p.w, c.Info.State == genl.Connected
	w.words(2, c.Net.Name)
	if p.verbose > 0 {
		w.words(6, fmt.Sprintf("node-id:%d", c.PeerNodeID))
	}
	if p.verbose > 0 || !connected {
		w.words(6, "connection:"+p.paint.conn(c.Info.State))
	}
	if p.verbose > 0 || connected {
		w.words(6, "role:"+p.paint.peerRole(c.Info.Role))
		if p.verbose > 0 || c.Net.TLS {
			w.words(6, "tls:"+yesNo(c.Net.TLS || c.Stats.Encrypted))
		}
	}
	if p.verbose > 0 || c.Stats.Congested {
		w.words(6, connectionStatistics(nil, &c.Stats)...)
	}
	w.newline()
	if c.Stats.Why != "" && (p.verbose > 0 || p.tty) { // programs that read the text know no such line
		w.words(6, strings.Fields("why: "+c.Stats.Why)...)
		w.newline()
	}
	if c.Stats.TLSWarning != "" && p.tty {
		w.words(6, strings.Fields("warning: "+c.Stats.TLSWarning)...)
		w.newline()
	}
	if p.verbose == 0 && !p.statistics && !connected {
		return
	}
	for i := range c.PeerDevices {
		pd := &c.PeerDevices[i]
		p.peerDevice(r.Device(pd.Volume), pd, single)
	}
}

func (p *statusPrinter) peerDevice(d *control.Device, pd *control.PeerDevice, single bool) {
	w, indent, info := p.w, 4, &pd.Info
	if p.verbose > 0 || !single || pd.Volume != 0 {
		w.words(indent, fmt.Sprintf("volume:%d", pd.Volume))
		indent = 8
	}
	if p.verbose > 0 || info.ReplState > genl.Established {
		w.words(indent, "replication:"+p.paint.repl(info.ReplState))
		indent = 8
	}
	if p.verbose > 0 || p.statistics || info.ReplState != genl.Off || info.DiskState != genl.DUnknown {
		p.peerDisk(indent, d, pd)
	}
	w.newline()
}

func (p *statusPrinter) peerDisk(indent int, d *control.Device, pd *control.PeerDevice) {
	w, info := p.w, &pd.Info
	if p.tty && isClient(info.DiskState, info.PeerIntentionalDiskless) {
		w.words(indent, "peer-disk:"+info.DiskState.String(), p.client)
	} else {
		w.words(indent, "peer-disk:"+p.paint.peerDisk(info.DiskState))
	}
	if info.DiskState == genl.Diskless && (p.verbose > 0 || !p.tty) {
		w.words(8, "peer-client:"+yesNo(info.PeerIntentionalDiskless))
	}
	if done, ok := donePercent(d, pd); ok {
		w.words(8, fmt.Sprintf("done:%.2f", done))
	}
	if susp := resyncSuspended(info); p.verbose > 0 || susp != "no" {
		w.words(8, "resync-suspended:"+susp)
	}
	if p.statistics {
		w.newline()
		w.words(8, peerDeviceStatistics(&pd.Stats, p.verbose)...)
	}
}

// lackOfRecord begins the sentence that says why a volume has no record. promise is the value of that field in the
// status.
func lackOfRecord(promise string) string {
	if promise == "none" {
		return "why: The rule of a pair applies, because "
	}
	return "why: Only DRBD's promise holds, because "
}

// isClient reports whether a node has no disk on purpose. That is no fault, so a terminal does not show it in red.
func isClient(disk genl.Disk, isIntended bool) bool { return disk == genl.Diskless && isIntended }

// clientWord is what a terminal says behind the Diskless of such a node. With quorum, the node has a vote.
func clientWord(r *control.Resource) string {
	if r.Quorum() == genl.QuorumOff {
		return "(client)"
	}
	return "(tie-breaker)"
}
