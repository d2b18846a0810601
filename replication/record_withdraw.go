package replication

import "github.com/urbd/urbd/transport/wire"

// withdrawRecordSupport tells a peer that our options no longer allow a record (record_step.go), if our last vote
// report said that they do. It repeats that report with an empty Mesh, the set of nodes with which we would make a
// record. A volume that never had a record sends no more reports once its options allow none, so the peer would go on
// believing that we want one.
func (p *PeerDevice) withdrawRecordSupport() {
	if p.exchanged == nil || p.dev.removed || p.exchanged.voteReports.sent.Mesh == 0 {
		return
	}
	r := &p.exchanged.voteReports
	r.sent.Mesh = 0
	p.dev.c.voteSerial++
	p.sendOn(wire.Control, wire.PVote).Packet.Bytes = r.sent.Encode(p.dev.c.voteSerial)
}
