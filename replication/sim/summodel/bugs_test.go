package summodel

import "testing"

// bug is a planted deviation from the design.
type bug uint8

const (
	noBug bug = iota

	flushSkipsChecksums
	answersBeforeChecksum
	attachSkipsChecksums
	skipsMetaDisk
	ignoresFailedWrite
	failedFlushKeepsTrust

	notesDieWithDaemon
	notesAfterWrite
	trustsNotes
	flushDropsLaterNotes
	lostMemoryIsPowerCut
	hashDiesWithDaemon

	adoptsInMemory
	replacesInCache
	writeKeepsFetch
	adoptsWithoutFetch
	adoptsWithoutPowerCut
	replacementRaisesAlarm
	closeForgetsPowerCut
	badSectorTakesAnyCopy
	badSectorUsesUntrusted

	partSkipsCheck
	partSkipsFetch
	fixedTaintFailsReads
	fixedTaintIsAdopted
	keepsOldChecksum

	indexMissesUniform
	indexStaysUniform
	indexBesidePage
	skipsPageHash
	tornIndexCounts

	pageCountsBesideRecords
	voidsBeforePageIsStable
	replayStopsAtGap
	replaySkipsDamage

	untrustedFailsReads
	untrustedIsFetched
	distrustsInMemory
	servesBeforeDistrustIsStable
	trustsBeforePageIsStable

	ignoresMark
	markInLabel
	replaysAfter06
	closeLeavesRecords
	unconfirmedIsNoHint
	unconfirmedOutlasts06

	bugCount
)

var (
	withParts  = []writeKind{wholeWrite, partialWrite}
	withZeroes = []writeKind{wholeWrite, writeZeroes}
)

// plantedBugs has, for each bug, a small configuration in which it shows, and the property that it breaks first.
var plantedBugs = [bugCount]struct {
	name string
	want violation
	config
}{
	flushSkipsChecksums:   {"a flush skips the checksums", lostWrite, config{writes: 1, powerCuts: 1}},
	answersBeforeChecksum: {"a disk without a cache answers before the checksum is stored", lostWrite, config{writes: 1, powerCuts: 1, hasNoCache: true}},
	attachSkipsChecksums:  {"an attach flushes without the checksums that it has inherited", lostWrite, config{writes: 1, powerCuts: 1, daemonCrashes: 1}},
	skipsMetaDisk:         {"a flush skips the meta disk", lostWrite, config{writes: 1, powerCuts: 1, isExternal: true}},
	ignoresFailedWrite:    {"a failed write of checksums does not fail its flush", lostWrite, config{records: 1, writes: 1, powerCuts: 1, failures: 1}},
	failedFlushKeepsTrust: {"a page stays trusted after a failed flush", failedRead, config{writes: 1, failures: 1}},

	notesDieWithDaemon:   {"the checksums that are not stored die with the daemon", failedRead, config{writes: 1, daemonCrashes: 1}},
	notesAfterWrite:      {"a checksum is noted only when its write ends", failedRead, config{writes: 1, daemonCrashes: 1}},
	trustsNotes:          {"an attach trusts a note without reading its block", failedRead, config{writes: 1, daemonCrashes: 1}},
	flushDropsLaterNotes: {"a flush drops the note of a write that it does not cover", failedRead, config{writes: 2, daemonCrashes: 1}},
	lostMemoryIsPowerCut: {"lost shared memory is taken for a power cut", lostWrite, config{writes: 1, daemonCrashes: 1, losesMemory: true}},
	hashDiesWithDaemon:   {"the hash of a page in an open region dies with the daemon", failedRead, config{daemonCrashes: 1, damages: 1}},

	adoptsInMemory:         {"a block is served before its adoption is stable", lostWrite, config{writes: 1, powerCuts: 2}},
	replacesInCache:        {"a block is served before its replacement is stable", lostWrite, config{writes: 1, powerCuts: 2}},
	writeKeepsFetch:        {"a write does not cancel a fetch", lostWrite, config{writes: 2, powerCuts: 1}},
	adoptsWithoutFetch:     {"a block is adopted although a peer has the copy that matches", leak, config{powerCuts: 1, corruptions: 1}},
	adoptsWithoutPowerCut:  {"a block is adopted that no write can explain", leak, config{corruptions: 1}},
	replacementRaisesAlarm: {"an undone unflushed write raises an alarm", falseAlarm, config{writes: 1, powerCuts: 1}},
	closeForgetsPowerCut:   {"a region that closes forgets that its pages are unconfirmed", failedRead, config{writes: 1, powerCuts: 2}},
	badSectorTakesAnyCopy:  {"a bad sector takes a copy that does not match", lostWrite, config{writes: 1, corruptions: 1, hasBadSectors: true}},
	badSectorUsesUntrusted: {"a bad sector takes a copy that matches an untrusted checksum", lostWrite,
		config{writes: 1, daemonCrashes: 1, losesMemory: true, corruptions: 1, hasBadSectors: true}},

	partSkipsCheck:       {"a partial write does not check the old block", leak, config{writes: 1, kinds: withParts, corruptions: 1}},
	partSkipsFetch:       {"a partial write does not fetch a suspect block", leak, config{writes: 1, kinds: withParts, powerCuts: 1, corruptions: 1}},
	fixedTaintFailsReads: {"one taint for all contents fails reads after a power cut", failedRead, config{writes: 2, kinds: withParts, powerCuts: 1, corruptions: 1}},
	fixedTaintIsAdopted:  {"one taint for all contents gives way after a power cut", leak, config{writes: 1, kinds: withParts, powerCuts: 1, corruptions: 1}},
	keepsOldChecksum:     {"a discard leaves the old checksum", failedRead, config{writes: 1, kinds: []writeKind{discard}}},

	indexMissesUniform: {"a flush skips the index when a page becomes uniform", lostWrite, config{writes: 1, kinds: []writeKind{discard}, powerCuts: 1}},
	indexStaysUniform:  {"a flush skips the index when a page stops being uniform", lostWrite, config{writes: 2, kinds: withZeroes, powerCuts: 1}},
	indexBesidePage:    {"the index names a stored page before that page is stable", lostWrite, config{writes: 2, kinds: withZeroes, powerCuts: 1}},
	skipsPageHash:      {"a damaged page is trusted", failedRead, config{damages: 1}},
	tornIndexCounts:    {"the page of a torn index counts", lostWrite, config{writes: 1, kinds: withZeroes, powerCuts: 2, tearsIndex: true}},

	pageCountsBesideRecords: {"a page counts while the log has older records", lostWrite, config{records: 1, writes: 2, powerCuts: 1}},
	voidsBeforePageIsStable: {"records are voided before their page is stable", lostWrite, config{records: 1, writes: 1, powerCuts: 1}},
	replayStopsAtGap:        {"the replay stops at a missing record", lostWrite, config{records: 2, writes: 1, powerCuts: 1, failures: 1}},
	replaySkipsDamage:       {"the replay goes on past a damaged record", lostWrite, config{records: 1, writes: 1, powerCuts: 1, damages: 1}},

	untrustedFailsReads: {"an untrusted checksum fails a read", failedRead, config{writes: 1, powerCuts: 1, switches: 1, startsWith06: true}},
	untrustedIsFetched:  {"an untrusted checksum chooses a peer's copy", lostWrite, config{writes: 1, powerCuts: 1, switches: 1, startsWith06: true}},
	distrustsInMemory:   {"an attach does not store that a page is untrusted", lostWrite, config{writes: 1, powerCuts: 1, daemonCrashes: 1, losesMemory: true}},
	servesBeforeDistrustIsStable: {"a mismatch is served before its page is durably untrusted", lostWrite,
		config{writes: 1, powerCuts: 2, failures: 1}},
	trustsBeforePageIsStable: {"the index trusts a page again before that page is stable", lostWrite,
		config{writes: 1, powerCuts: 1, daemonCrashes: 1, losesMemory: true}},

	ignoresMark:           {"a region that 0.6 has left open counts as unconfirmed", lostWrite, config{writes: 1, powerCuts: 1, switches: 1, startsWith06: true}},
	markInLabel:           {"the mark that 0.6 drops is in the label", lostWrite, config{writes: 1, powerCuts: 2, switches: 2}},
	replaysAfter06:        {"the log is replayed after 0.6 has had the disk", failedRead, config{records: 1, writes: 2, daemonCrashes: 1, switches: 2}},
	closeLeavesRecords:    {"a clean detach leaves checksums only in the log", failedRead, config{records: 1, writes: 1, switches: 1}},
	unconfirmedIsNoHint:   {"0.6 does not see an unconfirmed page as a hint", failedRead, config{writes: 1, powerCuts: 1, switches: 1}},
	unconfirmedOutlasts06: {"a page stays unconfirmed after 0.6 has had the disk", lostWrite, config{writes: 1, powerCuts: 1, switches: 2}},
}

// TestPlantedBugsAreFound prints the shortest history of each bug with -v. The same configuration has to hold without the bug.
func TestPlantedBugsAreFound(t *testing.T) {
	for b := noBug + 1; b < bugCount; b++ {
		planted := plantedBugs[b]
		t.Run(planted.name, func(t *testing.T) {
			c := planted.config
			mustHold(t, c)
			c.bug = b
			mustBreak(t, c, planted.want)
		})
	}
}
