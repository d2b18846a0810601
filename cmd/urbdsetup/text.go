package main

import (
	"fmt"
	"math"
	"strings"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
)

// This file formats the values that status and events2 have in common, as drbdsetup writes them. The daemon counts in
// sectors, and the output is mostly in KiB.

func yesNo(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}

// list joins the words that are not empty with commas, and returns none if there are no such words.
func list(none string, words ...string) string {
	var set []string
	for _, w := range words {
		if w != "" {
			set = append(set, w)
		}
	}
	if len(set) == 0 {
		return none
	}
	return strings.Join(set, ",")
}

// when returns word if on is true, and else "".
func when(on bool, word string) string {
	if on {
		return word
	}
	return ""
}

func suspended(i *genl.ResourceInfo) bool { return i.Susp || i.SuspNoD || i.SuspFen || i.SuspQuorum }

func suspendedText(i *genl.ResourceInfo) string {
	return list("no", when(i.Susp, "user"), when(i.SuspNoD, "no-data"), when(i.SuspFen, "fencing"), when(i.SuspQuorum, "quorum"))
}

func resyncSuspended(i *genl.PeerDeviceInfo) string {
	return list("no", when(i.SuspUser != 0, "user"), when(i.SuspPeer != 0, "peer"),
		when(i.SuspDependency != 0, "dependency"), when(i.SuspMaxParallel != 0, "max-parallel"))
}

func writeOrdering(n uint32) string {
	if int(n) < len(genl.WriteOrderings) {
		return genl.WriteOrderings[n]
	}
	return "?"
}

func backingDev(i *genl.DeviceInfo) string {
	if i.BackingDevPath == "" {
		return "none"
	}
	return i.BackingDevPath
}

// deviceStatistics lists the words of a device. With an older state, al-suspended
// is listed only if it differs.
func deviceStatistics(old, s *genl.DeviceStatistics, verbose bool) []string {
	if !verbose {
		return []string{fmt.Sprintf("read:%d", s.Read/2), fmt.Sprintf("written:%d", s.Write/2)}
	}
	out := []string{
		fmt.Sprintf("size:%d", s.Size/2),
		fmt.Sprintf("read:%d", s.Read/2),
		fmt.Sprintf("written:%d", s.Write/2),
		fmt.Sprintf("al-writes:%d", s.ALWrites),
		fmt.Sprintf("bm-writes:%d", s.BMWrites),
		fmt.Sprintf("upper-pending:%d", s.UpperPending),
		fmt.Sprintf("lower-pending:%d", s.LowerPending),
	}
	if old == nil || old.ALSuspended != s.ALSuspended {
		out = append(out, "al-suspended:"+yesNo(s.ALSuspended))
	}
	return out
}

// blockedText is empty if there is nothing to say.
func blockedText(old, s *genl.DeviceStatistics, verbose bool) string {
	same := old != nil && old.UpperBlocked == s.UpperBlocked && old.LowerBlocked == s.LowerBlocked
	if same || !verbose && !s.UpperBlocked && !s.LowerBlocked {
		return ""
	}
	return list("no", when(s.UpperBlocked, "upper"), when(s.LowerBlocked, "lower"))
}

// connectionStatistics lists congested only if it differs from an older state.
func connectionStatistics(old, s *genl.ConnectionStatistics) []string {
	var out []string
	if old == nil || old.Congested != s.Congested {
		out = append(out, "congested:"+yesNo(s.Congested))
	}
	return append(out, fmt.Sprintf("ap-in-flight:%d", s.APInFlight), fmt.Sprintf("rs-in-flight:%d", s.RSInFlight))
}

// detailed reports whether the daemon knows how far a resync or verify has come.
func detailed(s *genl.PeerDeviceStatistics) bool {
	return s.RSTotal != 0 && s.RSTotal != genl.RSNoDetails
}

// togo is how many sectors a resync or verify still has to look at.
func togo(s *genl.PeerDeviceStatistics) uint64 {
	if s.OVLeft != 0 {
		return s.OVLeft
	}
	return s.OutOfSync - min(s.OutOfSync, s.ResyncFailed)
}

// behind returns how many sectors a resync or verify has done. That is 0 if writes during a resync have left more to do
// than there was at its start.
func behind(s *genl.PeerDeviceStatistics) uint64 { return s.RSTotal - min(s.RSTotal, togo(s)) }

// donePercent says how far a resync or verify has come, if that is known. Without
// details it is how much of the device is in sync.
func donePercent(d *control.Device, pd *control.PeerDevice) (float64, bool) {
	s := &pd.Stats
	switch {
	case detailed(s):
		return 100 * float64(behind(s)) / float64(s.RSTotal), true
	case resyncWithoutDetails(pd):
		return inSync(d, s), true
	}
	return 0, false
}

func resyncWithoutDetails(pd *control.PeerDevice) bool {
	repl := pd.Info.ReplState
	return pd.Stats.RSTotal == genl.RSNoDetails && repl.Syncing() && !repl.Verifying()
}

// inSync is the percentage of the device that is in sync, 0 if it has no size.
func inSync(d *control.Device, s *genl.PeerDeviceStatistics) float64 {
	if d == nil || d.Stats.Size == 0 {
		return 0
	}
	return 100 * (1 - float64(s.OutOfSync)/float64(d.Stats.Size))
}

// mibPerSecond is what sectors in ms milliseconds make.
func mibPerSecond(sectors, ms uint64) float64 {
	return float64(int64(sectors)) / float64(max(ms, 1)) * 1000 / 2048
}

// peerDeviceStatistics lists the words behind received:.
func peerDeviceStatistics(s *genl.PeerDeviceStatistics, verbose int) []string {
	out := []string{fmt.Sprintf("received:%d", s.Received/2), fmt.Sprintf("sent:%d", s.Sent/2)}
	if verbose > 0 || s.OutOfSync != 0 {
		out = append(out, fmt.Sprintf("out-of-sync:%d", s.OutOfSync/2))
	}
	if verbose == 0 {
		return out
	}
	out = append(out, fmt.Sprintf("pending:%d", s.Pending), fmt.Sprintf("unacked:%d", s.Unacked))
	if !detailed(s) {
		return out
	}
	if verbose > 1 {
		out = append(out, syncDetails(s)...)
	}
	return append(out, fmt.Sprintf("dbdt1:%.2f", mibPerSecond(s.RSDb1Sectors, s.RSDt1Ms)), "eta:"+etaText(s))
}

// eta is the expected number of seconds until a resync ends, NaN while it stalls.
func eta(s *genl.PeerDeviceStatistics) float64 {
	if int64(s.RSDb1Sectors) <= 0 {
		return math.NaN()
	}
	return float64(max(s.RSDt1Ms, 1)) / 1000 * float64(togo(s)) / float64(s.RSDb1Sectors)
}

func etaText(s *genl.PeerDeviceStatistics) string {
	e := eta(s)
	if math.IsNaN(e) {
		return "nan"
	}
	return fmt.Sprintf("%.0f", e)
}

func syncDetails(s *genl.PeerDeviceStatistics) []string {
	out := []string{
		fmt.Sprintf("rs-total:%d", s.RSTotal),
		fmt.Sprintf("rs-dt-start-ms:%d", s.RSDtStartMs), fmt.Sprintf("rs-paused-ms:%d", s.RSPausedMs),
		fmt.Sprintf("rs-dt0-ms:%d", s.RSDt0Ms), fmt.Sprintf("rs-db0-sectors:%d", s.RSDb0Sectors),
		fmt.Sprintf("rs-dt1-ms:%d", s.RSDt1Ms), fmt.Sprintf("rs-db1-sectors:%d", s.RSDb1Sectors),
	}
	if s.OVLeft != 0 {
		out = append(out,
			fmt.Sprintf("ov-start-sector:%d", s.OVStartSector), fmt.Sprintf("ov-stop-sector:%d", s.OVStopSector),
			fmt.Sprintf("ov-position:%d", s.OVPosition), fmt.Sprintf("ov-left:%d", s.OVLeft),
			fmt.Sprintf("ov-skipped:%d", s.OVSkipped))
	} else {
		out = append(out, fmt.Sprintf("rs-failed:%d", s.ResyncFailed), fmt.Sprintf("rs-same-csum:%d", s.RSSameCsum))
	}
	if s.RSCSyncRate != 0 {
		out = append(out, fmt.Sprintf("want:%.2f", float64(s.RSCSyncRate)/1024))
	}
	return append(out,
		fmt.Sprintf("dbdt:%.2f", mibPerSecond(behind(s), s.RSDtStartMs-s.RSPausedMs)),
		fmt.Sprintf("dbdt0:%.2f", mibPerSecond(s.RSDb0Sectors, s.RSDt0Ms)))
}
