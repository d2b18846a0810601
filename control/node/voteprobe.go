package node

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/urbd/urbd/internal/ondisk/votes"
	"github.com/urbd/urbd/replication"
)

// This file finds out before an upgrade whether the next daemon could store its votes.

// probeTimeout is how long the votes of one resource may take to be written.
const probeTimeout = 5 * time.Second

var errStoreHangs = fmt.Errorf("its file system has not answered for %v", probeTimeout)

// CheckVoteStore returns an error if I/O would wait after an upgrade, because of the folder of the votes. A Primary
// under a record has to store a vote before it serves again. And a folder that hangs holds up the whole hand-over,
// whatever the roles are.
func (n *Node) CheckVoteStore() error {
	if !n.keepsVotes() {
		return nil
	}
	for _, r := range n.resourceList() {
		switch err := r.probeVotes(); {
		case err == nil, r.lifetime.Err() != nil:
		case errors.Is(err, errStoreHangs), r.isPrimary():
			return fmt.Errorf("resource %s cannot store its vote in %s: %w", r.name(), n.cfg.VarLib, err)
		}
	}
	return nil
}

// probeVotes writes the stored votes of the resource once more, if it keeps a record or is about to.
func (r *resource) probeVotes() error {
	devices := slices.DeleteFunc(slices.Clone(r.status().Devices), func(d replication.DeviceStatus) bool { return d.Promise == replication.PromiseNone })
	if len(devices) == 0 {
		return nil
	}
	result := make(chan error, 1)
	go func() { // This goroutine stays for as long as the file system hangs.
		r.voteMu.Lock()
		defer r.voteMu.Unlock()
		var err error
		for _, d := range devices {
			if err == nil && (d.Promise == replication.PromiseRecord || r.hasVoteFile) {
				err = votes.Probe(r.lifetime, r.voteFile(uint32(d.Vol)))
			}
		}
		result <- err
	}()
	limit := time.NewTimer(probeTimeout)
	defer limit.Stop()
	select {
	case err := <-result:
		return err
	case <-limit.C:
		return errStoreHangs
	}
}
