package health

import "slices"

// This file lists the named checks that a health report shows as passed, failed or unknown. The other files of the
// package add findings, each of which is one problem. A check fails if there is a finding of one of its kinds.

// Result says how a check has ended.
type Result string

// The results of a check.
const (
	Passed  Result = "ok"
	Failed  Result = "failed"
	Unknown Result = "unknown" // The check could not be made.
)

// A Check is one of the conditions that must hold for a resource to be OK.
type Check struct {
	Name   string `json:"name"`
	Result Result `json:"result"`
	Text   string `json:"text"` // What holds if the check has passed.
}

// A checkRule defines a Check. The check fails if there is a finding of one of the kinds.
type checkRule struct {
	name, text      string
	kinds           []Kind
	isUnknown       func(*checker) bool // Reports that the check cannot be made. It may be nil.
	isNotApplicable func(*checker) bool // Reports that the check does not apply to the resource. It may be nil.
}

func lacksFacts(j *checker) bool { return j.r.Facts.Unresponsive }

var checkRules = []checkRule{
	{name: "service", text: "The daemon answers, and no I/O waits or fails.", isUnknown: lacksFacts,
		kinds: []Kind{NotUp, Unresponsive, Suspended, IOFails, WritesLost, IOWaits, ReplacedPrimary, NoPrimary, RestoreUnfinished}},
	{name: "nodes", text: "Every peer is connected, over all paths that are meant to be in use.",
		kinds: []Kind{NotConnected, NoBitmapSlot, SplitBrain, PathDown, RemovedNode}},
	{name: "disks", text: "Every disk is attached and UpToDate.",
		kinds: []Kind{NoGoodData, NoDisk, OldData, PeerNoDisk, PeerOldData, Resync, ResyncPaused, ResyncStalled}},
	{name: "verify", text: "No verify or scrub has found a difference, and no verify was cut short.", isUnknown: lacksFacts,
		kinds: []Kind{BlocksDiffer, VerifyCutShort}},
	{name: "scrub", text: "No scrub is overdue, and no block is known to be unreadable.", isUnknown: lacksFacts,
		kinds: []Kind{ScrubOverdue, BadSector}},
	{name: "configuration", text: "What runs is what the configuration says, so a reboot brings the same back.",
		isUnknown: func(j *checker) bool { return j.File == nil || j.File.WhyUnknown != "" },
		kinds:     []Kind{ConfigDiffers}},
	{name: "reconnect", text: "The secret and the certificates would do for the next connection.", isUnknown: lacksFacts,
		kinds: []Kind{SecretUntried, WeakSecret, Certificate, SettingsDiffer}},
	{name: "promise", text: "The promise holds, and this node's votes can be stored and outlast a reboot.", isUnknown: lacksFacts,
		isNotApplicable: func(j *checker) bool { return !j.hasOrAsksForPromise() },
		kinds:           []Kind{NoPromise, VotesUnwritable, VotesVolatile}},
	{name: "fail-over", text: "Quorum outlasts each loss of one node that the options allow for, and the handlers can be run.", isUnknown: lacksFacts,
		kinds: []Kind{NoQuorum, NoFailOver, BadHandler}},
	{name: "promoter", text: "The service runs on one node, and this node is ready for its part in a failover.",
		isNotApplicable: func(j *checker) bool { return j.Service == nil },
		kinds:           []Kind{ServiceDown, ServiceFailed, ServiceStuck, ServiceUnfenced, ServiceHeld, NoPromoter, NoStandby}},
	{name: "backup", text: "The repeated backup has run recently, and this node's part in it has no error.",
		isNotApplicable: func(j *checker) bool { return j.Backup == nil },
		kinds:           []Kind{BackupFails, BackupOld}},
	{name: "speed", text: "No disk and no link has been slow in the last minute.", isUnknown: lacksFacts,
		kinds: []Kind{SlowDisk, SlowPeer, BadNetwork}},
	{name: "errors", text: "No disk, no link and no part of the daemon has had errors in the last 15 minutes.", isUnknown: lacksFacts,
		kinds: []Kind{DiskErrors, UnstableLink, LoggedError, DamagedFile}},
}

func (j *checker) checks() (all []Check) {
	for _, rule := range checkRules {
		check := Check{Name: rule.name, Result: Passed, Text: rule.text}
		switch {
		case slices.ContainsFunc(rule.kinds, func(k Kind) bool { return j.report.Symptoms[k] != OK }):
			check.Result = Failed
		case rule.isNotApplicable != nil && rule.isNotApplicable(j):
			continue
		case rule.isUnknown != nil && rule.isUnknown(j):
			check.Result = Unknown
		}
		all = append(all, check)
	}
	return all
}
