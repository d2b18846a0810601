package history

import (
	"fmt"
	"testing"
)

// view is a resource with one connection and one volume.
func view(conn, noQuorum uint8) View {
	v := View{{Vol: None, Peer: 1}, {Vol: 0, Peer: None}}
	v[0].Is[Conn], v[1].Is[NoQuorum] = conn, noQuorum
	return v
}

func TestHistory(t *testing.T) {
	for name, c := range map[string]struct {
		do   func(*History)
		want []View
	}{
		"nothing changes": {func(h *History) { h.Note(view(0, 0), 1); h.Settle(view(0, 0)) }, nil},
		"one event changes two things": {func(h *History) { h.Note(view(1, 0), 1); h.Note(view(1, 1), 1) },
			[]View{view(1, 1)}},
		"two events keep their order": {func(h *History) { h.Note(view(1, 0), 1); h.Note(view(1, 1), 2) },
			[]View{view(1, 0), view(1, 1)}},
		"no state is overwritten": {func(h *History) { h.Note(view(1, 0), 1); h.Note(view(2, 0), 1); h.Settle(view(0, 0)) },
			[]View{view(1, 0), view(2, 0), view(0, 0)}},
		"consequences join the last event": {func(h *History) { h.Note(view(1, 0), 1); h.Note(view(1, 0), 2); h.Settle(view(1, 1)) },
			[]View{view(1, 1)}},
		"an object goes": {func(h *History) { h.Note(view(1, 0), 1); h.Note(view(1, 0)[1:], 1) },
			[]View{view(1, 0), view(1, 0)[1:]}},
	} {
		var h History
		h.Note(view(0, 0), 0)
		h.Take()
		c.do(&h)
		if got := h.Take(); fmt.Sprint(got) != fmt.Sprint(c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}
