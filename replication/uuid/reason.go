package uuid

// Reason says why a handshake ended in a disconnect.
type Reason uint8

const (
	ReasonNone Reason = iota
	ReasonUnrelated
	ReasonNeedProtocol
	ReasonNeedFeatures
	ReasonSplitBrain
	ReasonInconsistentSource
	ReasonPrimaryTarget
	ReasonDryRun
)

// String returns DRBD's message.
func (r Reason) String() string { return reasonTexts[r] }

var reasonTexts = [...]string{
	ReasonNone:               "",
	ReasonUnrelated:          "Unrelated data, aborting!",
	ReasonNeedProtocol:       "To resolve this both sides have to support at least protocol",
	ReasonNeedFeatures:       "To resolve this both sides have to support at least protocol and feature flags",
	ReasonSplitBrain:         "Split-Brain detected but unresolved, dropping connection!",
	ReasonInconsistentSource: "I shall become SyncSource, but I am inconsistent!",
	ReasonPrimaryTarget:      "I shall become SyncTarget, but I am primary!",
	ReasonDryRun:             "dry-run connect",
}
