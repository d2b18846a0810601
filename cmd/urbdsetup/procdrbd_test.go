package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
)

// TestProcDRBD: the text is what those parse that read /proc/drbd. check_drbd takes the first
// state behind cs: and ds: and the number behind oos: of a minor; node_exporter takes words
// with one colon, of which ro: and ds: have two parts, and a minor is a number and a colon.
func TestProcDRBD(t *testing.T) {
	half, lost, alone := syncing("half"), inSyncAll("lost"), inSyncAll("alone")
	half.Devices[0].Minor, lost.Devices[0].Minor, alone.Devices[0].Minor = 2, 10, 1
	lost.Connections = append(lost.Connections, lost.Connections[0]) // of two peers the one that is gone
	lost.Connections[1].PeerNodeID = 2
	lost.Connections[1].Info = genl.ConnectionInfo{State: genl.Connecting}
	lost.Connections[1].PeerDevices = []control.PeerDevice{{Info: genl.PeerDeviceInfo{ReplState: genl.Off, DiskState: genl.DUnknown}}}
	alone.Devices[0].Disk, alone.Devices[0].Info, alone.Connections = nil, genl.DeviceInfo{}, nil
	serve(t, alone, half, lost)
	text := ok(t, "proc-drbd")
	want := `version: 8.4 (the form of this text; urbd has no kernel module)

 1: cs:Unconfigured
 2: cs:SyncSource ro:Secondary/Primary ds:UpToDate/Inconsistent C r-----
    ns:0 nr:0 dw:15 dr:10 al:40 bm:50 lo:70 pe:0 ua:0 ap:60 ep:1 wo:n oos:2097152
	[######..............]  33.3%  20.0 MiB/s  1m42s left
10: cs:WFConnection ro:Secondary/Unknown ds:UpToDate/DUnknown C r-----
    ns:0 nr:0 dw:15 dr:10 al:40 bm:50 lo:70 pe:0 ua:0 ap:60 ep:1 wo:n oos:0
`
	if text != want {
		t.Errorf("got\n%s\nwant\n%s", text, want)
	}
	if m := regexp.MustCompile(`(?m)^\s?(\d+):.* cs:(\w+)`).FindAllStringSubmatch(text, -1); len(m) != 3 {
		t.Errorf("check_drbd finds %q", m)
	}
	for word := range strings.FieldsSeq(text) {
		key, value, pair := strings.Cut(word, ":")
		if (key == "ro" || key == "ds") && pair && !strings.Contains(value, "/") {
			t.Errorf("node_exporter would fail on %q", word)
		}
	}
}
