package check

import (
	"slices"
	"strings"
)

// rule says what the packages at or below a folder may import beside the standard
// library. Patterns are those of the go command: "x" is the package x, "x/..."
// also all below it. A path of this module stands without the module's name.
type rule struct {
	dir   string // folder; the longest that holds a package is its rule
	allow []string
	pure  bool // a function of its input: nothing of impure
}

// rules is the table of packages, lowest first: imports point up only. A package
// that no rule holds fails.
var rules = []rule{
	{dir: "replication/unit", pure: true},
	{dir: "internal/digests", pure: true},
	{dir: "internal/release", pure: true},
	{dir: "replication/compare", allow: []string{"replication/unit"}, pure: true},
	{dir: "replication/engine/grains", pure: true},
	{dir: "replication/checksum", allow: []string{"github.com/zeebo/xxh3", "replication/compare"}, pure: true},
	{dir: "internal/atomicfile", allow: []string{"github.com/google/renameio/v2"}},
	{dir: "internal/textfile", allow: []string{"golang.org/x/text/..."}},
	{dir: "internal/health/logbook", allow: []string{zerolog}},
	{dir: "internal/jsonform"},
	{dir: "internal/prose"},
	{dir: "internal/stored"},
	{dir: "internal/unixsock", allow: []string{unix}},
	{dir: "internal/proc/procfs"},
	{dir: "internal/filelock", allow: []string{unix}},
	{dir: "internal/folders"},
	{dir: "internal/statefile", allow: []string{unix}},
	{dir: "internal/pause"},
	{dir: "internal/pattern"},
	{dir: "ublk/uapi"},
	{dir: "ublk/uring", allow: []string{unix}},
	{dir: "transport/wire", allow: []string{"internal/release", "replication/unit"}, pure: true},

	// The core.
	{dir: "replication/state", allow: pureParts, pure: true},
	{dir: "replication/uuid", allow: pureParts, pure: true},
	{dir: "replication/bitmap", allow: pureParts, pure: true},
	{dir: "replication/actlog", allow: pureParts, pure: true},
	{dir: "replication/md", allow: append([]string{"replication/checksum"}, pureParts...), pure: true},
	{dir: "replication/internal/session", pure: true},
	{dir: "replication/internal/transfer", allow: append([]string{"replication/internal/syncrate"}, pureParts...), pure: true},
	{dir: "replication/internal/generation", allow: append([]string{"replication/internal/lostdisk", "replication/internal/nodes"}, pureParts...), pure: true},
	{dir: "replication/internal/store", allow: append([]string{"replication/internal/cluster", "replication/internal/findings", "replication/internal/nodes", "replication/internal/uuid9"}, pureParts...), pure: true},
	{dir: "replication/internal/twopc", allow: []string{"replication/internal/nodes", "replication/state", "transport/wire"}, pure: true},
	{dir: "replication/internal/kernelpeer", allow: append([]string{"transport/wire"}, standingParts...), pure: true},
	{dir: "replication/internal/cluster", allow: append([]string{"replication/internal/generation", "replication/internal/quorum", "replication/internal/record"}, standingParts...), pure: true},
	{dir: "replication", allow: append([]string{"replication/compare", "transport/wire"}, pureParts...), pure: true},

	// What does the core's I/O.
	{dir: "transport/keyring", allow: []string{unix}},
	{dir: "transport/route"},
	{dir: "transport/tcpstate", allow: []string{unix}},
	{dir: "transport/usertls"},
	{dir: "transport/lanes", allow: []string{"transport/route", "transport/usertls", unix}},
	{dir: "transport/linkspeed", allow: []string{"github.com/vishvananda/netlink", unix}},
	{dir: "transport/ktls", allow: []string{"transport/keyring", "transport/usertls", unix}},
	{dir: "replication/engine", allow: append([]string{"replication", "replication/checksum", "replication/engine/grains", "replication/compare", "transport/tcpstate", "transport/wire", "ublk/uring", unix, zerolog}, pureParts...)},
	{dir: "replication/disk", allow: []string{"replication/unit", "replication/md", "ublk/uring", unix, zerolog}},
	{dir: "replication/sim", allow: []string{"github.com/zeebo/xxh3", "internal/scrub/repair", "replication/...", "transport/wire"}},
	{dir: "transport", allow: []string{"transport/...", "internal/digests", "internal/health/logbook", "replication/unit", "ublk/uring", unix, zerolog}},
	{dir: "ublk/queue", allow: []string{"ublk/uapi", "ublk/uring", unix}},
	{dir: "ublk", allow: []string{"ublk/...", mountinfo, unix, zerolog}},

	// Chores, and the daemon's own files.
	{dir: "internal", allow: []string{"internal/...", "replication/..."}},
	{dir: "internal/cli/terminal", allow: []string{unix}},
	{dir: "internal/proc/memory", allow: []string{unix}},
	{dir: "internal/proc/systemd", allow: []string{"github.com/coreos/go-systemd/v22/dbus", "github.com/godbus/dbus/v5"}},
	{dir: "internal/proc/umh", allow: []string{unix}},
	{dir: "internal/remote", allow: []string{"internal/cli/..."}},
	{dir: "internal/ondisk/votes", allow: []string{unix}},
	{dir: "internal/ondisk/knownpeers"},
	{dir: "internal/ondisk/removed"},
	{dir: "internal/ondisk/knowndisks", allow: []string{"replication/actlog", "replication/checksum", "replication/md/...", unix}},

	// What the daemon and the tools say to each other.
	{dir: "control/internal/option"},
	{dir: "control/config/nbdconf"},
	{dir: "control/config", allow: []string{"control/internal/option", "internal/cli/build", "internal/cli/refusal", "internal/cli/spelling"}},
	{dir: "control/genl", allow: []string{"control/internal/option", "replication/state", "transport/keyring", nl}},
	{dir: "control/netlink", allow: []string{"control/genl", nl, unix}},
	{dir: "control", allow: []string{"control/...", "internal/digests", "replication/state", unix, zerolog}},
	{dir: "control/client", allow: []string{"control", "control/genl", "control/netlink"}},

	// The features. The daemon imports parts of them, which therefore have narrower rules.
	{dir: "internal/verb", allow: []string{"control/config", "internal/cli/...", "internal/health", zerolog}},
	{dir: "internal/backup", allow: toolParts},
	{dir: "internal/backup/envfile", allow: []string{"mvdan.cc/sh/v3/expand", "mvdan.cc/sh/v3/syntax"}},
	{dir: "internal/backup/restic", allow: append([]string{"github.com/hanwen/go-fuse/v2/fuse"}, toolParts...)},
	{dir: "internal/backup/restore", allow: append([]string{"replication/engine/grains"}, toolParts...)},
	{dir: "internal/backup/farcopy", allow: []string{"internal/..."}},
	{dir: "internal/gossip", allow: []string{zerolog}},
	{dir: "internal/backup/unfinished", allow: []string{"control", "internal/gossip", zerolog}},
	{dir: "internal/backup/verbs", allow: toolParts},
	{dir: "internal/checksums/salvage", allow: []string{"internal/view", "replication/unit"}},
	{dir: "internal/checksums/verbs", allow: toolParts},
	{dir: "internal/health", allow: []string{"control", "control/genl", "internal/backup/farcopy", "internal/health/logbook", "internal/scrub/rescued", "internal/service/servicefile", "replication/forecast", "replication/state"}},
	{dir: "internal/health/allnodes", allow: toolParts},
	{dir: "internal/health/machine", allow: []string{"ublk/uring", mountinfo, unix}},
	{dir: "internal/health/verbs", allow: append([]string{"control/config/nbdconf", "transport/ktls", "ublk"}, toolParts...)},
	{dir: "internal/notify", allow: toolParts},
	{dir: "internal/notify/alerts", pure: true},
	{dir: "internal/notify/notifyfile", allow: []string{unix}},
	{dir: "internal/notify/sender", allow: []string{"internal/notify/alerts", "internal/notify/notifyfile", zerolog}},
	{dir: "internal/provision", allow: append([]string{"replication/state"}, toolParts...)},
	{dir: "internal/provision/agent", allow: append([]string{"replication/disk", "transport/ktls"}, toolParts...)},
	{dir: "internal/provision/reshape", allow: []string{"replication/forecast"}, pure: true},
	{dir: "internal/scrub", allow: []string{"control", "internal/gossip", "internal/health/logbook", "internal/scrub/...", "replication/checksum", "replication/compare", "replication/unit", zerolog}},
	{dir: "internal/scrub/repair", allow: []string{"golang.org/x/sync/semaphore", "replication/compare", "replication/unit"}},
	{dir: "internal/scrub/scrubbed", allow: []string{"internal/scrub/repair", unix}},
	{dir: "internal/scrub/verbs", allow: toolParts},
	{dir: "internal/service", allow: toolParts},
	{dir: "internal/service/floating", allow: []string{"github.com/mdlayher/arp", "github.com/mdlayher/ndp", "github.com/vishvananda/netlink", unix}},
	{dir: "internal/service/promoter", allow: append([]string{mountinfo, "github.com/vishvananda/netlink/nl", "replication/state"}, toolParts...)},
	{dir: "internal/service/servicefile", allow: []string{unix}},
	{dir: "internal/splitbrain", allow: append([]string{"replication/checksum", "replication/state"}, toolParts...)},
	{dir: "internal/view", allow: []string{"internal/view/...", "replication/checksum", "replication/disk", "replication/engine/grains", "replication/unit", unix}},
	{dir: "internal/view/verbs", allow: toolParts},
	{dir: "internal/view/viewer", allow: toolParts},
	{dir: "internal/view/views", allow: []string{"internal/view/...", "replication/checksum", "replication/engine/...", "replication/unit", unix, zerolog}},
	{dir: "internal/witness", allow: []string{"internal/notify/alerts", "internal/notify/notifyfile", "internal/notify/sender", "internal/health/machine", "internal/ondisk/votes", "internal/witness/link", "replication", "replication/state", "replication/uuid", "transport/wire", unix, zerolog}},
	{dir: "internal/witness/link", allow: []string{"transport/ktls", "transport/route", "transport/tcpstate", "transport/wire", unix}},

	// The daemon, which wires all this together.
	{dir: "control/node/bind", allow: []string{"internal/proc/memory", "replication/...", "transport/...", "ublk/...", unix, zerolog}},
	{dir: "control/node/openers", allow: []string{"replication", "replication/state", "ublk/...", mountinfo, unix}},
	{dir: "control/node/internal/certs", allow: []string{"transport/ktls"}},
	{dir: "control/node/internal/journal", allow: []string{"control", "replication/unit"}},
	{dir: "control/node/internal/linkwatch", allow: []string{nl, unix, zerolog}},
	{dir: "control/node/internal/netns", allow: []string{"transport/route", mountinfo, unix}},
	{dir: "control/node/internal/syncorder", allow: []string{"control", "control/genl", "replication", zerolog}},
	{dir: "control/node/internal/frontend", allow: []string{"control/config/nbdconf", "control/node/bind", "control/node/internal/netns", "control/node/openers",
		"internal/health/machine", "internal/proc/hold", "replication/engine", "ublk/...", unix, zerolog}},
	{dir: "control/node", allow: []string{"control/...", "internal/...", "replication/...", "transport/...", "ublk/...", "github.com/vishvananda/netlink/...", unix, zerolog}},

	{dir: "cmd/urbd/internal/nbddevice", allow: []string{"github.com/vishvananda/netlink/...", unix}},
	{dir: "cmd", allow: []string{"..."}},
	{dir: "scripts", allow: []string{"..."}},
}

const (
	nl        = "github.com/vishvananda/netlink/nl"
	mountinfo = "github.com/moby/sys/mountinfo"
	unix      = "golang.org/x/sys/unix"
	zerolog   = "github.com/rs/zerolog/..."
)

// chores are at the bottom of the table: each does one thing that many packages need, and every package that is
// not pure may import them.
var chores = []string{
	"internal/atomicfile", "internal/filelock", "internal/folders", "internal/statefile", "internal/jsonform", "internal/pattern", "internal/pause", "internal/proc/procfs", "internal/prose",
	"internal/release", "internal/stored", "internal/textfile", "internal/unixsock",
}

var pureParts = []string{
	"replication/unit", "replication/state", "replication/uuid", "replication/bitmap",
	"replication/actlog", "replication/md", "replication/internal/...", "internal/release",
}

// toolParts are what the part of a feature that runs in a tool is made of. It reaches the daemon through its socket only.
var toolParts = []string{
	"internal/...", "control", "control/client", "control/config", "control/genl", "control/netlink",
	"replication/bitmap", "replication/forecast", "replication/md/...", "replication/unit", "replication/uuid", "ublk/nbd",
	"github.com/coreos/go-systemd/v22/unit", "github.com/klauspost/compress/zstd", unix, zerolog,
}

// standingParts are the values in which the rules of a cluster are written.
var standingParts = []string{
	"replication/unit", "replication/state", "replication/uuid",
	"replication/internal/nodes", "replication/internal/peerreport", "replication/internal/uuid9",
}

// impure is what a pure package must not see: clocks, files, sockets, threads,
// chance, logs, raw memory. Its tests may.
var impure = []string{
	"time", "os/...", "net/...", "sync/...", "math/rand/...", "crypto/rand", "log/...",
	"syscall", "io/ioutil", "runtime/...", "unsafe", "golang.org/x/sys/...", zerolog,
}

// testModules may be imported by every test.
var testModules = []string{"pgregory.net/rapid", "github.com/google/go-cmp/...", unix}

// ruleFor returns the rule of the package in dir.
func ruleFor(dir string) (best rule, ok bool) {
	for _, r := range rules {
		if match(r.dir+"/...", dir) && len(r.dir) >= len(best.dir) {
			best, ok = r, true
		}
	}
	return best, ok
}

// complaint returns why f, in a folder that r holds, must not import path; "" if it
// may. Tests, and the fakes that packages named ...test hold, may import anything
// of this module and testModules.
func (r rule) complaint(f *goFile, path string) string {
	test := f.test || strings.HasSuffix(f.dir, "test")
	local, ours := strings.CutPrefix(path, module+"/")
	switch {
	case !ours && standard(path):
		if r.pure && !test && matchAny(impure, path) {
			return "a pure package gets time, chance, files and sockets as events"
		}
		return ""
	case ours && (test || local == f.dir || matchAny(r.allow, local) || !r.pure && matchAny(chores, local)):
		return ""
	case !ours && (matchAny(r.allow, path) || test && matchAny(testModules, path)):
		return ""
	}
	return "imports point up the table of scripts/check/imports.go only"
}

// standard tells whether path is of the standard library: no dot in its first part.
func standard(path string) bool {
	first, _, _ := strings.Cut(path, "/")
	return !strings.Contains(first, ".")
}

// match tells whether pattern, as the go command reads it, holds path.
func match(pattern, path string) bool {
	if pattern == "..." {
		return true
	}
	if dir, all := strings.CutSuffix(pattern, "/..."); all {
		return path == dir || strings.HasPrefix(path, dir+"/")
	}
	return path == pattern
}

func matchAny(patterns []string, path string) bool {
	return slices.ContainsFunc(patterns, func(p string) bool { return match(p, path) })
}
