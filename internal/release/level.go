// Package release has the one number that says what another program of urbd can do: its level.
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

// Level counts urbd's releases. It is not DRBD's protocol level, which two nodes agree on as well.
type Level uint32

const (
	// TooOld stands for release 0.4 and all before it. They tell no level.
	TooOld Level = 0

	// Level05 is release 0.5. It tells no level either, and is known by what it says that 0.4 does not.
	Level05 Level = 5

	// Level06 is release 0.6, the first that tells its level.
	Level06 Level = 6

	// Level07 came with release 0.7.
	Level07 Level = 7

	// Current is the level of this program.
	Current = Level07

	// Oldest is the level of the oldest partner that this program works with.
	Oldest = Level05

	// Newest is the level of the newest partner. The newer of two partners adapts to the older one.
	Newest = Current + 1
)

// Of returns the level of a partner. told is the level in its first message, or 0 if that has none. hasMarksOf05 is true
// if the message has something that every program of 0.5 says, and no earlier one.
func Of(told Level, hasMarksOf05 bool) Level {
	if told == 0 && hasMarksOf05 {
		return Level05
	}
	return told
}

// String returns the name of the release that has this level.
func (l Level) String() string {
	if l < Level05 {
		return "0.4 or older"
	}
	return fmt.Sprintf("0.%d", uint32(l))
}

// Accept returns a *Refusal unless this program works beside a partner of the given level. partner names it for people,
// as in "the daemon on beta".
func Accept(partner string, level Level) error {
	if level < Oldest || level > Newest {
		return &Refusal{Partner: partner, Level: level}
	}
	return nil
}

// Refusal says that a partner is more than one release away from this program.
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
		return fmt.Sprintf("%s runs urbd %v, which does not work beside %v: upgrade this machine to %v first", r.Partner, r.Level, Current, Newest)
	}
	return fmt.Sprintf("%s runs urbd %v, which does not work beside %v: upgrade it to %v first", r.Partner, r.Level, Current, Oldest)
}
