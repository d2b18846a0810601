package uuid

import "github.com/urbd/urbd/replication/state"

// Action is what a node does after the handshake of one volume.
type Action uint8

const (
	// Stay means that the volume goes to Connected without a resync. Bits that are set stay set.
	Stay Action = iota
	// BecomeSource means that the volume goes to WFBitMapS.
	BecomeSource
	// BecomeTarget means that the volume goes to WFBitMapT.
	BecomeTarget
	// Disconnect means that the node drops the whole connection, which goes to StandAlone.
	Disconnect
	// Retry means that the node drops the connection and connects again (rr-conflict retry-connect).
	Retry
	// Demote means that the node tries to become Secondary. It then calls Handshake again with the same input,
	// except that Input.Demotion holds the result of the attempt.
	Demote
)

var actionNames = [...]string{"Connected", "WFBitMapS", "WFBitMapT", "Disconnect", "Retry", "Demote"}

func (a Action) String() string { return actionNames[a] }

// Demotion is the result of the attempt to become Secondary that the action Demote asks for.
type Demotion uint8

const (
	DemotionNotTried Demotion = iota
	DemotionDone              // we are Secondary now
	DemotionRefused           // the device is in use
)

// Helpers are the handlers to run before the action is carried out, in this
// order. The outcome does not depend on what they return.
type Helpers uint8

const (
	HelperInitialSplitBrain Helpers = 1 << iota // initial-split-brain
	HelperPriLostAfterSB                        // pri-lost-after-sb
	HelperSplitBrain                            // split-brain
	HelperPriLost                               // pri-lost
)

// Input is what the handshake of one volume looks at.
type Input struct {
	Self, Peer Side
	Link       Link
	Policies   Policies
	DryRun     bool // connect --tentative

	// Attaching is true while our disk is still Negotiating. Such a disk may become a resync target even on a
	// Primary, because applications do not see its data.
	Attaching bool

	// Demotion is set in the second call, after the action Demote. Self.Primary
	// stays what it was in the first.
	Demotion Demotion
}

// Outcome is what the handshake of one volume decided.
type Outcome struct {
	Verdict Verdict // The result of comparing only the generations.
	Result  Result  // The result after the disk states and the policies were applied.
	Action  Action
	Reason  Reason // Why the connection is dropped, in DRBD's words.
	Helpers Helpers

	SetAllBits bool // The resync is a full one, so the caller first sets and writes all bits (drbd_bmio_set_n_write).

	// OverChanges is true if the target's generation is an ancestor of the source's, but the target's bitmap marks
	// changes of its own. See Verdict.OverChanges. The caller decides whether to resync anyway, as DRBD does.
	OverChanges bool
	// Solved says whether a policy or discard-my-data has solved a split brain.
	Solved Solution
}

// Solution says how a split brain was solved.
type Solution uint8

const (
	SolvedNot    Solution = iota
	SolvedAuto            // after-sb-0pri, -1pri, -2pri
	SolvedManual          // discard-my-data on one side
)

// Handshake decides what becomes of a volume after sizes, UUIDs and states were
// exchanged. It changes nothing; the caller applies Outcome.Verdict.Correct
// whatever the action is, then runs the helpers, then acts. Mirrors
// drbd_sync_handshake of DRBD 8.4.
func Handshake(in *Input) Outcome {
	h := handshake{in: in, primary: in.Self.Primary && in.Demotion != DemotionDone}
	v := Compare(&in.Self, &in.Peer, in.Link)
	h.out = Outcome{Verdict: v, Result: v.Result, OverChanges: v.OverChanges(&in.Self, &in.Peer)}
	h.decide()
	return h.out
}

// handshake is the state of one call of Handshake or Decide.
type handshake struct {
	in      *Input
	primary bool // We are Primary, and have not given up that role after the action Demote.
	out     Outcome
}

// decide takes the steps in their order; each may end the evaluation.
func (h *handshake) decide() {
	if h.impossible() {
		return
	}
	h.byDisks()
	if !h.solve() || h.conflict() {
		return
	}
	if h.out.OverChanges && h.out.Solved == SolvedNot && h.targetDiscards() {
		h.out.Solved = SolvedManual
	}
	h.finish()
}

// targetDiscards tells whether the target gives its own changes up.
func (h *handshake) targetDiscards() bool {
	if h.out.Result.IsTarget() {
		return h.in.Self.has(FlagDiscardMyData)
	}
	return h.in.Peer.has(FlagDiscardMyData)
}

// impossible ends the evaluation if the generations cannot be compared.
func (h *handshake) impossible() bool {
	switch h.out.Result {
	case Unrelated:
		return h.stop(Disconnect, ReasonUnrelated)
	case NeedProtocol:
		return h.stop(Disconnect, ReasonNeedProtocol)
	case NeedFeatures:
		return h.stop(Disconnect, ReasonNeedFeatures)
	}
	return false
}

func (h *handshake) stop(a Action, why Reason) bool {
	h.out.Action, h.out.Reason = a, why
	return true
}

// byDisks handles the case that one disk is Inconsistent and the other is better. The better disk becomes the
// source, whatever the generations say.
func (h *handshake) byDisks() {
	mine, theirs := h.in.Self.Disk, h.in.Peer.Disk
	if min(mine, theirs) != state.Inconsistent || mine == theirs {
		return
	}
	full := h.out.Result.IsFull() || h.out.Result == SplitBrainDisconnect
	h.out.Result = TargetBitmap
	if mine > state.Inconsistent {
		h.out.Result = SourceBitmap
	}
	if h.out.Result.IsSource() != h.out.Verdict.Result.IsSource() {
		h.out.OverChanges = false // the node with the changes is the source
	}
	if full {
		h.out.Result = h.out.Result.full()
	}
}

// solve tries to solve a split brain. It returns true if it has succeeded, or if there was no split brain.
func (h *handshake) solve() bool {
	if !h.out.Result.IsSplitBrain() {
		return true
	}
	if h.in.Demotion == DemotionNotTried { // The call after Demote must not announce the same split brain again.
		h.out.Helpers |= HelperInitialSplitBrain
	}
	if h.out.Result == SplitBrainAuto || h.in.Policies.AlwaysASBP {
		h.byPolicy()
	}
	if h.out.Action == Demote {
		return false
	}
	if h.out.Result == SplitBrainDisconnect {
		h.byDiscard()
	}
	if h.out.Result == SplitBrainDisconnect {
		h.out.Helpers |= HelperSplitBrain
		h.stop(Disconnect, ReasonSplitBrain)
		return false
	}
	return true
}

// byPolicy applies the after-sb policy that matches the number of Primaries. A split brain without a common ancestor
// needs a full resync.
func (h *handshake) byPolicy() {
	forced := h.out.Result == SplitBrainDisconnect
	h.out.Result = h.recover()
	if h.out.Action == Demote || h.out.Result.IsSplitBrain() {
		return
	}
	h.out.Solved = SolvedAuto
	if forced {
		h.out.Result = h.out.Result.full()
	}
}

// byDiscard lets discard-my-data decide, if exactly one side has it.
func (h *handshake) byDiscard() {
	mine, theirs := h.in.Self.has(FlagDiscardMyData), h.in.Peer.has(FlagDiscardMyData)
	if mine == theirs {
		return
	}
	h.out.Result, h.out.Solved = SourceBitmap, SolvedManual
	if mine {
		h.out.Result = TargetBitmap
	}
}

// conflict ends the evaluation and returns true if our disk state or role forbids a resync in the chosen direction.
func (h *handshake) conflict() bool {
	switch {
	case h.out.Result.IsSource() && h.in.Self.Disk <= state.Inconsistent:
		return h.stop(Disconnect, ReasonInconsistentSource)
	case h.out.Result.IsTarget() && h.primary && !h.in.Attaching && h.in.Self.Disk >= state.Consistent:
		return h.primaryAsTarget()
	}
	return false
}

// primaryAsTarget applies rr-conflict.
func (h *handshake) primaryAsTarget() bool {
	switch h.in.Policies.RRConflict {
	case ASBViolently:
		return false
	case ASBCallHelper:
		h.out.Helpers |= HelperPriLost
	case ASBRetryConnect:
		return h.stop(Retry, ReasonPrimaryTarget)
	}
	return h.stop(Disconnect, ReasonPrimaryTarget)
}

func (h *handshake) finish() {
	r := h.out.Result
	switch {
	case h.in.DryRun:
		h.stop(Disconnect, ReasonDryRun)
		return
	case r.IsSource():
		h.out.Action = BecomeSource
	case r.IsTarget():
		h.out.Action = BecomeTarget
	}
	h.out.SetAllBits = r.IsFull()
}
