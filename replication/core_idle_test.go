package replication

import (
	"testing"

	"github.com/urbd/urbd/transport/wire"
)

// EvSent needs a prompt delivery only for a write that waits for no ack of the peer.
func TestIdleEffects(t *testing.T) {
	for _, proto := range []Protocol{ProtocolA, ProtocolB, ProtocolC} {
		r := newRig(t)
		r.net.Protocol = proto
		r.pair()
		r.promote()
		before := len(r.sent)
		r.request(OpWrite, 1, 0, 4096)
		if want := proto != ProtocolA; r.sent[before].Packet.Code != wire.PData || r.sent[before].Idle != want {
			t.Errorf("protocol %d: %v, idle %v", proto, r.sent[before].Packet.Code, r.sent[before].Idle)
		}
	}
}
