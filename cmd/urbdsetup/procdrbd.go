package main

import (
	"cmp"
	"fmt"
	"io"
	"slices"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/client"
	"github.com/urbd/urbd/control/genl"
)

// procDRBD prints the state as DRBD 8.4 has it in /proc/drbd, for programs that read that.
// No program can put a file there.
func procDRBD(t *tool, _ *call) int {
	tr, err := client.Load(t.client, "")
	if err != nil {
		return t.fail(err)
	}
	fmt.Fprint(t.out, "version: 8.4 (the form of this text; urbd has no kernel module)\n\n")
	type line struct {
		r *control.Resource
		d *control.Device
	}
	var all []line
	for i := range tr.Resources {
		for j := range tr.Resources[i].Devices {
			all = append(all, line{&tr.Resources[i], &tr.Resources[i].Devices[j]})
		}
	}
	slices.SortFunc(all, func(a, b line) int { return cmp.Compare(a.d.Minor, b.d.Minor) })
	for _, l := range all {
		procDevice(t.out, l.r, l.d)
	}
	return exitOK
}

// procDevice prints the two lines of a minor. DRBD 8.4 knows only one peer, so of several peers it shows the one that
// most needs attention.
func procDevice(out io.Writer, r *control.Resource, d *control.Device) {
	var none control.Connection
	c, pd := &none, &control.PeerDevice{Info: genl.PeerDeviceInfo{ReplState: genl.Off, DiskState: genl.DUnknown}}
	worst := -1
	for i := range r.Connections {
		if p := r.Connections[i].PeerDevice(d.Volume); p != nil && need(&r.Connections[i], p) > worst {
			worst, c, pd = need(&r.Connections[i], p), &r.Connections[i], p
		}
	}
	if worst < 0 && d.Info.DiskState == genl.Diskless {
		fmt.Fprintf(out, "%2d: cs:Unconfigured\n", d.Minor)
		return
	}
	protocol, flags := byte('C'), []byte("r-----")
	if n := c.Net.WireProtocol; n >= 1 && n <= 3 {
		protocol = "ABC"[n-1]
	}
	if suspended(&r.Info) {
		flags[0] = 's'
	}
	for i, paused := range []uint32{pd.Info.SuspDependency, pd.Info.SuspPeer, pd.Info.SuspUser} {
		if paused != 0 {
			flags[i+1] = "apu"[i]
		}
	}
	fmt.Fprintf(out, "%2d: cs:%s ro:%v/%v ds:%v/%v %c %s\n", d.Minor, conn84(c, pd), r.Info.Role, c.Info.Role, d.Info.DiskState, pd.Info.DiskState, protocol, flags)
	s, p := &d.Stats, &pd.Stats
	fmt.Fprintf(out, "    ns:%d nr:%d dw:%d dr:%d al:%d bm:%d lo:%d pe:%d ua:%d ap:%d ep:1 wo:%c oos:%d\n", p.Sent/2, p.Received/2, s.Write/2, s.Read/2,
		s.ALWrites, s.BMWrites, s.LowerPending, p.Pending, p.Unacked, s.UpperPending, "ndf"[min(r.Stats.WriteOrdering, 2)], p.OutOfSync/2)
	if text := progressText(d, pd); text != "" {
		fmt.Fprintf(out, "\t%s\n", text)
	}
}

// need ranks how much attention a peer needs. A disconnected peer ranks highest, then one whose data are not UpToDate.
// A peer that is diskless on purpose ranks lowest, because it would look like a failed disk.
func need(c *control.Connection, pd *control.PeerDevice) int {
	switch {
	case c.Info.State != genl.Connected:
		return 3
	case pd.Info.PeerIntentionalDiskless:
		return 0
	case pd.Info.ReplState != genl.Established || pd.Info.DiskState != genl.UpToDate:
		return 2
	}
	return 1
}

// conn84 is the one state that 8.4 has for a connection and what runs over it.
func conn84(c *control.Connection, pd *control.PeerDevice) string {
	switch {
	case c.Info.State == genl.Connecting:
		return "WFConnection"
	case c.Info.State != genl.Connected:
		return c.Info.State.String()
	case pd.Info.ReplState == genl.Established:
		return "Connected"
	case pd.Info.ReplState == genl.Off:
		return "WFReportParams"
	}
	return pd.Info.ReplState.String()
}
