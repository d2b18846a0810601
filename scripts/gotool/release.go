package gotool

import (
	"context"
	"fmt"
	"os"
	"os/exec"
)

// Released is the commit that the last release came from.
const Released = "de80b0e"

// HasCommit tells whether the checkout has a commit: a shallow one may not.
func HasCommit(commit string) bool {
	return exec.Command("git", "cat-file", "-e", commit+"^{commit}").Run() == nil
}

// BuildDaemon builds the daemon of a commit.
func BuildDaemon(ctx context.Context, program, commit string) error {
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
	_, err = Run(ctx, "build", "-C", dir, "-trimpath", "-ldflags", "-X main.version="+commit, "-o", program, "./cmd/urbd")
	return err
}
