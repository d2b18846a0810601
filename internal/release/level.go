// Package release has the one number that says what another program of urbd can do: its protocol level.
//
// A partner is a running program that this one works with: a peer, the daemon before or after this one, an agent behind
// ssh, the receiver of a backup, the owner of a view, a witness, or an agent of the CSI driver. Each tells its level
// once, in its first message. Whoever receives that message calls Accept, and keeps the level for the conversation.
//
// To use a new ability, compare the partner's level with the first level that has the ability:
//
//	if partner >= release.Level07 { ... }
//
// An ability needs no feature bit and no field of its own. Stored files have nothing to do with levels: what any
// release has stored still opens.
package release

import (
	"errors"
	"fmt"
)

// Level numbers the versions of urbd's own protocols. It rises by one with a release that changes any of them, so several
// releases may share a level. It is not DRBD's protocol level, which two nodes agree on as well.
type Level uint32

// Each level is named after the first release that has it.
const (
	// TooOld stands for release 0.5 and all before it. They tell no level.
	TooOld  Level = 0
	Level06 Level = 6
	Level07 Level = 7

	// Current is the level of this program.
	Current = Level07

	// Oldest is the level of the oldest partner that this program works with.
	Oldest = Current - 1

	// Newest is the level of the newest partner. The newer of two partners adapts to the older one.
	Newest = Current + 1
)

var firstRelease = [Current + 1]string{Level06: "0.6", Level07: "0.7"}

// String returns the name of the first release that has this level, as it stands behind "urbd" in a message.
func (l Level) String() string {
	switch {
	case l < Level06:
		return "0.5 or older"
	case l > Current:
		return fmt.Sprintf("with protocol level %d", uint32(l))
	}
	return firstRelease[l]
}

// Accept returns a *Refusal unless this program works beside a partner of the given level. partner names it for people,
// as in "the daemon on beta".
func Accept(partner string, level Level) error {
	if level < Oldest || level > Newest {
		return &Refusal{Partner: partner, Level: level}
	}
	return nil
}

// Refusal says that a partner is more than one level away from this program.
type Refusal struct {
	Partner string
	Level   Level
}

// IsRefusal reports whether err has a *Refusal.
func IsRefusal(err error) bool {
	_, isRefusal := errors.AsType[*Refusal](err)
	return isRefusal
}

func (r *Refusal) Error() string {
	if r.Level > Current {
		return fmt.Sprintf("%s runs urbd %v, which does not work beside level %d: upgrade this machine to a release with level %d first",
			r.Partner, r.Level, Current, r.Level-1)
	}
	return fmt.Sprintf("%s runs urbd %v, which does not work beside %v: upgrade it to %v first", r.Partner, r.Level, Current, Oldest)
}
