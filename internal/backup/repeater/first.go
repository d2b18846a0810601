package repeater

import (
	"fmt"
	"strings"
	"time"

	"github.com/urbd/urbd/internal/backup/farcopy"
)

// This file waits for the first backup of a schedule.

const (
	// firstTimeout leaves time for another node to take over from one that hangs.
	firstTimeout = stallLimit + time.Minute
	// lingering is how long the command waits for the first backup of a small volume to end, and for all nodes to see
	// it.
	lingering  = 15 * time.Second
	pollPeriod = 200 * time.Millisecond
)

// firstBackup summarizes what the nodes report of the first backup.
type firstBackup struct {
	success   string   // It is empty unless a backup is stored or under way.
	obstacles []string // It has a line for each node with a disk that cannot send.
	isFinal   bool     // Waiting would change nothing.
}

// awaitFirst returns the end of a sentence that says how far the backup is.
func (j *Job) awaitFirst(s *farcopy.Schedule) (string, error) {
	for began := time.Now(); ; time.Sleep(pollPeriod) {
		for _, n := range j.nodes {
			if err := j.ask(n, request{Step: stepStatus}); err != nil {
				return "", err
			}
		}
		b, waited := firstBackupOf(j.nodes, s), time.Since(began)
		switch {
		case b.success != "" && (b.isFinal || waited >= lingering):
			for _, n := range j.nodes {
				if n.Report != nil && n.Report.Status.Error != "" {
					fmt.Fprintf(j.Out, "\nWarning: %s: %s.\n", n.Host, n.Report.Status.Error)
				}
			}
			return b.success, nil
		case b.success == "" && (b.isFinal || waited >= firstTimeout):
			return "", fmt.Errorf("no backup of %s has begun. 'urbdadm health --all-nodes %[1]s' says more.%s", j.Resource, strings.Join(b.obstacles, ""))
		}
	}
}

func firstBackupOf(nodes []*node, schedule *farcopy.Schedule) (b firstBackup) {
	senders, unaware := 0, 0
	for _, n := range nodes {
		if !n.isDiskless {
			senders++
		}
		if n.Report == nil {
			continue
		}
		s := n.Report.Status
		hasBackup := s.Owed == 0 && !s.Newest.IsZero() && n.Report.Date.Sub(s.Newest) < schedule.MaxAge()
		if !hasBackup && s.Error == "" {
			unaware++
		}
		switch {
		case n.isDiskless:
		case s.Error != "" && !s.IsSending:
			b.obstacles = append(b.obstacles, fmt.Sprintf("\n%s: %s", n.Host, s.Error))
		case hasBackup && s.Error == "":
			b.success = "its first backup is stored"
		case b.success == "" && s.IsCopying:
			b.success = "its first backup is under way"
		case s.IsUnfit:
			b.obstacles = append(b.obstacles, fmt.Sprintf("\n%s: the resource is not up there, or has no good disks or no quorum", n.Host))
		}
	}
	b.isFinal = len(b.obstacles) == senders || b.success != "" && unaware == 0
	return b
}
