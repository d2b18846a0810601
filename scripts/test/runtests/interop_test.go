package main

import (
	"slices"
	"strings"
	"testing"
)

// A row that passed at its second try counts as passed, and is named.
func TestReadRows(t *testing.T) {
	var got outcome
	got.readRows("interop", strings.NewReader(`pass one uu:1s
FAIL two uu:2s
    uu: settled is "no"
FAIL three uu:2s
    uu: B data is "x"
FLAKY two failed, and passed when it ran again, alone. It said:
    uu: settled is "no"
3 rows, 2 passed, 1 failed
`))
	if got.passed != 2 || got.failed != 1 || !slices.Equal(got.failures, []string{"interop three"}) {
		t.Errorf("%d passed, %d failed, %q", got.passed, got.failed, got.failures)
	}
	if len(got.flaky) != 1 || !strings.HasPrefix(got.flaky[0], "interop two failed") || !strings.Contains(got.flaky[0], "settled") {
		t.Errorf("flaky: %q", got.flaky)
	}
}
