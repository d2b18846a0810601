package cluster

import (
	"testing"

	"github.com/urbd/urbd/replication/internal/nodes"
)

// Rule 28 says when a connection between two Primaries is given up.
func TestRivals(t *testing.T) {
	one, two := nodes.Of(0), nodes.Of(0, 31)
	for _, c := range []struct {
		name           string
		rivals         Rivals
		givesWay, last bool
	}{
		{"two Primaries under a record", Rivals{UnderRecord: true, Certain: two}, false, true},
		{"one may be a candidate", Rivals{UnderRecord: true, Certain: one}, false, false},
		{"one will be demoted", Rivals{UnderRecord: true, ForceSecondary: true, Certain: two}, true, false},
		{"without a record nobody is replaced", Rivals{ForceSecondary: true, Certain: two}, false, true},
		{"without a record nobody waits for a term", Rivals{Certain: one}, false, true},
	} {
		if givesWay, last := c.rivals.OneGivesWay(), c.rivals.Last(); givesWay != c.givesWay || last != c.last {
			t.Errorf("%s: one gives way %v, the conflict lasts %v", c.name, givesWay, last)
		}
	}
}
