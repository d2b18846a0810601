// Package build has the version and the commit of the running program, for --version.
package build

import (
	"runtime/debug"
	"strings"

	"github.com/urbd/urbd/internal/pattern"
)

// Current is the name of the release that this tree is, or is going to be. The Makefile reads this line.
const Current = "0.7"

// Version returns given, which is what the Makefile has passed to the linker. go install passes nothing. The
// version is then the tag that the go command has recorded, or else Current and the commit.
func Version(given string) string {
	if given != "" && given != "devel" {
		return given
	}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return Current
	}
	return versionOf(info)
}

func versionOf(info *debug.BuildInfo) string {
	if v := info.Main.Version; strings.HasPrefix(v, "v") && !pseudo().MatchString(v) {
		return v[1:]
	}
	if revision, _ := revisionOf(info); revision != "" {
		return Current + "+g" + revision[:min(len(revision), 8)]
	}
	return Current
}

// Revision returns the commit and its time. Both are empty if the build has not recorded them.
func Revision() (revision, at string) {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return "", ""
	}
	return revisionOf(info)
}

// pseudo matches the version of a commit without a tag.
var pseudo = pattern.Lazy(`[-.](\d{14})-([0-9a-f]{12})(\+|$)`)

func revisionOf(info *debug.BuildInfo) (revision, at string) {
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			revision = s.Value
		case "vcs.time":
			at = s.Value
		}
	}
	if m := pseudo().FindStringSubmatch(info.Main.Version); revision == "" && m != nil {
		return m[2], m[1]
	}
	if revision == "" && strings.HasPrefix(info.Main.Version, "v") {
		return info.Main.Version, "" // a tag names a commit too
	}
	return revision, at
}
