package undo

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"github.com/urbd/urbd/internal/backup"
	"github.com/urbd/urbd/internal/backup/farcopy"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/cli/terminal"
	"github.com/urbd/urbd/internal/remote"
)

// This file has what "urbdadm snapshot" and "urbdadm rollback" share. It starts an agent on each connected node, finds
// the destination of the resource's backups, and chooses the sender, which is the node that stores the next backup.

// A Job is one run of a command.
type Job struct {
	Resource    string
	Hosts       []string            // All nodes, as ssh knows them. This one is first.
	Destination *backup.Destination // It is nil unless the command line names one.
	Anew        bool                // A folder that has vanished may be begun again.
	Yes         bool                // The plan needs no confirmation.
	DryRun      bool                // Nothing is changed.

	Scratch      string // This and ScratchLimit are as in view.Options.
	ScratchLimit int64

	Progress func(step string, done, total int64) // The empty step clears what is shown.
	In       io.Reader
	Out, Err io.Writer

	nodes  []*node          // This node, and those of its connected peers that have answered.
	missed map[string]error // Why the other connected peers have not.

	saved      *farcopy.SavedDestination
	isRepeated bool
	listing    model.Listing
}

// node is a host with the status that it has last reported.
type node struct {
	*remote.Session
	status
}

// ask returns when the step has ended.
func (j *Job) ask(n *node, q request) (r reply, err error) {
	defer j.Progress("", 0, 0)
	q.Resource, q.Saved, q.IsRepeated, q.Anew, q.Scratch, q.ScratchLimit = j.Resource, j.saved, j.isRepeated, j.Anew, j.Scratch, j.ScratchLimit
	for {
		r = reply{}
		if err := n.Ask(q, &r); err != nil || r.Busy == nil {
			return r, err
		}
		j.Progress(r.Busy.What, r.Busy.Done, r.Busy.Total)
		q = request{Do: stepAwait}
	}
}

func (j *Job) do(n *node, s step, name string) error {
	_, err := j.ask(n, request{Do: s, Name: name})
	return err
}

func (j *Job) reach(host string) error {
	session, err := remote.Open(host, remote.Undo, j.Err)
	if err != nil {
		return err
	}
	n := &node{Session: session}
	r, err := j.ask(n, request{Do: stepStatus})
	n.status = r.Status
	if err == nil && n.Down != "" {
		err = fmt.Errorf("%s: %s", host, n.Down)
	}
	if err != nil {
		_ = session.Close() // err says more.
		return err
	}
	j.nodes = append(j.nodes, n)
	return nil
}

// begin reaches the nodes, and lists the destination.
func (j *Job) begin() error {
	if err := j.reach(j.Hosts[0]); err != nil {
		return err
	}
	j.missed = map[string]error{}
	for _, host := range j.Hosts[1:] {
		if slices.Contains(j.nodes[0].Connected, host) {
			if err := j.reach(host); err != nil {
				j.missed[host] = err
			}
		}
	}
	near := j.find(func(n *node) bool { return n.HasDisks }) // A node without a disk often has no way to the destination.
	if near == nil {
		return j.noSender()
	}
	if err := j.findDestination(near); err != nil {
		return err
	}
	// The other commands of a node go by its own file. If this fails, the next command tries again.
	for _, n := range j.nodes {
		if j.Destination == nil && !j.DryRun && !j.isRepeated && n.Saved != nil && n.Saved.Version < j.saved.Version {
			_ = j.do(n, stepRemember, "")
		}
	}
	r, err := j.ask(near, request{Do: stepList})
	j.listing = r.Listing
	if err != nil {
		return err
	}
	if j.saved.ID != "" && j.listing.ID != j.saved.ID && j.newest() == nil && !j.Anew {
		return fmt.Errorf("%s: %w", j.saved.Location, backup.ErrVanished)
	}
	if newest := j.newest(); newest != nil && !backup.IsNameOf(j.Resource, newest.Resource) {
		return fmt.Errorf("%s: %w: it has the resource %q. Choose another destination", j.saved.Location, backup.ErrForeign, newest.Resource)
	}
	return nil
}

func (j *Job) close() {
	for _, n := range j.nodes {
		_ = n.Close() // Every step has had its answer.
	}
}

func (j *Job) find(fits func(*node) bool) *node {
	if i := slices.IndexFunc(j.nodes, fits); i >= 0 {
		return j.nodes[i]
	}
	return nil
}

func (j *Job) newest() *model.Backup {
	if len(j.listing.Backups) == 0 {
		return nil
	}
	return &j.listing.Backups[len(j.listing.Backups)-1]
}

// knownDestination returns the destination that the nodes have saved, or nil. It prefers that of a schedule, then the
// highest version, and then the one on the node near.
func (j *Job) knownDestination(near *node) (_ *farcopy.SavedDestination, isRepeated bool) {
	for _, wantsSchedule := range []bool{true, false} {
		knowing := slices.DeleteFunc(slices.Concat([]*node{near}, j.nodes), func(n *node) bool { return n.Saved == nil || n.IsRepeated != wantsSchedule })
		if len(knowing) > 0 {
			return new(*slices.MaxFunc(knowing, func(a, b *node) int { return cmp.Compare(a.Saved.Version, b.Saved.Version) }).Saved), wantsSchedule
		}
	}
	return nil, false
}

// findDestination chooses the destination, and spells it so that it means the same on every node. A folder or a
// repository that the command names without a host is on this node. A schedule's folder without a host is on near, the
// first node with disks.
func (j *Job) findDestination(near *node) (err error) {
	j.saved, j.isRepeated = j.knownDestination(near)
	if j.saved != nil {
		known, err := backup.ParseDestination(j.saved.Location)
		if err != nil {
			return err
		}
		if known.IsLocalFolder() {
			known.Host, j.isRepeated = near.Host, false
		}
		j.saved.Location = known.String()
	}
	switch {
	case j.Destination != nil:
		named := *j.Destination
		if named.IsLocalFolder() {
			named.Host = j.Hosts[0]
			named.Path, err = filepath.Abs(named.Path)
		}
		isNew := j.saved == nil || j.saved.Location != named.String()
		if filepath.IsAbs(named.Restic) {
			named.Keys = new(*named.Keys)
			if !isNew && j.saved.Keys != nil {
				named.Keys.Host = j.saved.Keys.Host
			}
			if isNew && named.Keys.Host == "" || j.Anew {
				named.Keys.Host = j.Hosts[0]
			}
		}
		if isNew {
			next := &farcopy.SavedDestination{Location: named.String()}
			if j.saved != nil {
				next.Version = j.saved.Version + 1
			}
			j.saved, j.isRepeated = next, false
		}
		j.saved.Keys = named.Keys
	case near.Unreadable != "":
		err = fmt.Errorf("%s: %s", near.Host, near.Unreadable)
	case j.saved == nil:
		err = fmt.Errorf("%s has no repeated backup, and no destination for snapshots yet. Name one, as in 'urbdadm snapshot %[1]s NAME --to vault:/var/backups/%[1]s'", j.Resource)
	}
	return err
}

// primaries returns the nodes that are Primary, all of which have to be in reach.
func (j *Job) primaries() ([]*node, error) {
	for _, n := range j.nodes {
		for _, name := range n.Primaries {
			if err := j.missed[name]; err != nil {
				return nil, fmt.Errorf("the Primary has to take part: %w", err)
			} else if j.find(func(n *node) bool { return n.Host == name }) == nil {
				return nil, fmt.Errorf("this node is not connected to the Primary, %s. Run the command there", name)
			}
		}
	}
	return slices.DeleteFunc(slices.Clone(j.nodes), func(n *node) bool { return !n.IsPrimary }), nil
}

// sender returns the node that stores the next backup.
func (j *Job) sender() (*node, error) {
	hasSent := func(n *node) bool {
		newest := j.newest()
		return newest != nil && strings.EqualFold(strings.Split(newest.Node, ".")[0], strings.Split(n.Host, ".")[0])
	}
	hasFolder := func(n *node) bool { return strings.HasPrefix(j.saved.Location, n.Host+":") }
	for _, isPreferred := range []func(*node) bool{hasSent, hasFolder, func(*node) bool { return true }} {
		if n := j.find(func(n *node) bool { return n.IsFit && !n.MayLag && isPreferred(n) }); n != nil {
			return n, nil
		}
	}
	if j.find(func(n *node) bool { return n.IsFit }) != nil {
		return nil, errors.New("the Primary has no good disk, and under protocol A or B the other disks may lack its last writes. Make a node with a good disk Primary")
	}
	return nil, j.noSender()
}

func (j *Job) noSender() error {
	reasons := []error{fmt.Errorf("no node in reach has good disks and quorum. 'urbdadm health %s' says why", j.Resource)}
	for _, host := range j.Hosts {
		reasons = append(reasons, j.missed[host])
	}
	return errors.Join(reasons...)
}

func (j *Job) warn(format string, args ...any) {
	terminal.Labelled(j.Err, "warning", fmt.Sprintf(format, args...))
}
