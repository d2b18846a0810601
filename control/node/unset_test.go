package node

import (
	"testing"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/node/internal/journal"
)

// urbd 0.4 has not noted whether the configuration says 'quorum off', so the configuration is asked.
func TestRecordOfUnsetQuorum(t *testing.T) {
	for _, c := range []struct{ tells, isWritten, wantUnset bool }{{false, false, true}, {false, true, false}, {true, true, true}} {
		r := &resource{log: testLog(t, "0"), n: &Node{cfg: Config{WritesQuorumOff: func(string) bool { return c.isWritten }}}}
		r.load(journal.Record{TellsUnset: c.tells})
		if r.opts.QuorumIsUnset() != c.wantUnset {
			t.Errorf("%+v: %+v", c, r.opts)
		}
	}
}

// urbd 0.4 would connect in clear in spite of the demand, so it finds no path in the record.
func TestRecordOfDemand(t *testing.T) {
	c := connection{peer: 1, net: control.NetConf{RequireEncryption: true}, paths: make([]control.Path, 2)}
	k := c.record()
	r := &resource{log: testLog(t, "0")}
	r.load(journal.Record{TellsUnset: true, Conns: []journal.Connection{k}})
	if got := r.conns[0]; len(k.Paths)+len(k.TLSPaths) > 0 || !got.net.RequireEncryption || len(got.paths) != 2 {
		t.Errorf("%+v became %+v", k, got)
	}
}
