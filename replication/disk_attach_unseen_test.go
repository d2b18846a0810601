package replication

import (
	"testing"

	"github.com/urbd/urbd/replication/md"
)

// A conversion from version 8 without a node-id leaves an old bitmap UUID in every record. Only the peer's record has
// the generation before one that is taken back.
func TestUnseenGenerationGivesWayToThePeersBitmapUUID(t *testing.T) {
	r := newRig(t)
	r.start(ResOpts{})
	r.d().gens.StoringFailed(0xB0, 0xC0)
	sb := md.Superblock{CurrentUUID: 0xC0}
	for node := range sb.Peers {
		sb.Peers[node] = md.Peer{BitmapUUID: 0xA0, BitmapIndex: -1}
	}
	sb.Peers[rigPeer] = md.Peer{BitmapUUID: 0xB0}
	r.d().forgetUnseen(&sb)
	if sb.CurrentUUID != 0xB0 {
		t.Errorf("the disk goes back to generation %X", sb.CurrentUUID)
	}
}
