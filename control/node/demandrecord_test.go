package node

import (
	"testing"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/node/internal/journal"
)

// A connection that demands encryption keeps the demand and its paths, which are in a field of their own.
func TestRecordOfDemand(t *testing.T) {
	c := connection{peer: 1, net: control.NetConf{RequireEncryption: true}, paths: make([]control.Path, 2)}
	k := c.record()
	r := &resource{log: testLog(t, "0")}
	r.load(journal.Record{Conns: []journal.Connection{k}})
	if got := r.conns[0]; len(k.Paths)+len(k.TLSPaths) > 0 || !got.net.RequireEncryption || len(got.paths) != 2 {
		t.Errorf("%+v became %+v", k, got)
	}
}
