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
	{dir: "internal/mend/look", allow: []string{"replication/unit"}, pure: true},
	{dir: "internal/view/grains", pure: true},
	{dir: "ublk/uapi"},
	{dir: "ublk/uring", allow: []string{unix}},
	{dir: "transport/wire", allow: []string{"replication/unit"}, pure: true},

	{dir: "replication/state", allow: pureParts, pure: true},
	{dir: "replication/uuid", allow: pureParts, pure: true},
	{dir: "replication/bitmap", allow: pureParts, pure: true},
	{dir: "replication/actlog", allow: pureParts, pure: true},
	{dir: "replication/md", allow: pureParts, pure: true},
	{dir: "replication/internal/session", pure: true},
	{dir: "replication/internal/transfer", allow: append([]string{"replication/internal/syncrate"}, pureParts...), pure: true},
	{dir: "replication/internal/lineage", allow: append([]string{"replication/internal/lostdisk", "replication/internal/nodes"}, pureParts...), pure: true},
	{dir: "replication/internal/store", allow: append([]string{"replication/internal/cluster", "replication/internal/findings", "replication/internal/nodes", "replication/internal/uuid9"}, pureParts...), pure: true},
	{dir: "replication/internal/twopc", allow: []string{"replication/internal/nodes", "replication/state", "transport/wire"}, pure: true},
	{dir: "replication/internal/kernelpeer", allow: append([]string{"transport/wire"}, standingParts...), pure: true},
	{dir: "replication/internal/cluster", allow: append([]string{"replication/internal/lineage", "replication/internal/quorum", "replication/internal/record"}, standingParts...), pure: true},
	{dir: "replication", allow: append([]string{"internal/mend/look", "transport/wire"}, pureParts...), pure: true},

	{dir: "replication/engine", allow: append([]string{"internal/mend/look", "internal/net/tcpstate", "internal/view/grains", "replication", "transport/wire", "ublk/uring", unix, zerolog}, pureParts...)},
	{dir: "replication/disk", allow: []string{"replication/unit", "replication/md", "ublk/uring", unix, zerolog}},
	{dir: "replication/sim", allow: []string{"internal/mend/...", "replication/...", "transport/wire"}},
	{dir: "transport", allow: []string{"transport/...", "internal/digests", "internal/net/ktls", "internal/net/lanes", "internal/net/relay", "internal/net/route", "replication/unit", "ublk/uring", unix, zerolog}},
	{dir: "control/node/bind", allow: []string{"internal/net/lanes", "internal/proc/memory", "replication/...", "transport/...", "ublk/...", unix, zerolog}},
	{dir: "ublk/queue", allow: []string{"ublk/uapi", "ublk/uring", unix}},
	{dir: "ublk", allow: []string{"ublk/...", unix, zerolog}},

	{dir: "control/internal/option"},
	{dir: "control/internal/purpose"},
	{dir: "control/config", allow: []string{"control/internal/option", "internal/cli/build", "internal/cli/refusal", "internal/cli/spelling"}},
	{dir: "control/genl", allow: []string{"control/internal/option", "internal/net/keyring", nl}},
	{dir: "control/netlink", allow: []string{"control/genl", nl, unix}},
	{dir: "internal", allow: []string{"internal/...", "replication/..."}},
	{dir: "internal/view", allow: []string{"internal/view/...", "replication/disk", unix}},
	{dir: "internal/proc/memory", allow: []string{unix}},
	{dir: "internal/ondisk/votes", allow: []string{unix}},
	{dir: "internal/ondisk/servicefile", allow: []string{unix}},
	{dir: "internal/ondisk/scrubbed", allow: []string{"internal/mend", unix}},
	{dir: "internal/ondisk/knowndisks", allow: []string{"replication/actlog", "replication/md/...", unix}},
	{dir: "internal/net/lanes", allow: []string{"internal/net/route", unix}},
	{dir: "internal/net/tcpstate", allow: []string{unix}},
	{dir: "internal/health", allow: []string{"control", "control/genl", "internal/logbook", "internal/ondisk/farcopy", "internal/ondisk/servicefile", "replication/forecast"}},
	{dir: "internal/machine", allow: []string{"ublk/uring", unix}},
	{dir: "internal/net/linkspeed", allow: []string{"github.com/vishvananda/netlink", unix}},
	{dir: "internal/net/keyring", allow: []string{unix}},
	{dir: "internal/net/floating", allow: []string{"github.com/mdlayher/arp", "github.com/mdlayher/ndp", "github.com/vishvananda/netlink", unix}},
	{dir: "internal/net/relay", allow: []string{unix}},
	{dir: "internal/net/ktls", allow: []string{"internal/net/keyring", "internal/net/relay", unix}},
	{dir: "cmd/urbd/internal/nbddevice", allow: []string{"github.com/vishvananda/netlink/...", unix}},
	{dir: "internal/openers", allow: []string{"replication", "replication/state", "ublk/...", unix}},
	{dir: "internal/cli/terminal", allow: []string{unix}},
	{dir: "internal/proc/umh", allow: []string{unix}},
	{dir: "internal/cli/tree", allow: []string{"control", "control/genl", "control/netlink"}},
	{dir: "control/node/internal/certs", allow: []string{"internal/net/ktls"}},
	{dir: "control/node/internal/journal", allow: []string{"control", "replication/unit"}},
	{dir: "control/node/internal/linkwatch", allow: []string{nl, unix, zerolog}},
	{dir: "control/node/internal/netns", allow: []string{"control/node/internal/journal", "internal/net/route", unix}},
	{dir: "control/node/internal/scrub", allow: []string{"control", "internal/mend/...", "internal/ondisk/scrubbed", "replication/unit", zerolog}},
	{dir: "control/node/internal/views", allow: []string{"internal/view/...", "replication/engine", unix, zerolog}},
	{dir: "control/node/internal/syncorder", allow: []string{"control", "control/genl", "replication", zerolog}},
	{dir: "control/node/internal/frontend", allow: []string{"control/node/bind", "control/node/internal/netns", "internal/machine", "internal/nbdconf",
		"internal/openers", "internal/proc/hold", "replication/engine", "ublk/...", unix, zerolog}},
	{dir: "control/node", allow: []string{"control/...", "internal/...", "replication/...", "transport/...", "ublk/...", "github.com/vishvananda/netlink/...", unix, zerolog}},
	{dir: "control", allow: []string{"control/...", "internal/digests", "replication/state", unix, zerolog}},
	{dir: "cmd/urbdadm/internal/reshape", allow: []string{"replication/forecast"}, pure: true},
	{dir: "cmd", allow: []string{"..."}},
	{dir: "scripts", allow: []string{"..."}},
}

const (
	nl      = "github.com/vishvananda/netlink/nl"
	unix    = "golang.org/x/sys/unix"
	zerolog = "github.com/rs/zerolog/..."
)

var pureParts = []string{
	"replication/unit", "replication/state", "replication/uuid", "replication/bitmap",
	"replication/actlog", "replication/md", "replication/internal/...",
}

// standingParts are the values in which the rules of a cluster are written.
var standingParts = []string{
	"replication/unit", "replication/state", "replication/uuid",
	"replication/internal/nodes", "replication/internal/standing", "replication/internal/uuid9",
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
	case ours && (test || local == f.dir || matchAny(r.allow, local)):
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
