package main

import (
	"context"
	"testing"

	"github.com/urbd/urbd/scripts/test/interop/rows"
)

// Rows that are for DRBD 9 are there under names of their own, and left out without its modules.
func TestRows9(t *testing.T) {
	all, err := rows.Load("../../../testdata/interop")
	if err != nil {
		t.Fatal(err)
	}
	some := rowsFor("99", all)
	if len(some) == 0 || len(some) == len(all) {
		t.Fatalf("%d of %d rows", len(some), len(all))
	}
	for _, r := range some {
		runsOnAll := r.Runs("99") && r.Runs("9u") && r.Runs("u9")
		// Where a mixed pair is known to differ from two kernels, a row says by itself what is right for one such pair.
		judgesItself := r.Has("only9") && r.Runs("9u") != r.Runs("u9") && r.Takes("marked")
		if r.Name[:2] != mark9 || !runsOnAll && !judgesItself {
			t.Errorf("%s %v", r.Name, r.Tags)
		}
	}
	t.Setenv(modules9Env, "")
	if !series(context.Background(), options{pairs: "99,9u"}, all) {
		t.Error("rows that can't run have failed")
	}
}
