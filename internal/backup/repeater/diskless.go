package repeater

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/backup/farcopy"
	"github.com/urbd/urbd/internal/remote"
)

// This file gets the status of the backup on a diskless node. Such a node often has no ssh key for the folder's host,
// and cannot see a folder that is local to the other nodes.

func isDiskless(r *control.Resource) bool {
	return r != nil && !slices.ContainsFunc(r.Devices, func(d control.Device) bool { return !d.Info.IntentionalDiskless })
}

// pollWithoutDisk polls the folder or asks the peers. It begins with the way that has worked last, because a host may
// ban a node whose logins keep failing.
func (r *runner) pollWithoutDisk(ctx context.Context, resource *control.Resource) error {
	var folderErr, peersErr error
	for _, asksPeers := range []bool{r.asksPeers, !r.asksPeers} {
		var err error
		if asksPeers {
			peersErr = r.pollThroughPeers(ctx, resource)
			err = peersErr
		} else {
			folderErr = r.pollFolder(ctx, resource)
			err = folderErr
		}
		if err == nil && (asksPeers || r.seen.fault == nil) {
			r.asksPeers = asksPeers
			return nil
		}
	}
	switch {
	case folderErr == nil:
		return nil // The folder has a fault, and no peer knows better.
	case isLocal(&r.schedule):
		return fmt.Errorf("this node has neither a disk nor the folder, and cannot ask its peers: %w", peersErr)
	}
	return fmt.Errorf("%w. This node has no disk, and may ask its peers instead, but: %w", folderErr, peersErr)
}

func (r *runner) pollThroughPeers(ctx context.Context, resource *control.Resource) error {
	began := r.now().steady
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	p, err := r.askPeers(ctx, resource)
	if err != nil {
		return err
	}
	s := p.Status.Shifted(began.Sub(p.Date))
	r.polled, r.seen = s.PolledAt, observation{number: s.Number, newest: s.Newest, sender: s.Sender, isBusy: s.IsBusy, damaged: s.Damaged}
	if s.Error != "" {
		r.seen.fault = fmt.Errorf("%s says: %s. Check that node", p.node, s.Error)
	}
	return nil
}

// peerReport is what the unit of a node knows.
type peerReport struct {
	Status farcopy.Status `json:"Status"`
	Date   time.Time      `json:"Date"` // It is what the node's clock shows.
	node   string
}

// askPeers returns the report of a peer with disks whose unit runs. It prefers one that has no error.
func askPeers(ctx context.Context, r *control.Resource, folder string) (found peerReport, err error) {
	err = errors.New("no peer with a disk is connected. Bring one back")
	for _, name := range fitnessOf(r).fitPeers {
		p, askErr := askPeer(ctx, name, r.Name, folder)
		if askErr != nil {
			err = askErr
		} else {
			found = p
			if p.Status.Error == "" {
				break
			}
		}
	}
	if found.node == "" {
		return found, err
	}
	return found, nil
}

func askPeer(ctx context.Context, host, resource, folder string) (peerReport, error) {
	session, err := remote.Open(host, remote.Schedule, io.Discard)
	if err != nil {
		return peerReport{}, err
	}
	defer context.AfterFunc(ctx, session.Kill)()
	var r reply
	err = session.Ask(request{Step: stepStatus, Resource: resource}, &r)
	_ = session.Close() // Ask has told of any failure.
	switch {
	case err != nil:
		return peerReport{}, err
	case r.Report == nil || r.Report.Status.Folder != folder:
		return peerReport{}, fmt.Errorf("%s does not keep this schedule. Run 'urbdadm health' there", host)
	}
	r.Report.node = host
	return *r.Report, nil
}
