package node

import (
	"testing"

	"github.com/urbd/urbd/control/node/internal/journal"
)

// urbd 0.4 has not noted whether the configuration says 'quorum off', so its resources go on without quorum.
func TestRecordOfUnsetQuorum(t *testing.T) {
	for _, tells := range []bool{false, true} {
		r := &resource{log: testLog(t, "0")}
		r.load(journal.Record{TellsUnset: tells})
		if r.opts.QuorumIsUnset() != tells {
			t.Errorf("TellsUnset %v: %+v", tells, r.opts)
		}
	}
}
