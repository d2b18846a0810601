package node

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/internal/view/protocol"
	"github.com/urbd/urbd/internal/view/views"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/engine"
)

// This file opens frozen views, and hands the changed-block tracking of each disk over to the next daemon.

func (n *Node) serveViews() {
	l, err := views.Listen(n.cfg.RunDir, views.Daemon{Open: n.openView, Repair: n.repairForView,
		Find: forBlock(n, (*resource).findBlock), CopiesOf: forBlock(n, (*resource).copiesOfBlock), Accept: forBlock(n, (*resource).acceptBlock)})
	if err != nil {
		n.cfg.Log.Warn().Err(err).Msg("views and backups will not work")
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.viewListener = l
}

func (n *Node) viewedResource(name string) (*resource, error) {
	r := n.find(name)
	if r == nil {
		return nil, errors.New("it is not up on this node")
	}
	if !r.isServing() {
		return nil, errors.New("the daemon is still taking it over. Try again")
	}
	return r, nil
}

func (n *Node) repairForView(name string, unreadable protocol.Range) error {
	r, err := n.viewedResource(name)
	if err != nil {
		return err
	}
	return r.repairForView(unreadable)
}

func (n *Node) openView(request protocol.Request) (*views.Opened, error) {
	r, err := n.viewedResource(request.Resource)
	if err == nil && !request.Force {
		err = r.refuseIfRemoved()
	}
	var suspect []protocol.Range
	if err == nil && !request.Force {
		ctx, cancel := context.WithTimeout(r.lifetime, viewSettleTimeout)
		defer cancel()
		if suspect, err = r.divergentBlocks(ctx); err == nil {
			err = r.checkPeersAnswer(ctx)
		}
	}
	if err != nil {
		return nil, err
	}
	restored := r.lastRestore()
	if restored.IsUnfinished() {
		return nil, errors.New(restored.Refusal(r.name()))
	}
	o, err := r.beginView(request)
	if err != nil {
		return nil, err
	}
	o.Answer.Disputed = suspect
	if err = r.describeView(o); err == nil && !request.Force {
		err = checkCurrent(o)
	}
	if err == nil {
		err = r.checkNoRestoreSince(restored)
	}
	if err != nil {
		go o.Close() // It may wait for a disk that hangs.
		return nil, err
	}
	o.Corrupt = func(p protocol.Range) { // The write may leave corrupt blocks in the same grain.
		r.requestRepair(volumeRange{p.Volume, uint64(p.Offset), uint32(p.Length)})
	}
	o.Ended = func(why error) {
		if why != nil { // The owner reports it, and the volume has not suffered, so it is no warning.
			r.log.Info().AnErr("why", why).Msg("a view has failed")
		}
	}
	return o, nil
}

// beginView opens the view in the engine, and works out what has changed since the follower's last one.
func (r *resource) beginView(request protocol.Request) (*views.Opened, error) {
	e, follows := r.currentEngine(), request.Follower != ""
	var plan []engine.ViewPlan
	for _, d := range r.status().Devices {
		plan = append(plan, engine.ViewPlan{Vol: uint16(d.Vol), Size: int64(d.Size.Bytes()), NotesChanges: follows})
	}
	r.followersMu.Lock()
	defer r.followersMu.Unlock()
	view, err := e.OpenView(plan)
	if err != nil {
		return nil, err
	}
	o := &views.Opened{View: view, Dead: e.Dead(), Answer: protocol.Answer{Time: time.Now(), HasQuorum: true}}
	if follows {
		o.Answer.Mark = rand.Text()
	}
	for i, x := range view.Volumes {
		if v := r.volumeByNumber(int(plan[i].Vol)); v != nil && follows {
			x.Changes = v.followers.Advance(x.Changes, request.Follower, request.Since, o.Answer.Mark)
		} else {
			x.Changes = nil
		}
		if request.Once {
			x.KeepOnly(x.Changes)
		}
		o.Changes = append(o.Changes, x.Changes)
	}
	return o, nil
}

// describeView fills in the answer, and returns when the owner may read. If a disk has been replaced since the view was
// opened, the view fails.
func (r *resource) describeView(o *views.Opened) error {
	for i, d := range o.View.Status.Devices {
		file, stamp, err := r.diskForReading(d.Vol)
		if err != nil {
			return fmt.Errorf("open the disk of volume %d: %w", d.Vol, err)
		}
		facts := o.View.Facts[slices.IndexFunc(o.View.Facts, func(f replication.VolumeFacts) bool { return f.Vol == d.Vol })]
		o.Disks = append(o.Disks, file)
		o.Answer.HasQuorum = o.Answer.HasQuorum && !d.NoQuorum
		o.Answer.Volumes = append(o.Answer.Volumes, protocol.Volume{Number: d.Vol, Size: int64(d.Size.Bytes()),
			HasChanges: o.Changes[i] != nil, HasChecksums: o.View.Volumes[i].HasChecksums, Current: d.CurrentUUID, Disk: stamp, Ancestors: facts.Ancestors})
	}
	select {
	case <-o.View.Settled():
	case <-o.View.Broken():
	case <-o.Dead:
	case <-time.After(viewSettleTimeout):
		return fmt.Errorf("a disk has not finished its requests within %v. See urbdadm health", viewSettleTimeout)
	}
	return o.View.Err()
}

const viewSettleTimeout = 30 * time.Second

func (r *resource) diskForReading(number int) (file *os.File, stamp uint64, err error) {
	v := r.volumeByNumber(number)
	r.mu.Lock()
	if v == nil || v.backing.Backing == nil {
		r.mu.Unlock()
		return nil, 0, errors.New("it is being attached or detached. Try again")
	}
	data, stamp := v.backing.Data, v.stamp
	r.mu.Unlock()
	if data, err = data.Share(); err != nil {
		return nil, 0, err
	}
	defer data.Close()
	file, err = data.Reader()
	return file, stamp, err
}

// changesFile is the handover file in which a daemon leaves the changed blocks of a volume. Every release empties that
// folder before it attaches a disk, so the file cannot outlive a write by a daemon that does not know it.
func (n *Node) changesFile(minor uint32) string { return statefile.Changes.Path(n.cfg.RunDir, minor) }

// handOverChanges writes the handover file of each volume. It is called when the engine has ended as planned.
func (r *resource) handOverChanges() {
	e := r.currentEngine()
	if e == nil {
		return
	}
	r.followersMu.Lock()
	defer r.followersMu.Unlock()
	for _, v := range r.volumeList() {
		if recent := e.LastChanges(uint16(v.number)); recent != nil {
			err := v.followers.WriteHandover(r.n.changesFile(v.minor), views.HandoverKey{Disk: v.stamp, Size: recent.Size(), At: sinceBoot()}, recent)
			r.logLostChanges(v, err)
		}
	}
}

// claimHandoverFiles takes the files that the last daemon has left for a resource.
func (r *resource) claimHandoverFiles() {
	for _, v := range r.volumeList() {
		var err error
		if v.handoverFile, err = views.Claim(r.n.changesFile(v.minor)); !errors.Is(err, fs.ErrNotExist) {
			r.logLostChanges(v, err)
		}
	}
}

// inheritChanges has a new engine go on with the changed blocks that the last daemon has tracked. It is called after
// the attach, and before any peer or application can write.
func (r *resource) inheritChanges(ctx context.Context, v *volume) {
	b := v.handoverFile
	if b == nil {
		return
	}
	v.handoverFile = nil
	defer b.Close()
	d, err := r.sizedStatus(v)
	if err != nil || v.disk == nil {
		return
	}
	followers, recent, err := b.Load(views.HandoverKey{Disk: v.stamp, Size: int64(d.Size.Bytes()), At: sinceBoot()})
	if err == nil {
		r.followersMu.Lock()
		defer r.followersMu.Unlock()
		v.followers = followers
		err = r.currentEngine().NoteChanges(ctx, uint16(v.number), recent)
	}
	r.logLostChanges(v, err)
}

func (r *resource) logLostChanges(v *volume, err error) {
	if err != nil {
		r.log.Info().AnErr("why", err).Uint32("volume", v.number).Msg("the noted changes are not handed on: the next backup reads everything")
	}
}
