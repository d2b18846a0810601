package node

import (
	"strings"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/health"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// maxNodes is how many node-ids there are.
const maxNodes = 32

// trouble is what is remembered of a connection for the administrator. It is forgotten when the
// connection is up again.
type trouble struct {
	why        string // Why the connection is not up.
	apartSince uint64 // When it ended, in seconds since 1970; 0 if this daemon has not seen that.
	splitSince uint64 // When a split brain was found. A later reason does not replace that one.

	stalled map[int]bool // By volume: the log says that the resync stands still.
}

// noteConnection keeps why a connection went down until it is up again.
func (r *resource) noteConnection(t replication.Transition) {
	peer, ok := r.nodeOf(t.Conn)
	if !ok {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	kept, now := &r.down[peer%maxNodes], uint64(time.Now().Unix())
	from, to := state.Conn(t.From), state.Conn(t.To)
	if from == state.Connected {
		kept.apartSince = now
	}
	switch {
	case to == state.Connected:
		*kept = trouble{}
	case from == state.Disconnecting: // the reason was told before
	case t.Why != "" && (to.Lost() || to == state.Disconnecting || to == state.StandAlone):
		kept.why = t.Why
		if kept.splitSince == 0 && strings.Contains(t.Why, health.SplitBrainReason) {
			kept.splitSince = now
		}
	}
}

// notConnected keeps why a peer is not connected.
func (r *resource) notConnected(peer uint8, why string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.down[peer%maxNodes].why = why
}

// showTrouble says why a connection is not up, and what to do. r.mu is held.
func (r *resource) showTrouble(c *control.Connection) {
	kept := &r.down[c.PeerNodeID%maxNodes]
	c.Facts = genl.ConnectionFacts{Reason: fit(kept.why), ApartSince: kept.apartSince, SplitBrainSince: kept.splitSince}
	c.Stats.Why = c.Facts.Reason
	if next := health.NextStepFor(kept.why, r.name(), c); next != "" {
		c.Stats.Why = fit(strings.TrimRight(kept.why, "!. ") + ". " + next)
	}
}

// logStalls logs once when a resync or a verify has come to a standstill. r.mu is held.
func (r *resource) logStalls(c *replication.ConnStatus) {
	kept := &r.down[c.Peer%maxNodes]
	for i := range c.Devices {
		p := &c.Devices[i]
		switch still := time.Duration(p.StandsStill); {
		case still < health.ResyncPatience:
			delete(kept.stalled, p.Vol)
		case !kept.stalled[p.Vol]:
			if kept.stalled == nil {
				kept.stalled = map[int]bool{}
			}
			kept.stalled[p.Vol] = true
			r.log.Warn().Int("volume", p.Vol).Uint8("peer_node_id", c.Peer).Stringer("state", p.Repl).Stringer("for", still.Round(time.Second)).
				Msg("the resync or verify makes no progress: 'urbdadm health' says what it waits for")
		}
	}
}
