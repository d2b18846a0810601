package uuid

import "fmt"

// Policy is an after-split-brain or rr-conflict policy, enum
// drbd_after_sb_p, with the numbers of the wire and of netlink.
type Policy uint8

const (
	ASBDisconnect     Policy = 0  // disconnect
	ASBDiscardYounger Policy = 1  // discard-younger-primary
	ASBDiscardOlder   Policy = 2  // discard-older-primary
	ASBDiscardZero    Policy = 3  // discard-zero-changes
	ASBDiscardLeast   Policy = 4  // discard-least-changes
	ASBDiscardLocal   Policy = 5  // discard-local
	ASBDiscardRemote  Policy = 6  // discard-remote
	ASBConsensus      Policy = 7  // consensus
	ASBDiscardSecond  Policy = 8  // discard-secondary
	ASBCallHelper     Policy = 9  // call-pri-lost-after-sb; rr-conflict: call-pri-lost
	ASBViolently      Policy = 10 // violently-as0p; rr-conflict: violently
	ASBRetryConnect   Policy = 11 // rr-conflict only
	ASBAutoDiscard    Policy = 12 // rr-conflict only
)

var policyNames = [...]string{
	ASBDisconnect:     "disconnect",
	ASBDiscardYounger: "discard-younger-primary",
	ASBDiscardOlder:   "discard-older-primary",
	ASBDiscardZero:    "discard-zero-changes",
	ASBDiscardLeast:   "discard-least-changes",
	ASBDiscardLocal:   "discard-local",
	ASBDiscardRemote:  "discard-remote",
	ASBConsensus:      "consensus",
	ASBDiscardSecond:  "discard-secondary",
	ASBCallHelper:     "call-pri-lost-after-sb",
	ASBViolently:      "violently-as0p",
	ASBRetryConnect:   "retry-connect",
	ASBAutoDiscard:    "auto-discard",
}

func (p Policy) String() string {
	if int(p) < len(policyNames) {
		return policyNames[p]
	}
	return fmt.Sprintf("Policy(%d)", uint8(p))
}

// Mirror returns the value that a peer with the same configuration sends in
// P_PROTOCOL: discard-local here is discard-remote there (convert_after_sb).
func (p Policy) Mirror() Policy {
	switch p {
	case ASBDiscardLocal:
		return ASBDiscardRemote
	case ASBDiscardRemote:
		return ASBDiscardLocal
	}
	return p
}

// Policies are the net options that decide conflicts.
type Policies struct {
	AfterSB0Pri Policy // The policy for a split brain without a Primary.
	AfterSB1Pri Policy // The policy for a split brain with one Primary.
	AfterSB2Pri Policy // The policy for a split brain with two Primaries.
	AlwaysASBP  bool   // These policies also apply without a common ancestor, and then cause a full resync.
	RRConflict  Policy // The policy for a Primary that would become a resync target.
}
