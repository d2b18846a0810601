package gotool

import (
	"context"
	"fmt"
	"os"
	"os/exec"
)

// Releases are the commits that releases came from, the oldest first. CHANGELOG.md has their names.
// This tree has to take over from each of them, and hand back to it.
var Releases = []string{"de80b0e", "32a18c2", "7250e22c", "9bcac146"}

// HasCommit tells whether the checkout has a commit: a shallow one may not.
func HasCommit(commit string) bool {
	return exec.Command("git", "cat-file", "-e", commit+"^{commit}").Run() == nil
}

// BuildDaemon builds the daemon of a commit.
func BuildDaemon(ctx context.Context, program, commit string) error {
	return buildCommit(ctx, commit, program, "./cmd/urbd")
}

// BuildPrograms builds the daemon and the tools of a commit into the directory dir.
func BuildPrograms(ctx context.Context, dir, commit string) error {
	return buildCommit(ctx, commit, dir+"/", "./cmd/urbd", "./cmd/urbdadm", "./cmd/urbdsetup", "./cmd/urbdmeta")
}

func buildCommit(ctx context.Context, commit, out string, packages ...string) error {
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
	_, err = Run(ctx, append([]string{"build", "-C", dir, "-trimpath", "-ldflags", "-X main.version=" + commit, "-o", out}, packages...)...)
	return err
}
