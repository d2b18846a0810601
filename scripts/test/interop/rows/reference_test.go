package rows

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/urbd/urbd/scripts/test/interop/pair"
)

// outcomes a reference may have.
var (
	atRest = Outcome{Pair: "kk", Seen: []Seen{{"A connect", []Field{{"said", "ok"}, {"A state", "Connected"}, {"B state", "Connected"}}}}}
	hung   = Outcome{Pair: "kk", Seen: []Seen{{"A connect", []Field{{"said", "ok"}, {settledField, "no"}, {"A state", "SyncSource"}, {"B state", "Connected"}}}}}
	late   = Outcome{Pair: "kk", Err: fmt.Errorf("kk: step 3, insync: %w", &pair.LateError{What: "in sync"})}
	broken = Outcome{Pair: "kk", Err: fmt.Errorf("kk: step 3: no such command")}
	stuck  = Outcome{Pair: "kk", Seen: hung.Seen, Err: fmt.Errorf("clean up: it stays"), Fatal: true}
)

func TestReference(t *testing.T) {
	for name, c := range map[string]struct {
		tags  []string
		tries []Outcome
		told  int
		fails string
	}{
		"at rest":             {nil, []Outcome{atRest}, 0, ""},
		"at the second try":   {nil, []Outcome{hung, atRest}, 1, ""},
		"at the third try":    {nil, []Outcome{late, hung, atRest}, 2, ""},
		"never":               {nil, slices.Repeat([]Outcome{hung}, 6), 5, `no reference, not even at try 6: after 1, "A connect", A was SyncSource, B Connected`},
		"never, an error":     {nil, slices.Repeat([]Outcome{late}, 6), 5, "step 3, insync"},
		"not on purpose":      {nil, []Outcome{broken}, 0, "no such command"},
		"on purpose":          {[]string{"restless"}, []Outcome{hung}, 0, ""},
		"cannot be done over": {nil, []Outcome{stuck}, 0, "it stays"},
	} {
		t.Run(name, func(t *testing.T) {
			told, tries := 0, c.tries
			out := Reference(&Row{Name: "r", Tags: c.tags}, func() Outcome {
				o := tries[0]
				tries = tries[1:]
				return o
			}, func(text string) {
				told++
				if !strings.HasPrefix(text, "r: kk: no reference") {
					t.Errorf("told %q", text)
				}
			})
			if len(tries) != 0 || told != c.told {
				t.Errorf("%d tries left, told %d times, want %d", len(tries), told, c.told)
			}
			text, ok := Compare([]Outcome{out, {Pair: "uu", Seen: out.Seen}})
			if ok != (c.fails == "") || !strings.Contains(text, c.fails) {
				t.Errorf("%v, %q, want %q", ok, text, c.fails)
			}
		})
	}
}

// A pair with urbd that does not come to rest where the reference does fails the row.
func TestRestlessPairFails(t *testing.T) {
	if text, ok := Compare([]Outcome{atRest, {Pair: "ku", Seen: hung.Seen}}); ok || !strings.Contains(text, `settled is "no"`) {
		t.Errorf("%v, %q", ok, text)
	}
}
