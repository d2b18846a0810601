package sim

import (
	"slices"
	"strings"

	"github.com/urbd/urbd/replication"
)

// claims lists the cases that full runs must cover, besides each kind of fault and each event of a request. A test of
// the fixed seeds fails if one of these cases never happened. A claim is a prefix of a name in a Coverage, except that
// a "uuid rule" must match in full.
var claims = []string{
	"handshake judged by the table",
	"uuid rule 10", "uuid rule 40", "uuid rule 41", "uuid rule 50", "uuid rule 70",

	"role Secondary -> Primary", "role Primary -> Secondary",
	"conn Connected -> Disconnecting", "conn Connected -> BrokenPipe", "conn Connected -> NetworkFailure",
	"conn Connected -> ProtocolError", "conn Connected -> TearDown", "conn Connected -> Timeout",
	"disk UpToDate -> Failed", "disk Inconsistent -> Failed", "disk UpToDate -> Detaching", "disk Failed -> Diskless",
	"disk Attaching -> Negotiating", "disk Negotiating -> UpToDate", "disk UpToDate -> Outdated", "disk Inconsistent -> UpToDate",
	"repl Off -> WFBitMapS", "repl Off -> WFBitMapT", "repl WFBitMapT -> WFSyncUUID", "repl WFBitMapS -> SyncSource",
	"repl WFSyncUUID -> SyncTarget", "repl SyncSource -> PausedSyncS", "repl SyncTarget -> PausedSyncT",
	"repl SyncSource -> Established", "repl SyncTarget -> Established", "repl SyncTarget -> Off", "repl SyncSource -> Off",
	"repl Established -> VerifyS", "repl Established -> VerifyT", "repl Established -> StartingSyncS", "repl Established -> StartingSyncT",
	"repl Established -> Ahead", "repl Established -> Behind", "repl Ahead -> SyncSource", "repl Behind -> SyncTarget",
	"repl SyncSource -> Ahead", "repl Ahead -> Off", "repl VerifyS -> Off", "repl VerifyT -> Off",

	"kill, power cut true, devices stay false", "kill, power cut false, devices stay false", "kill, power cut false, devices stay true",
	"reissued write", "reissued flush", "reissued discard", "devices given up", "fenced before fail-over",
	"error read", "error write", "error flush", "error discard", "error of bad sectors, read", "error of bad sectors, write",
	"error for want of space", "error of meta data", "a bit flipped", "link cut", "link reset",
	"handler fence-peer", "handler split-brain", "handler local-io-error", "errno write", "errno read",
	"sent P_ZEROES", "sent P_TRIM", "sent P_OUT_OF_SYNC", "sent P_NEG_ACK", "sent P_RECV_ACK", "sent P_COMPRESSED_BITMAP",
	"a disk opened late", "promoted without a disk", "a detach, a broken network, a dead peer", "a detach, a broken network, an attach",
	"a volume made anew", "two Primaries", "a Primary gave in", "sent P_SUPERSEDED", "sent P_RETRY_WRITE",
	"sent P_BITMAP", "sent P_CSUM_RS_REQUEST", "sent P_RS_THIN_REQ", "sent P_RS_DEALLOCATED",
	"a hole found in the map", "a target with old data",
}

// claims9 lists what runs in DRBD 9's dialect must cover. It has only the cases that are special to that dialect.
var claims9 = []string{
	"handshake rule just-created-both", "handshake rule just-created-self", "handshake rule reconnected", "handshake rule crashed-primary",
	"handshake rule both-off", "handshake rule bitmap-peer", "handshake rule bitmap-self",
	"handshake rule sync-source-missed-finish", "handshake rule sync-target-peer-missed-finish",
	"sent P_TWOPC_PREPARE", "sent P_TWOPC_COMMIT", "sent P_TWOPC_ABORT", "sent P_TWOPC_YES", "sent P_TWOPC_NO", "sent P_TWOPC_RETRY",
	"sent P_UUIDS110", "sent P_CURRENT_UUID", "sent P_DAGTAG", "sent P_PEER_ACK", "sent P_DISCONNECT", "sent P_RS_CANCEL", "sent P_RS_SPLIT",
	"repl WFBitMapT -> SyncTarget", "repl Ahead -> SyncSource", "repl Behind -> SyncTarget",
}

// boldClaims lists the cases that the bold runs of a pair must cover at every protocol level, besides each venture.
var boldClaims = []string{
	"taken down in order", "handed over under open devices", "an engine died while it resumed", "a disk replaced",
	"a peer removed and added", "a disk error and a broken network", "fence-peer failed",
}

// notClaimed lists the request events that a run need not cover. The core sends requests again without applying the
// event RESEND, so that event is never counted.
var notClaimed = []string{"RESEND"}

// UnmetAt returns the claimed cases that never happened in a series of runs at a protocol level.
func UnmetAt(level uint32, c Coverage) (unmet []string) {
	all := slices.Clone(boldClaims)
	for i := range ventures {
		all = append(all, "venture "+ventures[i].name)
	}
	if level >= 118 {
		return c.lacks(append(all, claims9...))
	}
	all = append(all, claims...)
	for _, f := range Faults() {
		all = append(all, "fault "+f)
	}
	for _, ev := range replication.RequestEvents() {
		if !slices.Contains(notClaimed, ev) {
			all = append(all, "request "+ev+" in ")
		}
	}
	return c.lacks(all)
}

func (c Coverage) lacks(claims []string) (unmet []string) {
	for _, claim := range claims {
		if !c.hit(claim) {
			unmet = append(unmet, claim)
		}
	}
	return unmet
}

func (c Coverage) hit(claim string) bool {
	for name, n := range c {
		if n > 0 && (name == claim || strings.HasPrefix(name, claim) && !strings.HasPrefix(claim, "uuid rule")) {
			return true
		}
	}
	return false
}
