package node

import (
	"context"
	"encoding/json/jsontext"
	"sync"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/jsonform"
	"github.com/urbd/urbd/replication/state"
)

// This file carries the notes of a service's promoters between the nodes. A promoter hands its note to its daemon after
// each change and every five seconds, and the peers show it among their facts. The daemon does not interpret a note.

const (
	// noPromoter is the note for a node whose promoter is not heard.
	noPromoter = "{}"
	// serviceNoteLifetime is how long a note counts.
	serviceNoteLifetime = 10 * time.Second
	// firstNoteTimeout is how long a new connection may go without a note. After that the peer is taken for a release
	// that sends none.
	firstNoteTimeout = 5 * time.Second
)

type serviceNotes struct {
	mu     sync.Mutex
	toldAt time.Time // When this node's promoter was last heard.
	peers  [maxNodes]peerServiceNote
}

// peerServiceNote lives as long as a connection.
type peerServiceNote struct {
	connectedAt time.Time
	text        string
	heardAt     time.Time
	answeredAt  time.Time // When the peer was last told that this node has no promoter.
}

// TellService sends the note of this node's promoter to the connected peers.
func (n *Node) TellService(name string, note jsontext.Value) control.Result {
	r := n.find(name)
	if r == nil {
		return control.Code(genl.ErrResNotKnown)
	}
	for _, peer := range r.serviceNotes.told(time.Now()) {
		r.sendServiceNote(peer, note)
	}
	return control.OK()
}

func (r *resource) sendServiceNote(peer uint8, note jsontext.Value) {
	ctx, cancel := context.WithTimeout(r.lifetime, statusTimeout)
	defer cancel()
	_ = r.sendNote(ctx, peer, topicService, note) // The promoter repeats it.
}

// onServiceNote runs on the engine's thread. A node without a promoter answers that it has none, because the peer could
// not otherwise tell it from a node whose note has not arrived yet.
func (r *resource) onServiceNote(from uint8, text []byte) {
	if len(text) > genl.MaxServiceNote || !jsontext.Value(text).IsValid(jsonform.Options) {
		return
	}
	now := time.Now()
	isNews := r.serviceNotes.of(uint32(from), now) != string(text)
	owesAnswer := r.serviceNotes.take(from, string(text), now)
	if isNews {
		r.hint()
	}
	if owesAnswer {
		go r.sendServiceNote(from, jsontext.Value(noPromoter))
	}
}

// told records that the local promoter has sent a note, and returns the connected peers.
func (s *serviceNotes) told(now time.Time) (peers []uint8) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.toldAt = now
	for id := range s.peers {
		if !s.peers[id].connectedAt.IsZero() {
			peers = append(peers, uint8(id))
		}
	}
	return peers
}

// take stores a peer's note, and reports whether the peer has to be told that this node has no promoter.
func (s *serviceNotes) take(from uint8, text string, now time.Time) (owesAnswer bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := &s.peers[from%maxNodes]
	p.text, p.heardAt = text, now
	if text == noPromoter || now.Sub(s.toldAt) < serviceNoteLifetime || now.Sub(p.answeredAt) < time.Second {
		return false
	}
	p.answeredAt = now
	return true
}

// follow takes a change of a connection's state. A peer may come back with another release, so its note ends with the connection.
func (s *serviceNotes) follow(peer uint32, from, to state.Conn, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p := &s.peers[peer%maxNodes]; to == state.Connected {
		p.connectedAt = now
	} else if from == state.Connected {
		*p = peerServiceNote{}
	}
}

// of returns genl.ConnectionFacts.ServiceNote for a connected peer.
func (s *serviceNotes) of(peer uint32, now time.Time) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch p := &s.peers[peer%maxNodes]; {
	case p.text != "" && now.Sub(p.heardAt) < serviceNoteLifetime:
		return p.text
	case p.text != "", p.connectedAt.IsZero(), now.Sub(p.connectedAt) < firstNoteTimeout:
		return noPromoter
	}
	return ""
}
