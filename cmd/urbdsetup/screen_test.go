package main

import (
	"strings"
	"testing"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/replication/state"
)

// syncing is a resource of which a third is synchronised.
func syncing(name string) control.Resource {
	r := sample()
	r.Name = name
	r.Devices[0].Stats.Size = 3 << 21
	pd := &r.Connections[0].PeerDevices[0]
	pd.Info = genl.PeerDeviceInfo{ReplState: genl.SyncSource, DiskState: genl.Inconsistent}
	pd.Stats = genl.PeerDeviceStatistics{OutOfSync: 2 << 21, RSTotal: 3 << 21, RSDt1Ms: 1000, RSDb1Sectors: 20 << 11}
	return r
}

func inSyncAll(name string) control.Resource {
	r := sample()
	r.Name = name
	r.Connections[0].PeerDevices[0] = control.PeerDevice{Conf: control.NewPeerDeviceConf(), Info: genl.PeerDeviceInfo{ReplState: genl.Established, DiskState: genl.UpToDate}}
	return r
}

func TestScreen(t *testing.T) {
	lost := inSyncAll("lost")
	lost.Connections[0].Info.State = genl.Connecting
	lost.Connections[0].Facts = genl.ConnectionFacts{Cause: state.CauseNobodyListens, Reason: "connection refused"}
	all := []control.Resource{inSyncAll("fine"), syncing("half"), lost}
	s := &screen{width: 100, height: 20}
	want := `now   resources: 3, to look at: 1, being repaired: 1

lost  Secondary   0:UpToDate
  some-peer  Connecting
    ! some-peer is not connected: connection refused. This node has the only good copy in reach. If
      its disk fails, data may be lost. Without quorum or fencing, writing on both sides leads to a
      split brain. Nobody listens there: the resource is down or StandAlone on some-peer, or the
      port differs. Run on some-peer: urbdadm health lost
half  Secondary   0:UpToDate
  some-peer  Primary   0:Inconsistent
    0: SyncSource [######..............]  33.3%  20.0 MiB/s  1m42s left
    - The resync of half/0 from this node to some-peer has 2 GiB to go. It runs at 20 MiB/s, and
      ends in about 103 s. No option of this node limits it: the disks, the network, or
      applications or options on some-peer set the pace. This node has the only good copy in reach.
      If its disk fails, data may be lost.
fine  Secondary   0:UpToDate
  some-peer  Primary   0:UpToDate`
	if got := strings.Join(s.lines("now", all), "\n"); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
	for height := 3; height < 19; height++ {
		s.height = height
		got := s.lines("now", all)
		if len(got) > height {
			t.Errorf("%d lines on a screen of %d", len(got), height)
		}
		if whole := height >= 17; whole == strings.Contains(got[len(got)-1], "more") {
			t.Errorf("a screen of %d ends with %q", height, got[len(got)-1])
		}
	}
}

// No line is longer than the terminal is wide, which would break a word in two.
func TestScreenBreaksLinesBetweenWords(t *testing.T) {
	r := inSyncAll("r0")
	r.Connections[0].PeerDevices[0].Info.DiskState = genl.Diskless
	for width := 50; width < 100; width++ {
		lines := (&screen{width: width, height: 40}).lines("now", []control.Resource{r})
		if !strings.Contains(lines[0], "to look at: 1") {
			t.Fatalf("a peer without its disk gives the title %q", lines[0])
		}
		for _, line := range lines {
			if len(line) >= width {
				t.Fatalf("%q on a terminal of %d columns", line, width)
			}
		}
	}
}

// Writes during a resync can leave more to do than there was at its start.
func TestDoneOfAResyncThatHasGrown(t *testing.T) {
	r := syncing("r0")
	r.Connections[0].PeerDevices[0].Stats.OutOfSync = 4 << 21
	serve(t, r)
	if text := ok(t, "status"); !strings.Contains(text, "done:0.00") {
		t.Error(text)
	}
	if text := ok(t, "status", "--json"); !strings.Contains(text, `"percent-resync-done": 0.00`) || !strings.Contains(text, `"db/dt [MiB/s]": 0.00`) {
		t.Error(text)
	}
}
