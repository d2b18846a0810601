package gotool

import (
	"context"
	"fmt"
	"os"
	"os/exec"
)

// These are the commits that releases came from.
const (
	Release01 = "de80b0e"
	Release02 = "32a18c2"
	Release03 = "7250e22c"
	Release04 = "9bcac146"
	Release05 = "bec63c9d"
	Release06 = "7d9f4686"
)

// Releases lists them, the oldest first. CHANGELOG.md has their names. This tree has to open what any of them has stored.
var Releases = []string{Release01, Release02, Release03, Release04, Release05, Release06}

// Upgradable are the releases that this tree has to run beside, take over from, and hand back to.
var Upgradable = Releases[5:]

// HasCommit tells whether the checkout has a commit: a shallow one may not.
func HasCommit(commit string) bool {
	return exec.Command("git", "cat-file", "-e", commit+"^{commit}").Run() == nil
}

// NeedsReleases reports whether a checkout that lacks the commit of a release fails its tests, as it does under CI.
// Elsewhere those tests are skipped.
func NeedsReleases() bool { return os.Getenv("CI") != "" }

// MissingRelease says what to do about a checkout that lacks the commit of a release.
func MissingRelease(commit string) error {
	return fmt.Errorf("this checkout does not have the commit %s, so that release cannot be built. Run 'git fetch --unshallow'", commit)
}

// BuildDaemon builds the daemon of a commit.
func BuildDaemon(ctx context.Context, program, commit string) error {
	return buildCommit(ctx, commit, program, "./cmd/urbd")
}

// BuiltRelease returns the folder in which "make test" has built the programs of a release, beside the one that BuiltEnv names.
func BuiltRelease(built, commit string) string { return built + "-" + commit }

// BuildPrograms builds the daemon and the tools of a commit into the directory dir, or copies them from BuiltRelease.
func BuildPrograms(ctx context.Context, dir, commit string) error {
	if built := os.Getenv(BuiltEnv); built != "" {
		if _, err := os.Stat(BuiltRelease(built, commit)); err == nil {
			return copyPrograms(dir, BuiltRelease(built, commit), "...")
		}
	}
	return buildCommit(ctx, commit, dir+"/", releasePrograms...)
}

var releasePrograms = []string{"./cmd/urbd", "./cmd/urbdadm", "./cmd/urbdsetup", "./cmd/urbdmeta"}

// FetchModules downloads the modules that the programs of a commit need. The tests that build them run in namespaces
// without a network.
func FetchModules(ctx context.Context, commit string) error {
	return runInCommit(ctx, commit, "list", append([]string{"-deps"}, releasePrograms...)...)
}

func buildCommit(ctx context.Context, commit, out string, packages ...string) error {
	return runInCommit(ctx, commit, "build", append([]string{"-trimpath", "-ldflags", "-X main.version=" + commit, "-o", out}, packages...)...)
}

// runInCommit runs a command of the go tool in the tree of a commit.
func runInCommit(ctx context.Context, commit, verb string, args ...string) error {
	dir, err := os.MkdirTemp("", "urbd-other-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	const unpack = `git -C "$(git rev-parse --show-toplevel)" archive "$1" | tar -x -C "$2"`
	text, err := exec.CommandContext(ctx, "bash", "-o", "pipefail", "-c", unpack, "bash", commit, dir).CombinedOutput()
	if err != nil {
		return fmt.Errorf("the tree of %s: %w\n%s", commit, err, text)
	}
	_, err = Run(ctx, append([]string{verb, "-C", dir}, args...)...)
	return err
}
