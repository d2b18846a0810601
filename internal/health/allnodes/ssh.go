package allnodes

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/urbd/urbd/internal/health"
	"github.com/urbd/urbd/internal/jsonform"
	"github.com/urbd/urbd/internal/remote"
)

// nodeTimeout is how long a node may take to answer. Its own health command waits 9 seconds for a frozen daemon.
const nodeTimeout = 25 * time.Second

// AskThroughSSH is an Asker. The node digests its secrets with salt, so they can be compared and are not sent. All
// nodes are asked at once, and so ssh may not ask for a password.
func AskThroughSSH(ctx context.Context, node string, resources []string, salt string) (*health.NodeReport, error) {
	ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
	defer cancel()
	ssh := remote.SSH(ctx, node, remote.Unattended(10*time.Second), append([]string{"health", "--json", "--settings=" + salt}, resources...)...)
	var out bytes.Buffer
	ssh.Stdout = &out
	err := ssh.Run() // The exit code of health is its level, so only a missing report is a failure.
	if report := findReport(out.String()); report != nil {
		return report, nil
	}
	switch {
	case ctx.Err() != nil:
		return nil, fmt.Errorf("it has not answered within %v. Check that it is running", nodeTimeout)
	case ssh.Process == nil: // ssh could not be started.
		return nil, err
	case errors.Is(err, remote.ErrNoSSH):
		return nil, fmt.Errorf("%w. Check that it is running. 'ssh %s true' has to work from here, as root and without a password", err, node)
	case errors.Is(err, remote.ErrNoUrbdadm):
		return nil, errors.New("urbdadm was not found there. Install urbd on every node")
	}
	return nil, fmt.Errorf("urbdadm has given no report there (%v). Install the same release of urbd on every node", cmp.Or[any](err, "it has printed none"))
}

// findReport skips what a node's login scripts have printed. It returns nil if no report follows.
func findReport(text string) *health.NodeReport {
	_, rest, found := strings.Cut(text, "{\n  \"node\":")
	var report health.NodeReport
	if !found || jsonform.NewReader(strings.NewReader(`{"node":`+rest)).Read(&report) != nil {
		return nil
	}
	return &report
}
