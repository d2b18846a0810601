package node

import (
	"strings"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// maxNodes is how many node-ids there are.
const maxNodes = 32

// noteConnection keeps why a connection went down until it is up again.
func (r *resource) noteConnection(t replication.Transition) {
	peer, ok := r.nodeOf(t.Conn)
	if !ok {
		return
	}
	switch from, to := state.Conn(t.From), state.Conn(t.To); {
	case to == state.Connected:
		r.notConnected(peer, "")
	case from == state.Disconnecting: // the reason was told before
	case t.Why != "" && (to.Lost() || to == state.Disconnecting || to == state.StandAlone):
		r.notConnected(peer, t.Why)
	}
}

// notConnected keeps why a peer is not connected; "": it is.
func (r *resource) notConnected(peer uint8, why string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.down[peer%maxNodes] = why
}

// nextSteps is what an administrator can do about a reason, by words that it has.
// The first that fits counts.
var nextSteps = []struct{ has, do string }{
	{"Split-Brain", "Choose whose changes since then are lost. There: disconnect, secondary, connect --discard-my-data. Then connect on the other node"},
	{"Unrelated data", "The two disks never were one volume: check which disks the configuration names on both nodes"},
	{"Can only connect to data with current UUID", "What is in use here is newer than the peer's data. Find the disk with them, or demote and connect"},
	{"Multiple primaries", "Demote one of the two nodes, then connect on both"},
	{"incompatible ", "Make the net section the same on both nodes (adjust), then connect"},
	{"Different ", "Make the net section the same on both nodes (adjust), then connect"},
	{"TLS handshake", "Both nodes need 'tls yes', and in tlshd.conf a certificate with their host name that the other trusts"},
	{"uthentication", "Make shared-secret and cram-hmac-alg the same on both nodes (adjust), then connect"},
	{"too small", "Give the peer a disk as large as the volume, then connect"},
	{"is smaller", "Give the peer a disk as large as the volume, then connect"},
	{"connection refused", "Nobody listens there: the peer's resource is down or StandAlone, and its status says why; or the port differs"},
	{"no route to host", "Check the network and the addresses in the configuration"},
	{"network is unreachable", "Check the network and the addresses in the configuration"},
	{"i/o timeout", "The host does not answer: it is off, or a firewall is between"},
	{"address already in use", "Another program has the port: ss -ltnp names it"},
	{"cannot assign requested address", "This host does not have the address that the configuration gives it"},
}

// explain adds the next step to a reason.
func explain(why string) string {
	for _, s := range nextSteps {
		if strings.Contains(why, s.has) {
			return strings.TrimRight(why, "!. ") + ". " + s.do
		}
	}
	return why
}
