package tcp

import (
	"context"
	"strings"
	"testing"
)

// Sockets that one node makes for a renewal never become a new connection of the other, and the
// attempt is repeated until both mean the same.
func TestRenewalMeetsOnlyRenewal(t *testing.T) {
	a, b := quick(t)
	a.PingTimeo, b.PingTimeo, a.Renewal = unhurried, unhurried, true
	ctx := testContext(t)
	var ca, cb Connector
	mine, theirs := make(chan node, 1), make(chan node, 1)
	go side(ctx, &ca, a, mine)

	first, giveUp := context.WithCancel(ctx)
	defer giveUp()
	b.Trouble = func(err error) {
		if strings.Contains(err.Error(), "renews the keys") {
			giveUp()
		}
	}
	if res, err := cb.Dial(first, b); res != nil || ctx.Err() != nil {
		t.Fatalf("a new connection met a renewal: %+v, %v", res, err)
	}
	b.Renewal, b.Trouble = true, nil
	side(ctx, &cb, b, theirs)
	for _, n := range []node{<-mine, <-theirs} {
		if n.err != nil {
			t.Fatal(n.err)
		}
		n.res.close()
	}
}
