package splitbrain

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/pause"
	"github.com/urbd/urbd/internal/prose"
	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/replication/unit"
)

// This file runs the repair of a split brain on the victim, the node whose changes are discarded in favour of the kept
// node's. It saves the victim's changed blocks, and then connects with the resync blocked, only to learn which blocks
// the kept node has changed. It saves its own content of those too, and connects again for the real resync.

// Node is the resource on this node, as urbdadm sees and changes it.
type Node interface {
	Look() (*control.Resource, error)
	Demote() error
	Disconnect(peer int) error
	Connect(peer int, discardMyData bool) error
	Detach(volume int) error
	Attach(volume int) error
	// ConnectKept tries to run "connect" on the node that is kept.
	ConnectKept(context.Context) error
}

// Repair ends a split brain on the victim, which is the node whose changes are discarded.
type Repair struct {
	Node     Node
	Resource string
	Self     string
	Kept     string // the peer whose data stay
	KeptID   int
	Disks    []Disk
	RunDir   string
	SaveTo   string            // the folder for the saved blocks
	OnSaved  func(path string) // It is called whenever blocks have been added to a file. It may be nil.
	DryRun   bool              // Only check whether the repair can begin.
	Out      io.Writer

	lock    *repairLock
	volumes []*savedVolume
	// The volumes whose resync is still blocked, because the blocks that the peer has changed are not saved yet.
	held []*savedVolume
}

const (
	pollEvery   = 100 * time.Millisecond
	peerTimeout = 10 * time.Minute // for an operator to run "connect" on the other node

	// In a cluster, a volume may look as if it needed no resync until the nodes have decided on one.
	decisionTime = 2 * time.Second

	// After these times without a connection, the other node is assumed to be StandAlone. That is usual after a split
	// brain, whereas after a refused resync it should reconnect by itself.
	firstConnectGrace, laterConnectGrace = 2 * time.Second, 30 * time.Second
)

// Run does the repair, and returns when the resync has ended. The error says how far it got.
func (r *Repair) Run(ctx context.Context) (err error) {
	before, err := r.prepare()
	if r.lock != nil {
		defer r.lock.file.Close()
	}
	if err != nil {
		return fmt.Errorf("%w.\nNothing was changed", err)
	}
	if r.DryRun {
		fmt.Fprintf(r.Out, "%s would save its blocks in %s, and take the data of %s.\n", r.Self, r.SaveTo, r.Kept)
		return nil
	}
	if err := r.Node.Demote(); err != nil {
		return fmt.Errorf("%w.\nThis node stays Primary, and nothing was changed", err)
	}
	if err := r.saveAndConnect(ctx, before); err != nil {
		// The next connection must not discard anything unless a repair watches it.
		err = errors.Join(err, r.Node.Disconnect(r.KeptID))
		return fmt.Errorf("%w.\nThe repair is not complete, and this node is disconnected. Nothing that it has written is lost. Repeat the command to go on", err)
	}
	if err := os.Remove(r.lock.file.Name()); err != nil {
		return err
	}
	r.printSavedFiles()
	if err := r.awaitResync(ctx); err != nil {
		return fmt.Errorf("%w.\nThe split brain is resolved, but the resync has not ended. 'urbdadm adjust %s' connects what is not connected, and 'urbdadm status %[2]s' shows how far it is", err, r.Resource)
	}
	fmt.Fprintf(r.Out, "%s now has the data of %s.\n", r.Self, r.Kept)
	return r.connectOthers(before)
}

// prepare makes every check that needs no change.
func (r *Repair) prepare() (*control.Resource, error) {
	now, err := r.Node.Look()
	if err != nil {
		return nil, err
	}
	if r.lock, err = lockRepair(r.RunDir, r.Resource); err != nil {
		return nil, err
	}
	if err := r.check(now, r.lock.earlier()); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(r.SaveTo, 0o700); err != nil {
		return nil, fmt.Errorf("%v; name another folder with --save-to", err)
	}
	var size uint64
	for _, d := range now.Devices {
		size += d.Stats.Size * unit.SectorSize
	}
	own, peers := changed(now.Connection(uint32(r.KeptID)))
	return now, checkRoom(r.SaveTo, min(size, own+peers))
}

// saveAndConnect returns when all blocks are saved and the resync has begun.
func (r *Repair) saveAndConnect(ctx context.Context, before *control.Resource) error {
	if err := r.noteProgress(); err != nil {
		return err
	}
	for _, c := range before.Connections {
		if err := r.Node.Disconnect(int(c.PeerNodeID)); err != nil {
			return err
		}
	}
	if err := r.saveOwnBlocks(ctx, before); err != nil {
		return err
	}
	for grace := firstConnectGrace; ; grace = laterConnectGrace {
		if err := r.Node.Connect(r.KeptID, true); err != nil {
			return err
		}
		begun, err := r.awaitOutcome(ctx, grace)
		if err != nil || begun {
			return err
		}
		if err := errors.Join(r.noteProgress(), r.savePeerBlocks(ctx)); err != nil {
			return err
		}
	}
}

func (r *Repair) noteProgress() error {
	now, err := r.Node.Look()
	if err != nil {
		return err
	}
	return r.lock.note(progress{r.Kept, currentUUIDs(now)})
}

func (r *Repair) saveOwnBlocks(ctx context.Context, before *control.Resource) error {
	now := time.Now()
	for _, disk := range r.Disks {
		if before.Device(uint32(disk.Volume)).Info.DiskState == genl.Inconsistent {
			fmt.Fprintf(r.Out, "Volume %d is not saved: a resync has overwritten part of it already.\n", disk.Volume)
			if err := r.lock.release(disk.Volume); err != nil {
				return err
			}
			continue
		}
		s := &savedVolume{disk: disk, header: Header{Resource: r.Resource, Volume: disk.Volume, Node: r.Self, Kept: r.Kept, Saved: now},
			path: statefile.SplitBrain.In(r.SaveTo, r.Resource, disk.Volume, now.Format(statefile.DateLayout))}
		if err := errors.Join(r.lock.blockResync(disk.Volume), r.saveDetached(ctx, s, ownBlocks)); err != nil {
			return err
		}
		r.tellSaved(s)
		fmt.Fprintf(r.Out, "Saved %s that %s had changed to %s.\n", prose.Size(s.saved.Weight(0)*unit.BlockSize), r.Self, s.path)
		r.volumes, r.held = append(r.volumes, s), append(r.held, s)
	}
	return nil
}

// savePeerBlocks completes the files of the volumes whose resync the handler has refused.
func (r *Repair) savePeerBlocks(ctx context.Context) error {
	for _, s := range slices.Clone(r.held) {
		if !r.refused(s) {
			continue
		}
		if err := r.saveDetached(ctx, s, peerBlocks); err != nil {
			return err
		}
		r.tellSaved(s)
		fmt.Fprintf(r.Out, "Saved %s more, which only %s had changed.\n", prose.Size(s.saved.Weight(0)*unit.BlockSize), r.Kept)
		if err := r.lock.release(s.disk.Volume); err != nil {
			return err
		}
		r.held = slices.DeleteFunc(r.held, func(o *savedVolume) bool { return o == s })
	}
	return nil
}

func (r *Repair) refused(s *savedVolume) bool { return r.lock.refused(s.disk.Volume) }

func (r *Repair) saveDetached(ctx context.Context, s *savedVolume, which part) error {
	if err := r.Node.Detach(s.disk.Volume); err != nil {
		return err
	}
	err := errors.Join(s.save(ctx, which, r.KeptID), r.Node.Attach(s.disk.Volume))
	if err == nil && len(s.corrupt) > 0 {
		fmt.Fprintf(r.Out, "The disk of %s has damaged some of the saved data, of which no other copy exists: in volume %d, %v.\n", r.Self, s.disk.Volume, s.corrupt)
	}
	return err
}

// awaitOutcome waits for what becomes of a connect: either the resync has begun, or the
// handler has refused it and the connection has ended.
func (r *Repair) awaitOutcome(ctx context.Context, grace time.Duration) (begun bool, err error) {
	start, undecided, asked := time.Now(), time.Now(), false
	err = r.poll(ctx, func(now *control.Resource, c *control.Connection) (bool, error) {
		connected := c.Info.State == genl.Connected
		if !connected {
			undecided = time.Now()
		}
		switch {
		case now.Info.Role == genl.RolePrimary:
			return false, errors.New("this node has become Primary again: stop what uses the volume")
		case !connected && slices.ContainsFunc(r.held, r.refused):
			return true, r.Node.Disconnect(r.KeptID)
		case c.Info.State == genl.StandAlone:
			return false, fmt.Errorf("the connection to %s has ended: %s", r.Kept, c.Stats.Why)
		case connected:
			if slices.ContainsFunc(r.Disks, func(d Disk) bool { return !resyncBegun(now, c, d.Volume) }) {
				undecided = time.Now()
				return false, nil
			}
			begun = len(r.held) == 0 || time.Since(undecided) > decisionTime
			return begun, nil
		case time.Since(start) > peerTimeout:
			return false, fmt.Errorf("%s has not connected within %v. Run 'urbdadm connect %s' there", r.Kept, peerTimeout, r.Resource)
		case time.Since(start) > grace && !asked:
			asked = true
			if err := r.Node.ConnectKept(ctx); err != nil {
				fmt.Fprintf(r.Out, "%s has to connect, too, and that could not be done through ssh (%v).\nRun on %[1]s: urbdadm connect %[3]s\nWaiting for %[1]s.\n", r.Kept, err, r.Resource)
			}
		}
		return false, nil
	})
	return begun, err
}

// resyncBegun reports whether a volume's resync runs, has ended, or is not needed.
func resyncBegun(now *control.Resource, c *control.Connection, volume int) bool {
	for _, p := range c.PeerDevices {
		if int(p.Volume) != volume {
			continue
		}
		switch p.Info.ReplState {
		case genl.SyncTarget, genl.PausedSyncT, genl.SyncSource, genl.PausedSyncS:
			return true
		}
		return resyncEnded(now, &p)
	}
	return false
}

func resyncEnded(now *control.Resource, p *control.PeerDevice) bool {
	d := now.Device(p.Volume)
	return p.Info.ReplState == genl.Established && p.Stats.Owed() == 0 && d != nil && d.Info.DiskState != genl.Inconsistent
}

func (r *Repair) awaitResync(ctx context.Context) error {
	fmt.Fprintf(r.Out, "Copying from %s. The resync goes on if this command is interrupted.\n", r.Kept)
	return r.poll(ctx, func(now *control.Resource, c *control.Connection) (bool, error) {
		if c.Info.State != genl.Connected {
			return false, fmt.Errorf("the connection to %s was lost", r.Kept)
		}
		return !slices.ContainsFunc(c.PeerDevices, func(p control.PeerDevice) bool { return !resyncEnded(now, &p) }), nil
	})
}

// poll calls done with the resource and its connection to the kept node, until done returns true or an error.
func (r *Repair) poll(ctx context.Context, done func(*control.Resource, *control.Connection) (bool, error)) error {
	for {
		now, err := r.Node.Look()
		if err != nil {
			return err
		}
		c := now.Connection(uint32(r.KeptID))
		if c == nil {
			return fmt.Errorf("the connection to %s was removed", r.Kept)
		}
		if ok, err := done(now, c); ok || err != nil {
			return err
		}
		if pause.For(ctx, pollEvery) != nil {
			return context.Cause(ctx)
		}
	}
}

func (r *Repair) printSavedFiles() {
	for _, s := range r.volumes {
		if slices.Contains(r.held, s) {
			fmt.Fprintf(r.Out, "For volume %d only the changes of %s are saved: it needed no resync, or the daemon runs no handlers.\n", s.disk.Volume, r.Self)
			_ = r.lock.release(s.disk.Volume) // Without the lock the file blocks nothing.
		}
		fmt.Fprintf(r.Out, "To get files back from the discarded side: urbdadm split-brain-image %s IMAGE\n", s.path)
	}
	fmt.Fprintln(r.Out, "Do that soon: after a write to a block that was not saved, no exact image can be built.")
}

// connectOthers reconnects this node to the other peers. It does so after the resync, so that a peer with the discarded
// data cannot become its source.
func (r *Repair) connectOthers(before *control.Resource) error {
	for i := range before.Connections {
		c := &before.Connections[i]
		if int(c.PeerNodeID) == r.KeptID {
			continue
		}
		if err := r.Node.Connect(int(c.PeerNodeID), false); err != nil {
			return err
		}
		fmt.Fprintf(r.Out, "Run on %s: urbdadm connect %s. If it has the discarded data, too, it then reports split brain and needs the same repair.\n", c.Net.Name, r.Resource)
	}
	return nil
}

func (r *Repair) tellSaved(s *savedVolume) {
	if r.OnSaved != nil {
		r.OnSaved(s.path)
	}
}
