// Package build says what a program was made of, for --version.
package build

import (
	"runtime/debug"
	"strings"

	"github.com/urbd/urbd/internal/pattern"
)

// Current is the name of the release that this tree is, or is going to be. The Makefile reads this line.
const Current = "0.6"

// earlier has the names of the releases whose programs call themselves by their commit.
var earlier = map[string]string{"de80b0e": "0.1", "32a18c2": "0.2", "7250e22": "0.3", "9bcac14": "0.4", "bec63c9": "0.5"}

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

// Name returns the name of the release that another program has given as its version. Releases before 0.4 give their
// commit. Any other version is returned as it is.
func Name(version string) string {
	commit := version
	if m := pseudo().FindStringSubmatch(version); m != nil {
		commit = m[2]
	}
	if name := earlier[commit[:min(len(commit), 7)]]; name != "" && !strings.HasSuffix(version, "dirty") {
		return name
	}
	return version
}

// byCommit matches the versions that programs before 0.4 have without a tag: their commit, or "devel".
var byCommit = pattern.Lazy(`^([0-9a-f]{7,40}(-dirty)?|devel)$`)

// before04 matches the names and tags of the releases before 0.4.
var before04 = pattern.Lazy(`^v?0\.[0-3]\b`)

// IsBefore04 reports whether the version that another program has given is that of a build before release 0.4.
// Later builds name their release, so a commit that is no release counts as older.
func IsBefore04(version string) bool {
	name := Name(version)
	return before04().MatchString(name) || byCommit().MatchString(name)
}

// Revision returns the commit, and when it was made; "" where nobody recorded it.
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
