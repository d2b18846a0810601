package node

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/urbd/urbd/internal/stored"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// readiness knows whether a new daemon has reached the state that the previous daemon had. Only then does
// an orchestrator replace the daemon of the next node.
type readiness struct {
	mu      sync.Mutex
	loaded  bool
	awaited []connectionID // The connections that were up under the last daemon, and are not back yet.
	written []connectionID // The contents of connected.json.
}

var connectedFile = stored.Kind{Limit: stored.LargeLimit, IsPrivate: true, IsVolatile: true}

// connectionID names a connection.
type connectionID struct {
	Resource string `json:"Resource"`
	NodeID   uint32 `json:"NodeID"`
}

// Ready returns nil once the block devices of the last daemon are taken over, and the connections that
// were up are back and have brought this node up to date. A connection that is lost after that does not
// count. Recover has to be called first.
//
// Ready also notes for the next daemon which connections are up now.
func (n *Node) Ready() error {
	s := &n.readiness
	s.mu.Lock()
	defer s.mu.Unlock()
	file := n.runPath("connected.json")
	if !s.loaded {
		if err := connectedFile.Read(file, &s.awaited); stored.IsRefused(err) {
			n.cfg.Log.Warn().EmbedObject(markOfDamage(err)).Err(err).Msg("the connections of the last daemon are not waited for")
			_ = connectedFile.Write(file, s.awaited) // The next change of a connection tries again.
		}
		s.loaded, s.written = true, slices.Clone(s.awaited)
	}
	var waits []error
	var awaited, up []connectionID
	all := n.resourceList()
	slices.SortFunc(all, func(a, b *resource) int { return strings.Compare(a.name(), b.name()) })
	for _, r := range all {
		waits = appendError(waits, r.checkRecovered())
		status := r.status()
		for _, id := range r.wantedPeers() {
			peer := connectionID{r.name(), id}
			connected, lacks := peerProgress(status, id)
			waited := lacks != "" && slices.Contains(s.awaited, peer)
			if waited {
				awaited = append(awaited, peer)
				waits = append(waits, fmt.Errorf("resource %s: %s was connected, and %s", r.name(), r.peerName(uint32(id)), lacks))
			}
			if waited || connected {
				up = append(up, peer)
			}
		}
	}
	s.awaited = awaited
	if !slices.Equal(up, s.written) {
		if err := connectedFile.Write(file, up); err != nil {
			n.cfg.Log.Warn().Err(err).Msg("the next daemon may call itself ready too early")
		} else {
			s.written = up
		}
	}
	return errors.Join(waits...)
}

// checkRecovered returns an error that says what the block devices of a recovered resource still wait for,
// or nil.
func (r *resource) checkRecovered() error {
	back, why := r.recoveryState()
	if back == nil {
		return nil
	}
	select {
	case <-back:
		return nil
	default:
		return fmt.Errorf("resource %s: I/O of its block devices waits: %s", r.name(), why)
	}
}

// wantedPeers returns the node ids of the peers that no administrator has disconnected.
func (r *resource) wantedPeers() (ids []uint32) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.conns {
		if c.wanted {
			ids = append(ids, c.peer)
		}
	}
	return ids
}

// peerProgress reports whether a peer is connected. lacks says what is missing until the peer has brought
// this node up to date, and is "" if nothing is.
func peerProgress(s *replication.Status, id uint32) (connected bool, lacks string) {
	for _, c := range s.Conns {
		if uint32(c.Peer) != id || c.State < state.Connected {
			continue
		}
		for _, p := range c.Devices {
			if p.Repl < state.Established || p.Repl.IsTarget() {
				return true, fmt.Sprintf("volume %d is still %v", p.Vol, p.Repl)
			}
		}
		return true, ""
	}
	return false, "is not back yet"
}
