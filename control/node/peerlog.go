package node

import (
	"github.com/rs/zerolog"

	"github.com/urbd/urbd/internal/prose"
)

// loggedPeer is a peer as the log names it: by its node-id for programs, and by its name for people.
type loggedPeer struct {
	id   uint32
	name string
}

// MarshalZerologObject implements zerolog.LogObjectMarshaler.
func (p loggedPeer) MarshalZerologObject(e *zerolog.Event) {
	if p.name != "" {
		e.Str("peer_name", p.name)
	}
	e.Uint32("peer_node_id", p.id)
}

// notePeerName keeps the name of a peer for the log. The name outlasts the connection, because the last
// changes of a removed connection are logged after its removal.
func (r *resource) notePeerName(id uint32, name string) { r.peerNames[id%maxNodes].Store(&name) }

// peerName names a peer in a message. The caller may hold any lock.
func (r *resource) peerName(id uint32) string { return prose.Node(r.peerFields(id).name, id) }

// peerFields returns the fields for a line of the log about a peer. The caller may hold any lock.
func (r *resource) peerFields(id uint32) loggedPeer {
	if name := r.peerNames[id%maxNodes].Load(); name != nil {
		return loggedPeer{id, *name}
	}
	return loggedPeer{id: id}
}
