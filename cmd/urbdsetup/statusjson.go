package main

import (
	"fmt"
	"io"
	"math"
	"strings"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
)

// statusJSON writes the JSON by hand, so that it equals drbdsetup's byte for byte. The order of keys, "} ]" on one
// line, and a trailing space on the line of connection-state are part of the format. Keys that only urbd has are
// written only when they have a value.
func statusJSON(w io.Writer, tree []control.Resource) {
	fmt.Fprintln(w, "[")
	for i := range tree {
		if i > 0 {
			fmt.Fprintln(w, ",")
		}
		jsonResource(w, &tree[i])
	}
	if len(tree) > 0 {
		fmt.Fprintln(w)
	}
	fmt.Fprint(w, "]\n\n")
}

// fields prints "key": value lines at an indentation, with a comma behind each but
// the last unless more is to come.
func fields(w io.Writer, indent int, more bool, pairs ...any) {
	for i := 0; i < len(pairs); i += 2 {
		comma := ","
		if i+2 == len(pairs) && !more {
			comma = ""
		}
		fmt.Fprintf(w, "%*s\"%s\": %s%s\n", indent, "", pairs[i], jsonValue(pairs[i+1]), comma)
	}
}

func jsonValue(v any) string {
	switch v := v.(type) {
	case float64:
		return fmt.Sprintf("%.2f", v)
	case fmt.Stringer:
		return jsonString(v.String())
	case string:
		return jsonString(v)
	}
	return fmt.Sprint(v)
}

// jsonString returns s as a JSON string. Beyond what the function quote does, it escapes control characters, and
// replaces bytes that are not UTF-8.
func jsonString(s string) string {
	var b strings.Builder
	for _, r := range quote(s) { // yields U+FFFD for such a byte
		if r < ' ' {
			fmt.Fprintf(&b, `\u%04x`, r)
		} else {
			b.WriteRune(r)
		}
	}
	return b.String()
}

// quote puts s in double quotes, and escapes backslashes and quotes. JSON and the configuration language both need
// that.
func quote(s string) string {
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(s) + `"`
}

// array prints "key": [ item, item ] with the closing bracket on the last line.
func array(w io.Writer, indent int, key string, n int, item func(int)) {
	fmt.Fprintf(w, "%*s\"%s\": [\n", indent, "", key)
	for i := range n {
		if i > 0 {
			fmt.Fprintln(w, ",")
		}
		item(i)
	}
	fmt.Fprint(w, " ]")
}

func jsonResource(w io.Writer, r *control.Resource) {
	i := &r.Info
	fmt.Fprintln(w, "{")
	fields(w, 2, true,
		"name", r.Name, "node-id", r.Opts.NodeID, "role", i.Role,
		"suspended", suspended(i), "suspended-user", i.Susp, "suspended-no-data", i.SuspNoD,
		"suspended-fencing", i.SuspFen, "suspended-quorum", i.SuspQuorum,
		"force-io-failures", i.FailIO, "write-ordering", writeOrdering(r.Stats.WriteOrdering))
	array(w, 2, "devices", len(r.Devices), func(i int) { jsonDevice(w, &r.Devices[i]) })
	fmt.Fprintln(w, ",")
	array(w, 2, "connections", len(r.Connections), func(i int) { jsonConnection(w, r, &r.Connections[i]) })
	fmt.Fprint(w, "\n}")
}

func jsonDevice(w io.Writer, d *control.Device) {
	s := &d.Stats
	fmt.Fprintln(w, "    {")
	if s.Socket != "" {
		fields(w, 6, true, "socket", s.Socket)
	}
	if s.Guarantee != "" { // It names the guarantees that the volume has: "urbd", "drbd" or "none".
		fields(w, 6, true, "promise", s.Guarantee)
	}
	if s.NoRecord != "" { // It says why the volume has only DRBD's guarantees.
		fields(w, 6, true, "promise-why", s.NoRecord)
	}
	if s.RefusedWrites > 0 {
		fields(w, 6, true, "refused-writes", s.RefusedWrites)
	}
	fields(w, 6, false,
		"volume", d.Volume, "minor", d.Minor, "disk-state", d.Info.DiskState,
		"client", d.Info.IntentionalDiskless, "open", d.Info.IsOpen, "quorum", d.Info.HasQuorum,
		"size", s.Size/2, "read", s.Read/2, "written", s.Write/2,
		"al-writes", s.ALWrites, "bm-writes", s.BMWrites,
		"upper-pending", s.UpperPending, "lower-pending", s.LowerPending)
	fmt.Fprint(w, "    }")
}

func jsonConnection(w io.Writer, r *control.Resource, c *control.Connection) {
	fmt.Fprintln(w, "    {")
	fields(w, 6, true, "peer-node-id", c.PeerNodeID, "name", c.Net.Name)
	fmt.Fprintf(w, "      \"connection-state\": \"%v\", \n", c.Info.State)
	if c.Stats.Why != "" {
		fields(w, 6, true, "why", c.Stats.Why)
	}
	if at := c.Stats.CertificateExpires; at != 0 {
		fields(w, 6, true, "certificate-expires", time.Unix(int64(at), 0).UTC().Format(time.RFC3339))
	}
	if c.Stats.TLSWarning != "" {
		fields(w, 6, true, "tls-warning", c.Stats.TLSWarning)
	}
	fields(w, 6, true,
		"congested", c.Stats.Congested, "peer-role", c.Info.Role, "tls", c.Net.TLS || c.Stats.Encrypted,
		"ap-in-flight", c.Stats.APInFlight, "rs-in-flight", c.Stats.RSInFlight)
	array(w, 6, "paths", len(c.Paths), func(i int) { jsonPath(w, &c.Paths[i]) })
	fmt.Fprintln(w, ",")
	array(w, 6, "peer_devices", len(c.PeerDevices), func(i int) {
		pd := &c.PeerDevices[i]
		jsonPeerDevice(w, r.Device(pd.Volume), pd)
	})
	fmt.Fprint(w, "\n    }")
}

func jsonPath(w io.Writer, p *control.PathState) {
	fmt.Fprintln(w, "        {")
	jsonHost(w, 10, "this_host", p.MyAddr, ",")
	jsonHost(w, 10, "remote_host", p.PeerAddr, ",")
	fields(w, 10, false, "established", p.Established)
	fmt.Fprint(w, "        }")
}

func jsonHost(w io.Writer, indent int, key string, a genl.Addr, comma string) {
	fmt.Fprintf(w, "%*s\"%s\": {\n", indent, "", key)
	fields(w, indent+2, false, "address", a.Addr().String(), "port", a.Port(), "family", a.Family())
	fmt.Fprintf(w, "%*s}%s\n", indent, "", comma)
}

func jsonPeerDevice(w io.Writer, d *control.Device, pd *control.PeerDevice) {
	i, s := &pd.Info, &pd.Stats
	details := detailed(s)
	fmt.Fprintln(w, "        {")
	if s.QuorumWithoutUs != "" {
		fields(w, 10, true, "quorum-without-this-node", s.QuorumWithoutUs)
	}
	if s.Found != 0 {
		fields(w, 10, true, "found-by-verify", s.Found/2)
	}
	if s.StillCounts { // The absent peer's disk is shown as Outdated, but still counts as a missing vote.
		fields(w, 10, true, "still-counts-for-quorum", true)
	}
	fields(w, 10, details || resyncWithoutDetails(pd),
		"volume", pd.Volume, "replication-state", i.ReplState, "peer-disk-state", i.DiskState,
		"peer-client", i.PeerIntentionalDiskless, "resync-suspended", resyncSuspended(i),
		"received", s.Received/2, "sent", s.Sent/2, "out-of-sync", s.OutOfSync/2,
		"pending", s.Pending, "unacked", s.Unacked,
		"has-sync-details", details, "has-online-verify-details", details && s.OVLeft != 0,
		"percent-in-sync", inSync(d, s))
	if details {
		jsonSyncDetails(w, s)
	}
	if done, ok := donePercent(d, pd); ok {
		fields(w, 10, false, "percent-resync-done", done)
	}
	fmt.Fprint(w, "        }")
}

func jsonSyncDetails(w io.Writer, s *genl.PeerDeviceStatistics) {
	fields(w, 10, true,
		"rs-total", s.RSTotal, "rs-dt-start-ms", s.RSDtStartMs, "rs-paused-ms", s.RSPausedMs,
		"rs-dt0-ms", s.RSDt0Ms, "rs-db0-sectors", s.RSDb0Sectors,
		"rs-dt1-ms", s.RSDt1Ms, "rs-db1-sectors", s.RSDb1Sectors)
	if s.OVLeft != 0 {
		fields(w, 10, true,
			"ov-start-sector", s.OVStartSector, "ov-stop-sector", int64(s.OVStopSector),
			"ov-position", s.OVPosition, "ov-left", s.OVLeft, "ov-skipped", s.OVSkipped)
	} else {
		fields(w, 10, true, "rs-failed", s.ResyncFailed, "rs-same-csum", s.RSSameCsum)
	}
	const stalled = 987654321
	seconds := eta(s)
	if math.IsNaN(seconds) {
		seconds = stalled
	}
	fields(w, 10, true,
		"want", float64(s.RSCSyncRate)/1024,
		"db0/dt0 [MiB/s]", mibPerSecond(s.RSDb0Sectors, s.RSDt0Ms),
		"db1/dt1 [MiB/s]", mibPerSecond(s.RSDb1Sectors, s.RSDt1Ms))
	fmt.Fprintf(w, "          \"estimated-seconds-to-finish\": %.0f,\n", seconds)
	// behind returns the sectors that are done.
	fields(w, 10, true, "db/dt [MiB/s]", mibPerSecond(behind(s), s.RSDtStartMs-s.RSPausedMs))
}
