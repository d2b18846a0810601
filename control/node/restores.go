package node

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/backup/unfinished"
	"github.com/urbd/urbd/internal/gossip"
	"github.com/urbd/urbd/internal/jsonform"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// This file connects a resource with the manager that tracks an unfinished restore.

// SetRestore notes that a restore of a resource begins, or is over.
func (n *Node) SetRestore(name string, next control.Restore) control.Result {
	r := n.find(name)
	if r == nil {
		return control.Code(genl.ErrResNotKnown)
	}
	if err := r.restores.Set(r.restoreView(r.status()), next); err != nil {
		return control.Fail(genl.ErrInvalidRequest, "%v", err)
	}
	return control.OK()
}

// AdmitRestorer lets the command that goes on with a restore connect to the resource's sockets.
func (n *Node) AdmitRestorer(name string, admits bool) control.Result {
	r := n.find(name)
	if r == nil {
		return control.Code(genl.ErrResNotKnown)
	}
	r.restores.Admit(admits)
	return control.OK()
}

// lastRestore returns the record of the resource's last restore. The caller does not hold r.mu.
func (r *resource) lastRestore() control.Restore { return r.restores.Current(r.diskStamps()) }

// refuseHalfRestored returns why an application must not use a minor, or nil.
func (r *resource) refuseHalfRestored(minor uint32) error {
	last := r.lastRestore()
	isHalf := func(v *volume) bool { return v.minor == minor && last.Has(int(v.number)) }
	if !last.IsUnfinished() || !slices.ContainsFunc(r.volumeList(), isHalf) || r.restores.IsAdmitting() {
		return nil
	}
	return errors.New(last.Refusal(r.name()))
}

// checkNoRestoreSince refuses a view whose point in time may lie within a restore. before is the record from before
// that point.
func (r *resource) checkNoRestoreSince(before control.Restore) error {
	switch now := r.lastRestore(); {
	case now.IsUnfinished():
		return errors.New(now.Refusal(r.name()))
	case now.Version != before.Version:
		return errors.New("a restore has only just ended. Try again")
	}
	return nil
}

func (r *resource) restoreFacts(s *replication.Status) string {
	text, err := jsonform.Marshal(r.restores.Facts(r.restoreView(s)))
	if err != nil {
		panic(fmt.Sprintf("node: the record of the restore: %v", err))
	}
	return string(text)
}

// restoredResource is an unfinished.Resource.
type restoredResource struct {
	r      *resource
	paused map[peerVolume]bool // The resyncs that Withhold has paused. An administrator's pause is not among them.
}

type peerVolume struct {
	peer   uint8
	volume int
}

func (x restoredResource) View() unfinished.View { return x.r.restoreView(x.r.status()) }

func (x restoredResource) Send(ctx context.Context, node uint8, n unfinished.Note) error {
	return x.r.sendNote(ctx, node, topicRestore, n)
}

// Withhold keeps half-restored volumes from becoming UpToDate here before the record of the restore is stored. It
// pauses their resyncs, and with invalidates it also invalidates their disks. A command that fails is left to the
// manager's next step, which follows each change of state.
func (x restoredResource) Withhold(ctx context.Context, volumes []int, invalidates bool) {
	r := x.r
	if len(volumes) == 0 && len(x.paused) == 0 || r.lockAdmin(ctx) != nil {
		return
	}
	defer r.unlockAdmin()
	run := func(kind replication.CmdKind, p peerVolume) bool {
		return r.command(ctx, &replication.Command{Kind: kind, Peer: p.peer, Vol: p.volume, FromPeer: true}).Succeeded()
	}
	for p := range x.paused {
		if !slices.Contains(volumes, p.volume) {
			run(replication.CmdResumeSync, p) // That fails only if the peer, the volume or the pause has gone.
			delete(x.paused, p)
		}
	}
	s, sources := r.status(), map[int]peerVolume{}
	for _, c := range s.Conns {
		for _, d := range c.Devices {
			p := peerVolume{c.Peer, int(d.Vol)}
			if !slices.Contains(volumes, p.volume) {
				continue
			}
			if !d.UserISP {
				x.paused[p] = true
				run(replication.CmdPauseSync, p)
			}
			if d.Repl == state.Established && d.Disk == state.UpToDate {
				sources[p.volume] = p
			}
		}
	}
	for _, d := range s.Devices {
		source, hasSource := sources[int(d.Vol)]
		if invalidates && hasSource && d.Disk == state.UpToDate && run(replication.CmdInvalidate, source) {
			r.log.Warn().Int("volume", source.volume).Msg("the disk stays Inconsistent until the record of the restore is stored, or the restore has ended")
		}
	}
}

// diskStamps returns the device UUID of each volume's disk. It includes detached disks, because they may be attached
// again.
func (r *resource) diskStamps() gossip.Stamps {
	r.mu.Lock()
	defer r.mu.Unlock()
	stamps := gossip.Stamps{}
	for _, v := range r.volumes {
		if v.disk != nil || v.stamp != 0 {
			stamps[v.number] = v.stamp
		}
	}
	return stamps
}

func (r *resource) restoreView(s *replication.Status) unfinished.View {
	view := unfinished.View{Name: r.name(), IsPrimary: s.Role == state.Primary, Stamps: r.diskStamps()}
	for i := range s.Conns {
		if c := &s.Conns[i]; c.State == state.Connected && !r.isWitness(uint32(c.Peer)) { // A witness makes no backups.
			view.Peers = append(view.Peers, unfinished.Peer{Node: c.Peer, Name: r.peerName(uint32(c.Peer)), Vouches: hasDataOfPeer(s, c), IsUnsupported: !c.AnswersComparisons})
		}
	}
	return view
}

// hasDataOfPeer reports whether each local volume has the peer's data, or has no data that could be used without a
// resync.
func hasDataOfPeer(s *replication.Status, c *replication.ConnStatus) bool {
	return !slices.ContainsFunc(s.Devices, func(d replication.DeviceStatus) bool {
		isLevel := func(p replication.PeerDeviceStatus) bool {
			isCurrent := p.Disk == state.UpToDate || c.Role == state.Primary
			return p.Vol == d.Vol && (p.Repl == state.Established && isCurrent && d.Disk == state.UpToDate || p.Repl == state.SyncTarget || p.Repl == state.PausedSyncT)
		}
		return d.Disk != state.Diskless && !slices.ContainsFunc(c.Devices, isLevel)
	})
}
