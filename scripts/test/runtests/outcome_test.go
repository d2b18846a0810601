package main

import (
	"strings"
	"testing"
)

func TestRead(t *testing.T) {
	for name, c := range map[string]struct {
		events                  string
		passed, failed, skipped int
	}{
		"leaves count, parents do not": {`
{"Action":"run","Package":"p","Test":"A"}
{"Action":"run","Package":"p","Test":"A/x"}
{"Action":"pass","Package":"p","Test":"A/x"}
{"Action":"pass","Package":"p","Test":"A"}
{"Action":"run","Package":"p","Test":"AB"}
{"Action":"pass","Package":"p","Test":"AB"}
{"Action":"pass","Package":"p"}`, 2, 0, 0},
		"a failed subtest counts once": {`
{"Action":"run","Package":"p","Test":"A"}
{"Action":"run","Package":"p","Test":"A/x"}
{"Action":"fail","Package":"p","Test":"A/x"}
{"Action":"fail","Package":"p","Test":"A"}
{"Action":"fail","Package":"p"}`, 0, 1, 0},
		"a parent that fails by itself": {`
{"Action":"run","Package":"p","Test":"A"}
{"Action":"run","Package":"p","Test":"A/x"}
{"Action":"pass","Package":"p","Test":"A/x"}
{"Action":"fail","Package":"p","Test":"A"}
{"Action":"fail","Package":"p"}`, 1, 1, 0},
		"no build": {`
{"ImportPath":"p [p.test]","Action":"build-output","Output":"x.go:1: no\n"}
{"ImportPath":"p [p.test]","Action":"build-fail"}
{"Action":"start","Package":"p"}
{"Action":"fail","Package":"p","Elapsed":0,"FailedBuild":"p [p.test]"}`, 0, 1, 0},
		"a crash fails the running test": {`
{"Action":"run","Package":"p","Test":"A"}
{"Action":"output","Package":"p","Output":"panic: no\n"}
{"Action":"fail","Package":"p"}`, 0, 1, 0},
		"no end": {`
{"Action":"run","Package":"p","Test":"A"}
{"Action":"pass","Package":"p","Test":"A"}`, 0, 1, 0},
		"skip": {`
{"Action":"run","Package":"p","Test":"A"}
{"Action":"output","Package":"p","Test":"A","Output":"    a_test.go:1: why\n"}
{"Action":"skip","Package":"p","Test":"A"}
{"Action":"pass","Package":"p"}`, 0, 0, 1},
	} {
		var got outcome
		got.read("test", strings.NewReader(c.events))
		if got.passed != c.passed || got.failed != c.failed || got.skipped != c.skipped {
			t.Errorf("%s: %d passed, %d failed, %d skipped; want %d, %d, %d", name,
				got.passed, got.failed, got.skipped, c.passed, c.failed, c.skipped)
		}
	}
}

// A test with subtests is not counted itself, but it is the one that runs again.
func TestFlakyTestWithSubtests(t *testing.T) {
	var got outcome
	got.read("guest", strings.NewReader(`{"Action":"flaky","Package":"p","Test":"TestA","Output":"too late"}
{"Action":"pass","Package":"p","Test":"TestA/one"}
{"Action":"pass","Package":"p","Test":"TestA"}
{"Action":"pass","Package":"p"}
`))
	if got.passed != 1 || len(got.flaky) != 1 || !strings.Contains(got.flaky[0], "too late") {
		t.Errorf("%d passed, and these are flaky: %q", got.passed, got.flaky)
	}
}
