package node

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/jsonform"
	"github.com/urbd/urbd/internal/pause"
	"github.com/urbd/urbd/internal/release"
	"github.com/urbd/urbd/internal/witness/link"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/engine"
	"github.com/urbd/urbd/replication/state"
)

// This file tells the peers what this node's vote would be worth in a failover. The core knows only its own
// connections, and learns that a vote cannot be stored only when that vote is needed. "health" and "may-stop" have to
// know beforehand.

// A voteNote is sent on each new connection, and after each change. A witness tells the first two fields in its link.News.
type voteNote struct {
	Reaches      uint32 `json:"reaches"` // A bit for the node-id of each connected peer.
	CannotStore  bool   `json:"cannot_store,omitempty"`
	HostsWitness bool   `json:"hosts_witness,omitempty"`
}

type voteNotes struct {
	mu               sync.Mutex
	reaches, readers uint32 // The connected peers, and those of them that run urbd.
	isDue, isSending bool
	heard            [maxNodes]*voteNote
}

// trackConnectedPeers announces the vote if the connected peers have changed in s, a state that is being published.
// mayHaveMissed says that states were dropped, so that a peer may have reconnected unnoticed.
func (r *resource) trackConnectedPeers(s *replication.Status, mayHaveMissed bool) {
	var reaches, readers uint32
	for i := range s.Conns {
		if c := &s.Conns[i]; c.State == state.Connected {
			reaches |= 1 << c.Peer
			readers |= bit(c.Release >= release.Oldest) << c.Peer
		}
	}
	v := &r.voteNotes
	v.mu.Lock()
	isNews := reaches != v.reaches
	v.reaches, v.readers = reaches, readers
	v.mu.Unlock()
	if isNews || mayHaveMissed {
		r.announceVote()
	}
}

// announceVote has the current voteNote sent to all peers. It never waits.
func (r *resource) announceVote() {
	v := &r.voteNotes
	v.mu.Lock()
	defer v.mu.Unlock()
	v.isDue = true
	if !v.isSending {
		v.isSending = true
		go r.sendVoteNotes()
	}
}

// sendVoteNotes sends notes until none is due. It retries a failed send after a second.
func (r *resource) sendVoteNotes() {
	for v := &r.voteNotes; ; {
		v.mu.Lock()
		isDue, reaches, readers := v.isDue && r.lifetime.Err() == nil, v.reaches, v.readers
		v.isDue, v.isSending = false, isDue
		v.mu.Unlock()
		if !isDue {
			return
		}
		if r.sendVoteNote(reaches, readers) != nil && pause.For(r.lifetime, time.Second) == nil {
			r.announceVote()
		}
	}
}

func (r *resource) sendVoteNote(reaches, readers uint32) error {
	note := voteNote{Reaches: reaches, CannotStore: r.n.votesUnwritable.Load()}
	for peer := range uint32(maxNodes) {
		if l := r.witnessLink(peer); reaches&(1<<peer) != 0 && l != nil && l.IsLocal() {
			note.HostsWitness = true
		}
	}
	ctx, cancel := context.WithTimeout(r.lifetime, statusTimeout)
	defer cancel()
	for peer := range uint8(maxNodes) {
		if readers&(1<<peer) == 0 {
			continue
		}
		if err := r.sendNote(ctx, peer, topicVote, note); err != nil && !errors.Is(err, engine.ErrNoNotes) {
			return err
		}
	}
	return nil
}

// onVoteNote runs on the engine's thread.
func (r *resource) onVoteNote(from uint8, text []byte) {
	note := new(voteNote)
	if jsonform.Unmarshal(text, note) != nil {
		return
	}
	r.voteNotes.mu.Lock()
	r.voteNotes.heard[from%maxNodes] = note
	r.voteNotes.mu.Unlock()
}

// witnessLink returns the last link to a peer, or nil if that is no witness.
func (r *resource) witnessLink(peer uint32) *link.Link {
	r.mu.Lock()
	defer r.mu.Unlock()
	if d := r.dialings[peer%maxNodes]; d != nil {
		return d.witness
	}
	return nil
}

// addVoteNote adds what a connected peer has told of its vote. level is that of the peer, which may have come back with
// kernel DRBD.
func (r *resource) addVoteNote(c *control.Connection, level release.Level) {
	if c.Info.State != genl.Connected {
		return
	}
	f := &c.Facts
	if l := r.witnessLink(c.PeerNodeID); l != nil {
		f.IsLocalWitness = l.IsLocal()
		if news := l.Status(); news != nil {
			f.ReportsVote, f.Reaches, f.CannotStoreVote = true, news.Reaches, news.CannotStore
		}
		return
	}
	r.voteNotes.mu.Lock()
	defer r.voteNotes.mu.Unlock()
	if note := r.voteNotes.heard[c.PeerNodeID%maxNodes]; note != nil && level >= release.Oldest {
		f.ReportsVote, f.Reaches, f.CannotStoreVote, f.HostsWitness = true, note.Reaches, note.CannotStore, note.HostsWitness
	}
}
