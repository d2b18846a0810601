package promoter

import (
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/service/servicefile"
)

// hearing returns a Primary whose peer gamma tells a history.
func hearing(h servicefile.History) *control.Resource {
	r := &control.Resource{Connections: make([]control.Connection, 1)}
	r.Info.Role = genl.RolePrimary
	c := &r.Connections[0]
	c.Net.Name, c.Info.State, c.Facts.ServiceNote = "gamma", genl.Connected, servicefile.Note{Tenures: h}.Encode(genl.MaxServiceNote)
	return r
}

func TestANodeThatWasAwayFindsItsPlaceInTheHistory(t *testing.T) {
	missed := servicefile.History{}.Append(servicefile.Tenure{Node: "gamma", Began: 10}).Append(servicefile.Tenure{Node: "alpha", Began: 20})
	c := resumeHistory("beta", nil, false, time.Unix(1, 0))
	c.markActive(hearing(nil), time.Unix(5, 0))
	for range 2 {
		c.mergePeers(hearing(missed))
		c.markActive(hearing(missed), time.Unix(6, 0))
	}
	if h := c.history; len(h) != 3 || h[2].Node != "beta" || h[2].Moves != 2 || h[2].Ended != 0 || !strings.Contains(h[1].Why, "have lost it") {
		t.Errorf("%+v", h)
	}
}

func TestAStayOutlastsThePromoterAndNotTheNode(t *testing.T) {
	h := servicefile.History{}.Append(servicefile.Tenure{Node: "alpha", Began: 10})
	for hasService, stays := range map[bool]int{true: 1, false: 2} {
		c := resumeHistory("alpha", h, hasService, time.Unix(20, 0))
		c.markActive(hearing(nil), time.Unix(21, 0))
		if h := c.history; len(h) != stays || h.Last().Moves != 0 || strings.Contains(h[0].Why, "crashed") == hasService {
			t.Errorf("with the service %v: %+v", hasService, h)
		}
	}
}
