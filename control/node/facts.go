package node

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/health/logbook"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/engine"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/replication/uuid"
	"github.com/urbd/urbd/transport/wire"
)

// Examine is Snapshot with the facts that explain the states. It returns one resource, or all if name is
// empty.
func (n *Node) Examine(name string) []control.Resource {
	var all []*resource
	if name == "" {
		all = n.resourceList()
	} else if r := n.find(name); r != nil {
		all = append(all, r)
	}
	var check *folderCheck
	if len(all) > 0 && n.keepsVotes() {
		check = n.checkVoteFolder() // It runs while the engines are asked.
	}
	examined := n.snapshotsWith(all, (*resource).examine)
	if check != nil {
		n.addVoteFacts(check, examined)
	}
	for i := range examined { // Only the first resource carries the log entries that concern the whole node.
		examined[i].Facts.Logged = logbook.Encode(n.cfg.Logbook.Entries(examined[i].Name, i == 0, time.Now()))
	}
	return examined
}

func (r *resource) examine(used map[uint32]bool) control.Resource {
	var x *engine.Examination
	s := r.statusVia(func(e *engine.Engine, ctx context.Context) (_ *replication.Status, err error) {
		if x, err = e.Examine(ctx); err != nil {
			return nil, err
		}
		return x.Status, nil
	})
	r.journalExposed(s)
	r.reviewCertificates()
	out := r.snapshotOf(s, used, r.socketPaths())
	out.Facts = genl.ResourceFacts{Unresponsive: x == nil, MayPromote: x != nil && s.MayWrite.OK()}
	out.Facts.LocalFlush = r.n.cfg.LocalFlush
	out.Facts.CannotGrowInUse = r.n.hasFixedSizes()
	r.addSecretFacts(&out, s)
	out.Facts.Scrubs = r.scrubFacts()
	out.Facts.Restore = r.restoreFacts(s)
	r.removal.addFacts(&out.Facts)
	r.addInterruptedVerifies(&out)
	r.addUserFacts(&out.Facts, s)
	if back, why := r.recoveryState(); back != nil {
		select {
		case <-back:
		default:
			out.Facts.Recovering = fitNetlink(why)
		}
	}
	if x == nil {
		return out
	}
	for i := range x.Volumes {
		addVolumeFacts(&out, &x.Volumes[i])
		addChecksumsFacts(&out, &x.Volumes[i])
	}
	for i := range s.Devices {
		r.addBadSectorFacts(&out, &s.Devices[i])
	}
	for _, v := range r.volumeList() {
		if d, z := out.Device(v.number), r.zeroingOf(v); d != nil && z != nil {
			d.Facts.LeftToZero = uint64(unit.SectorsOf(z.Left()))
		}
	}
	for i := range s.Conns {
		if c := out.Connection(uint32(s.Conns[i].Peer)); c != nil {
			c.Facts.MetAsPrimary = s.Conns[i].MetAsPrimary
			c.Facts.LacksScrubs = c.Info.State == genl.Connected && !s.Conns[i].AnswersComparisons
			addLastVerifies(c, &s.Conns[i])
			r.addVoteNote(c, s.Conns[i].Release)
		}
	}
	for i := range out.Devices {
		out.Devices[i].Facts.Clients = fitNetlink(r.n.socketClients(out.Devices[i].Minor))
	}
	for i := range out.Connections {
		c := &out.Connections[i]
		said := x.PeerInfo[uint8(c.PeerNodeID)]
		c.Facts.LastRole, c.Facts.PrimaryReturns = genl.Role(said.Role), said.PrimaryReturns
		c.Facts.Reason = fitNetlink(c.Facts.Reason + bothValues(c.Facts.Cause, &c.Net, &said.Protocol))
		addLinkFacts(&c.Facts, x.Links[uint8(c.PeerNodeID)])
		c.Facts.SecretIsUntried = c.Info.State == genl.Connected && r.hasNewSecret(c)
		if c.Info.State == genl.Connected {
			c.Facts.ServiceNote = r.serviceNotes.of(c.PeerNodeID, time.Now())
		}
		r.explainSmallDisk(&out, c, said)
		for j := range c.PeerDevices {
			c.PeerDevices[j].Facts.PeerChanged = uint64(said.Changed[uint16(c.PeerDevices[j].Volume)])
		}
	}
	return out
}

func addLinkFacts(f *genl.ConnectionFacts, link engine.ExaminedLink) {
	f.SlowAnswers, f.SlowAnswerMs = uint32(link.SlowAnswers.Times), milliseconds(link.SlowAnswers.Took)
	tcp := &link.Network
	f.TCPIsKnown, f.DataRepeats, f.ControlRepeats = tcp.IsKnown, uint32(tcp.Data.Repeats), uint32(tcp.Control.Repeats)
	f.Retransmitted, f.RoundTripMs, f.MTU = tcp.RetransmittedWhileSlow, milliseconds(tcp.Data.RoundTrip), tcp.Data.MTU
}

// hasNewSecret reports whether the next connection to a peer would be authenticated in another way than the last one was.
func (r *resource) hasNewSecret(c *control.Connection) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	d := r.dialings[c.PeerNodeID%maxNodes]
	if !d.succeeded() {
		return false
	}
	then := &d.plan.net
	if d.isEncrypted && !then.TLS { // The keys have proved the secret, whatever cram-hmac-alg is.
		return then.SharedSecret != c.Net.SharedSecret
	}
	return then.CRAMHMACAlg != c.Net.CRAMHMACAlg || then.SharedSecret != c.Net.SharedSecret
}

func milliseconds[T ~int64](ns T) uint64 { return uint64(max(time.Duration(ns).Milliseconds(), 0)) }

func addVolumeFacts(r *control.Resource, v *engine.ExaminedVolume) {
	d := r.Device(uint32(v.Vol))
	if d == nil {
		return // The volume is being added or removed.
	}
	d.Facts = genl.DeviceFacts{RequestWaitsMs: milliseconds(v.RequestWaits), DiskWaitsMs: milliseconds(v.DiskWaits),
		WantsChecksums: v.WantsChecksums, Room: uint64(v.Room), UnzeroedEnd: uint64(v.UnzeroedEnd), History: v.History, Slots: uint32(v.Slots), FreeSlots: uint32(v.FreeSlots),
		VotesPresent: uint32(v.Votes.Present), Votes: uint32(v.Votes.All),
		OthersSurviveLoss: v.Votes.OthersSurviveLoss, OthersSurviveDown: v.Votes.OthersSurviveDown, Replaced: v.Replaced,
		FormerPeers: v.Former.Nodes, FormerPeersDispensable: v.Former.Dispensable, WritesLost: v.WritesLost,
		VoteUnstored: v.VoteUnstored, VoteLost: v.VoteLost, SlowRequests: uint32(v.SlowDisk.Times), SlowRequestMs: milliseconds(v.SlowDisk.Took)}
	d.Facts.AbsentDisksAreExcluded = v.AbsentDisksAreExcluded
	if v.ConfirmedAt != 0 {
		d.Facts.Confirmed, d.Facts.ConfirmedMsAgo = true, milliseconds(v.ConfirmedAgo)+1
	}
	for _, p := range v.Peers {
		if c := r.Connection(uint32(p.Node)); c != nil {
			f := &c.PeerDevice(d.Volume).Facts
			f.WantsRecord = p.WantsRecord
			f.SilentMs, f.InStateMs, f.Room = milliseconds(p.Silent), milliseconds(p.InState), uint64(p.Room)
			f.NoSlot, f.Decisive, f.IsThrottled = p.NoSlot, p.Decisive, p.Yielding
			f.VoteUnstored, f.VoteLost = p.VoteUnstored, p.VoteLost
		}
	}
}

func (r *resource) addBadSectorFacts(out *control.Resource, s *replication.DeviceStatus) {
	d := out.Device(uint32(s.Vol))
	if d == nil {
		return
	}
	f := &d.Facts
	faults := r.scrubs.Faults(d.Volume)
	f.RepairedCorrupt, f.RepairedUnreadable, f.DamagedChecksums, f.LastFault = faults.Corrupt, faults.Unreadable, faults.DamagedChecksums, uint64(max(faults.Last, 0))
	f.UnreadableCount, f.BadLocations = uint32(len(s.Unreadable)), uint32(s.BadRanges)
	for i, span := range s.Unreadable[:min(len(s.Unreadable), len(f.Unreadable)/2)] {
		f.Unreadable[2*i], f.Unreadable[2*i+1] = uint64(span.From), uint64(span.End-span.From)
		f.CorruptRanges |= bit(slices.Contains(s.Corrupt, span)) << i
	}
}

// bothValues names our value and the peer's, if a connection was refused because a setting differs.
func bothValues(cause state.Cause, ours *control.NetConf, theirs *wire.Protocol) string {
	if theirs.Protocol == 0 {
		return ""
	}
	letter := func(protocol uint32) string { return string(rune('A' + protocol - genl.ProtocolA)) }
	for _, setting := range []struct {
		cause       state.Cause
		here, there any
	}{
		{state.CauseProtocolDiffers, letter(ours.WireProtocol), letter(theirs.Protocol)},
		{state.CauseAfterSB0PriDiffers, uuid.Policy(ours.AfterSB0P), uuid.Policy(theirs.AfterSB0P)},
		{state.CauseAfterSB1PriDiffers, uuid.Policy(ours.AfterSB1P), uuid.Policy(theirs.AfterSB1P)},
		{state.CauseAfterSB2PriDiffers, uuid.Policy(ours.AfterSB2P), uuid.Policy(theirs.AfterSB2P)},
		{state.CauseTwoPrimariesDiffers, ours.TwoPrimaries, theirs.TwoPrimaries != 0},
		{state.CauseIntegrityAlgDiffers, fmt.Sprintf("%q", ours.IntegrityAlg), fmt.Sprintf("%q", theirs.IntegrityAlg)},
	} {
		if cause == setting.cause {
			return fmt.Sprintf(": %v here, %v on %s", setting.here, setting.there, ours.Name)
		}
	}
	return ""
}
