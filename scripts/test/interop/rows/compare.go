package rows

import (
	"fmt"
	"strings"
	"time"
)

// Compare compares outcomes with the first one, which is that of two kernel nodes unless it was left out, and describes
// where they diverge. It returns "" and true if they agree.
func Compare(outcomes []Outcome) (text string, same bool) {
	var b strings.Builder
	if len(outcomes) == 0 {
		return "    ran on no pair\n", false
	}
	for i := range outcomes {
		o := &outcomes[i]
		if i > 0 {
			o.differs(&b, &outcomes[0])
		}
		if o.Err != nil {
			fmt.Fprintf(&b, "    %s: %s\n", o.Pair, strings.ReplaceAll(o.Err.Error(), "\n", "\n        "))
		}
	}
	return b.String(), b.Len() == 0
}

// differs writes down the first step at which o is not as want.
func (o *Outcome) differs(b *strings.Builder, want *Outcome) {
	for i := range min(len(o.Seen), len(want.Seen)) {
		before := b.Len()
		for _, f := range want.Seen[i].Fields {
			if got := o.Seen[i].value(f.Name); got != f.Value {
				fmt.Fprintf(b, "    %s: after %d, %q: %s is %q, but %q with %s\n", o.Pair, i+1, o.Seen[i].Step, f.Name, got, f.Value, want.Pair)
			}
		}
		for _, f := range o.Seen[i].Fields {
			if want.Seen[i].value(f.Name) == "" && f.Value != "" {
				fmt.Fprintf(b, "    %s: after %d, %q: %s is %q, but nothing with %s\n", o.Pair, i+1, o.Seen[i].Step, f.Name, f.Value, want.Pair)
			}
		}
		if b.Len() > before {
			return
		}
	}
}

// value is that of the field called name; "" if there is none.
func (s *Seen) value(name string) string {
	for _, f := range s.Fields {
		if f.Name == name {
			return f.Value
		}
	}
	return ""
}

// Times is how long each pair took.
func Times(outcomes []Outcome) string {
	var b strings.Builder
	for _, o := range outcomes {
		fmt.Fprintf(&b, " %s:%v", o.Pair, o.Took.Round(100*time.Millisecond))
	}
	return b.String()
}

// Story tells what was seen after every step, pair by pair.
func Story(outcomes []Outcome) string {
	var b strings.Builder
	for _, o := range outcomes {
		for _, s := range o.Seen {
			fmt.Fprintf(&b, "      %s %s\n", o.Pair, s.Step)
			for _, f := range s.Fields {
				fmt.Fprintf(&b, "           %s: %s\n", f.Name, f.Value)
			}
		}
	}
	return b.String()
}
