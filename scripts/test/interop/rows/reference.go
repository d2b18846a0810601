package rows

import (
	"errors"
	"fmt"

	"github.com/urbd/urbd/scripts/test/interop/pair"
)

// referenceTries is how often two kernel nodes may go through a row until they come to
// rest. On a busy host they have lost the end of the same resync three times in a row.
const referenceTries = 6

// Reference takes two kernel nodes through a row by run, which is Run, until they come
// to rest after every step; tell hears why they have to do it again. Kernel DRBD can
// lose the end of a resync: a target takes any answer to a ping for the answer to its
// last one (GOT_PING_ACK is one bit), so its word that the resync is finished can
// overtake its last P_RS_WRITE_ACK, and a source that still has bits set drops that word
// (receive_state) and stays SyncSource for ever. What such a pair shows says nothing of
// what is right. It is an error if it never comes to rest; a row tagged "restless" is
// not meant to.
func Reference(row *Row, run func() Outcome, tell func(text string)) (out Outcome) {
	for try := 1; ; try++ {
		out = run()
		why := out.restless()
		if why == "" || row.Has("restless") || out.Fatal {
			return out
		}
		if try == referenceTries {
			out.Err = errors.Join(fmt.Errorf("no reference, not even at try %d: %s", try, why), out.Err)
			return out
		}
		tell(fmt.Sprintf("%s: %s: no reference, it runs again: %s", row.Name, out.Pair, why))
	}
}

// restless says at which step the pair did not come to rest; "" if it always did.
func (o *Outcome) restless() string {
	for i := range o.Seen {
		if s := &o.Seen[i]; s.value(settledField) != "" {
			return fmt.Sprintf("after %d, %q, A was %s, B %s", i+1, s.Step, s.value("A state"), s.value("B state"))
		}
	}
	if late := (*pair.LateError)(nil); errors.As(o.Err, &late) {
		return o.Err.Error()
	}
	return ""
}
