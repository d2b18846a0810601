package summodel

import (
	"maps"
	"slices"
	"testing"
)

func mustHold(t *testing.T, c config) {
	t.Helper()
	got := explore(c)
	if got.violation != "" {
		t.Fatalf("%s:\n%s", got.violation, got.history)
	}
	t.Logf("The design holds in %d states.", got.states)
}

func mustBreak(t *testing.T, c config, want violation) {
	t.Helper()
	got := explore(c)
	if got.violation != want {
		t.Fatalf("The search of %d states found %q, want %q:\n%s", got.states, got.violation, want, got.history)
	}
	t.Logf("%s:\n%s", got.violation, got.history)
}

var allKinds = []writeKind{wholeWrite, partialWrite, uncheckedWrite, writeZeroes, discard}

func mustAllHold(t *testing.T, configs map[string]config) {
	for _, name := range slices.Sorted(maps.Keys(configs)) {
		t.Run(name, func(t *testing.T) { mustHold(t, configs[name]) })
	}
}

func TestDesignHolds(t *testing.T) {
	mustAllHold(t, map[string]config{
		"crashes and corruption": {writes: 2, kinds: withParts, powerCuts: 1, daemonCrashes: 1, corruptions: 1},
		"repeated crashes":       {records: 1, writes: 1, powerCuts: 2, daemonCrashes: 2, losesMemory: true, corruptions: 1},
		"a log that fills":       {records: 2, writes: 3, powerCuts: 1},
		"uniform pages":          {records: 1, writes: 2, kinds: []writeKind{wholeWrite, writeZeroes, discard}, powerCuts: 1, daemonCrashes: 1, tearsIndex: true},
		"two blocks":             {blocks: 2, records: 1, writes: 2, powerCuts: 1},
		"failed flushes":         {records: 1, writes: 1, kinds: withZeroes, powerCuts: 1, daemonCrashes: 1, failures: 1},
		"damaged checksums":      {records: 1, writes: 1, kinds: withZeroes, powerCuts: 1, daemonCrashes: 1, damages: 1},
		"a meta disk":            {records: 1, writes: 2, kinds: withZeroes, powerCuts: 1, isExternal: true},
		"no cache":               {records: 1, writes: 2, powerCuts: 1, daemonCrashes: 1, corruptions: 1, hasNoCache: true},
		"a resync's target":      {writes: 2, kinds: []writeKind{wholeWrite, uncheckedWrite}, powerCuts: 1, corruptions: 1},
		"bad sectors":            {writes: 1, powerCuts: 2, daemonCrashes: 1, losesMemory: true, corruptions: 1, hasBadSectors: true},
		"an upgrade":             {writes: 1, powerCuts: 1, daemonCrashes: 1, corruptions: 1, switches: 1, startsWith06: true},
		"back to 0.6":            {records: 1, writes: 1, powerCuts: 2, daemonCrashes: 1, switches: 2},
	})
}

// TestDesignHoldsInDepth combines more faults in each history.
//
//urbd:long
func TestDesignHoldsInDepth(t *testing.T) {
	mustAllHold(t, map[string]config{
		"all kinds of writes":      {records: 1, writes: 2, kinds: allKinds, powerCuts: 1, daemonCrashes: 1, corruptions: 1},
		"three writes":             {records: 2, writes: 3, kinds: withZeroes, powerCuts: 2},
		"two blocks":               {blocks: 2, records: 2, writes: 2, kinds: withZeroes, powerCuts: 1, daemonCrashes: 1},
		"a corrupt neighbor":       {blocks: 2, writes: 1, kinds: withParts, powerCuts: 2, daemonCrashes: 1, corruptions: 1},
		"a meta disk that fails":   {records: 2, writes: 2, kinds: withZeroes, powerCuts: 1, daemonCrashes: 1, failures: 1, isExternal: true},
		"damage between crashes":   {records: 2, writes: 2, kinds: withZeroes, powerCuts: 2, damages: 1, tearsIndex: true},
		"each fault once":          {records: 1, writes: 1, powerCuts: 1, daemonCrashes: 1, losesMemory: true, corruptions: 1, damages: 1, failures: 1},
		"corruption under 0.6":     {records: 1, writes: 1, kinds: withZeroes, powerCuts: 2, daemonCrashes: 1, corruptions: 1, switches: 2},
		"failures in a row":        {records: 1, writes: 2, kinds: withZeroes, powerCuts: 2, failures: 2, isExternal: true},
		"crashes in a row":         {records: 1, writes: 2, kinds: withZeroes, powerCuts: 1, daemonCrashes: 3, losesMemory: true},
		"back to 0.6, and forward": {records: 1, writes: 2, kinds: withZeroes, powerCuts: 2, daemonCrashes: 1, switches: 2},
	})
}

// TestEachExceptionIsNeeded shows that corruption does get out in each of the three cases, and prints the shortest history.
func TestEachExceptionIsNeeded(t *testing.T) {
	for name, c := range map[string]config{
		"an unflushed write at the crash": {forbidden: unflushedAtCrash, writes: 1, daemonCrashes: 1, corruptions: 1},
		"no copy in reach":                {forbidden: noCopyInReach, powerCuts: 1, corruptions: 1},
		"no trusted checksum":             {forbidden: noTrustedChecksum, daemonCrashes: 1, losesMemory: true, corruptions: 1},
	} {
		t.Run(name, func(t *testing.T) { mustBreak(t, c, leak) })
	}
}
