package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/urbd/urbd/scripts/test/interop/rows"
)

// A rule that a row is called by and no kernel reported fails the run, if a kernel was
// there.
func TestRulesOfARun(t *testing.T) {
	log := filepath.Join(t.TempDir(), kernelLog)
	const text = `[   89.2] drbd kk-b/0 drbd11: uuid_compare()=-1 by rule 50
[   89.2] drbd kk-b/0 drbd11: uuid_compare()=0 by rule 4
[   89.3] something else by rule 70
`
	if err := os.WriteFile(log, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		pairs, row string
		failed     int
	}{
		{"kk,uu", "rule-50-50-again", 0},
		{"kk,uu", "rule-50-70", 1},
		{"uu", "rule-50-70", 0},
		{"kk,uu", "no-rule", 0},
	} {
		o := &results{rules: map[int]bool{}}
		o.readRules(log)
		o.readRules(log + "-missing")
		o.reportRules(options{pairs: c.pairs}, []*rows.Row{{Name: c.row}})
		if o.failed != c.failed {
			t.Errorf("%s on %s: %d failures, want %d", c.row, c.pairs, o.failed, c.failed)
		}
	}
}
