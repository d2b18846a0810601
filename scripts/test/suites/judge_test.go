package main

import (
	"os"
	"path/filepath"
	"testing"
)

func TestOutcomes(t *testing.T) {
	const test = "generic/013"
	for name, c := range map[string]struct{ got, want outcome }{
		"xfstests passes":                     {outcomeOfXfstests(test, "generic/013        7s\ngeneric/014  "), passed},
		"xfstests finds other output":         {outcomeOfXfstests(test, "generic/013       - output mismatch\ngeneric/014   7s\n"), failed},
		"xfstests finds a broken file system": {outcomeOfXfstests(test, "generic/013       _check_xfs_filesystem: inconsistent\n 7s\n"), failed},
		"xfstests has ended in the test":      {outcomeOfXfstests(test, "generic/013       "), failed},
		"xfstests declines":                   {outcomeOfXfstests(test, "generic/013       [not run] no discards\n"), notRun},
		"xfstests does not know it":           {outcomeOfXfstests(test, "generic/013 - unknown test, ignored\n"), failed},
		"blktests passes":                     {outcomeOfBlktests("date\ttoday\nstatus\tpass\n", 0), passed},
		"blktests fails":                      {outcomeOfBlktests("status\tfail\n", 1), failed},
		"blktests declines":                   {outcomeOfBlktests("status\tnot run\n", 0), notRun},
		"blktests has left no result":         {outcomeOfBlktests("", 0), failed},
	} {
		if c.got != c.want {
			t.Errorf("%s: %s, want %s", name, c.got, c.want)
		}
	}
}

func TestCompareDisks(t *testing.T) {
	a, b := filepath.Join(t.TempDir(), "a"), filepath.Join(t.TempDir(), "b")
	for file, text := range map[string]string{a: "data, meta data of a", b: "data, meta data of b"} {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for size, areEqual := range map[int64]bool{0: false, 19: true, 20: false, 21: false} {
		if err := compareDisks(a, b, size); (err == nil) != areEqual {
			t.Errorf("the first %d bytes: %v", size, err)
		}
	}
}
