package witness

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/urbd/urbd/internal/ondisk/votes"
	"github.com/urbd/urbd/internal/pause"
	"github.com/urbd/urbd/internal/witness/link"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/uuid"
)

// This file configures a voter, the witness's diskless replication.Core for one resource, and stores its votes. The
// witness has no configuration file. Each server sends a description of the resource, and this file turns it into the
// commands that "urbdadm adjust" would give on a tie-breaker. The registration is the stored part of those
// descriptions. A vote is this node's part of the agreement on the Primary.

// A volume is one that the core has.
type volume struct {
	desc      link.Volume // As it was last described.
	isLeaving bool        // The core has been told to remove it.
}

// highWaterGrid batches the writes of the high-water marks of all busy resources to multiples of this time, in ns. With
// the core's own delay, a mark is stored at most half a second after a tick.
const highWaterGrid = 250e6

func optionsOf(desc *link.Resource) replication.ResOpts {
	o := &desc.Options
	return replication.ResOpts{TwoPCTimeout: o.TwoPCTimeout, TwoPCRetry: o.TwoPCRetry,
		Quorum: replication.QuorumOpts{Nodes: o.Quorum, Redundancy: o.Redundancy, IsDefault: o.IsDefaultQuorum}}
}

// netOf returns the options that fit those of a server.
func netOf(desc *link.Resource) *replication.NetConf {
	theirs, ours := &desc.Net, replication.DefaultNetConf()
	mirror := func(primaries int) uint32 { return uint32(uuid.Policy(theirs.AfterSB[primaries]).Mirror()) }
	ours.Protocol, ours.TwoPrimaries = replication.Protocol(theirs.Protocol), theirs.TwoPrimaries
	ours.AfterSB0P, ours.AfterSB1P, ours.AfterSB2P = mirror(0), mirror(1), mirror(2)
	ours.IntegrityAlg, ours.VerifyAlg, ours.CsumsAlg = theirs.IntegrityAlg, theirs.VerifyAlg, theirs.CsumsAlg
	ours.Timeout, ours.PingInt, ours.PingTimeo, ours.KoCount = theirs.Timeout, theirs.PingInt, theirs.PingTimeout, theirs.KoCount
	return &ours
}

// configure adjusts the core to a server's description and to the registration.
func (v *voter) configure(desc *link.Resource, servers uint32) {
	isNew := len(v.peers) == 0
	if options := optionsOf(desc); options != v.options {
		v.options = options
		v.command(replication.Command{Kind: replication.CmdResOpts, Res: &options}, nil)
	}
	wanted := v.r.stored.volumes()
	for _, number := range wanted {
		v.addVolume(number)
	}
	for node := range uint8(replication.MaxPeers + 1) {
		if isNamed := servers&(1<<node) != 0; isNamed && v.peers[node] == nil {
			v.addPeer(node, desc)
		} else if !isNamed && v.peers[node] != nil {
			v.removePeer(node)
		}
	}
	for _, now := range desc.Volumes {
		d := v.volumes[now.Number]
		changed := d.desc.Clients ^ now.Clients | d.desc.BreakNoTies ^ now.BreakNoTies
		d.desc = now
		v.setDisklessPeers(d, changed&desc.Servers)
	}
	for number, d := range v.volumes {
		if !slices.Contains(wanted, number) && !d.isLeaving {
			v.removeVolume(number, d)
		}
	}
	if isNew {
		v.sweepVotes()
	}
}

func (v *voter) addPeer(node uint8, desc *link.Resource) {
	v.step(replication.Event{Kind: replication.EvCommand, Cmd: &replication.Command{Kind: replication.CmdNewPeer, Peer: node, Net: netOf(desc)}})
	index, ok := v.core.ConnOf(node)
	if !ok {
		panic("witness: the core has refused a peer")
	}
	v.peers[node] = &peer{index: index}
	for _, d := range v.volumes {
		v.setDisklessPeers(d, 1<<node)
	}
	v.command(replication.Command{Kind: replication.CmdConnect, Peer: node}, nil)
}

// removePeer removes a server. If the core cannot delete it yet, the next description tries again.
func (v *voter) removePeer(node uint8) {
	if c := v.sessionOf(node); c != nil {
		v.lose(c, link.ErrNoMember)
	}
	v.command(replication.Command{Kind: replication.CmdDisconnect, Peer: node, Force: true}, nil)
	v.command(replication.Command{Kind: replication.CmdDelPeer, Peer: node}, nil)
	if _, stays := v.core.ConnOf(node); !stays {
		delete(v.peers, node)
		v.command(replication.Command{Kind: replication.CmdForgetPeer, Peer: node, KeepRecord: true}, nil)
	}
}

// setDisklessPeers tells the core, for the given servers, whether they are configured as diskless.
func (v *voter) setDisklessPeers(d *volume, servers uint32) {
	for node := range v.peers {
		if bit := uint32(1) << node; servers&bit != 0 {
			conf := replication.DefaultPeerDeviceConf()
			conf.Client, conf.NoTiebreaker = d.desc.Clients&bit != 0, d.desc.BreakNoTies&bit != 0
			v.command(replication.Command{Kind: replication.CmdPeerDeviceOpts, Peer: node, Vol: int(d.desc.Number), PeerDev: &conf}, nil)
		}
	}
}

// addVolume adds a volume that the core lacks. What cannot be read of its vote counts as lost.
func (v *voter) addVolume(number uint16) {
	if v.volumes[number] != nil {
		return
	}
	file := v.r.voteFile(number)
	var vote, marks []byte
	var err, err2 error
	v.r.site.useDisk(func() {
		vote, err = votes.Load(file)
		marks, err2 = votes.LoadHighWater(votes.HighWaterFile(file))
	})
	if err := errors.Join(err, err2); err != nil {
		v.r.log.Warn().Err(err).Uint16("volume", number).Msg("a stored vote cannot be used. The witness votes again when both servers have admitted it")
	}
	v.volumes[number] = &volume{desc: link.Volume{Number: number}}
	v.command(replication.Command{Kind: replication.CmdNewVolume, Vol: int(number), Client: true, Vote: vote, HighWaterMarks: marks}, nil)
}

// removeVolume removes a volume that no server has, with its vote. If the core refuses, the next description tries again.
func (v *voter) removeVolume(number uint16, d *volume) {
	d.isLeaving = true
	v.command(replication.Command{Kind: replication.CmdDelVolume, Vol: int(number)}, func(reply replication.Reply) {
		d.isLeaving = false
		if !reply.Code.OK() {
			return
		}
		delete(v.volumes, number)
		if slices.Contains(v.r.stored.volumes(), number) { // It has come back meanwhile.
			v.addVolume(number)
			v.volumes[number].desc = d.desc
			v.setDisklessPeers(v.volumes[number], d.desc.Clients)
		}
		v.sweepVotes()
	})
}

// sweepVotes deletes the files of the volumes that the core does not have.
func (v *voter) sweepVotes() {
	dir := filepath.Dir(v.r.voteFile(0))
	files, _ := os.ReadDir(dir) // A file that stays goes with its resource.
	for _, file := range files {
		var node, number uint16
		if _, err := fmt.Sscanf(file.Name(), "%d.%d", &node, &number); err == nil && v.volumes[number] == nil {
			_ = os.Remove(filepath.Join(dir, file.Name()))
		}
	}
}

// store writes a vote or the high-water marks in the background, and then tells the core.
func (v *voter) store(x replication.StoreVote) {
	file, write := v.r.voteFile(uint16(x.Vol)), votes.Store
	if x.Of == replication.OfHighWaterMarks {
		file, write = votes.HighWaterFile(file), votes.StoreHighWater
	}
	v.stores.Add(1)
	go func() {
		if x.Of == replication.OfHighWaterMarks { // Nothing waits for them.
			_ = pause.For(v.ctx, time.Duration(highWaterGrid-now()%highWaterGrid)) // The store then fails too.
		}
		turns, err := v.r.site.stores, error(nil)
		select {
		case turns <- struct{}{}:
			err = write(v.ctx, file, x.Data)
			<-turns
		case <-v.ctx.Done():
			err = v.ctx.Err()
		}
		v.stores.Done()
		v.resume(func() {
			if err != nil {
				v.storeFailed(err)
			}
			v.command(replication.Command{Kind: replication.CmdVoteStored, Vol: x.Vol, Of: x.Of, Unstored: err != nil}, nil)
			v.r.dropLeavers()
		})
	}()
}
