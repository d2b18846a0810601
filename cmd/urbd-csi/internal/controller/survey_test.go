package controller

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
)

func TestEachCopyIsFromTheLatestQuestionAboutIt(t *testing.T) {
	type question struct {
		at        int64
		only, has string // The agent has the volumes with these letters. With "!" it does not answer.
	}
	for name, c := range map[string]struct {
		answered []question
		want     string // The times of what concerns the node, and of each copy.
	}{
		"one copy is renewed":            {[]question{{1, "", "ab"}, {2, "a", "a"}}, "2 a2 b1"},
		"one has gone":                   {[]question{{1, "", "ab"}, {2, "a", ""}}, "2 b1"},
		"a slow report of all":           {[]question{{1, "", "ab"}, {3, "a", "a"}, {4, "b", ""}, {2, "", "abc"}}, "4 a3 c2"},
		"a later one":                    {[]question{{1, "", "ab"}, {2, "a", "a"}, {3, "", "b"}}, "3 b3"},
		"a slow report of one":           {[]question{{1, "", "a"}, {3, "", "a"}, {2, "a", "a"}}, "3 a3"},
		"two of one cross":               {[]question{{1, "", "a"}, {3, "a", "a"}, {2, "a", ""}}, "3 a3"},
		"those of two volumes cross":     {[]question{{1, "", "ab"}, {3, "a", "a"}, {2, "b", "b"}}, "3 a3 b2"},
		"a failure":                      {[]question{{1, "", "a"}, {2, "a", "!"}, {3, "", "!"}}, "silent since 2"},
		"one copy is not the whole node": {[]question{{1, "", "ab"}, {2, "", "!"}, {3, "a", "a"}}, "silent since 2"},
		"an old report after a failure":  {[]question{{2, "", "!"}, {1, "", "a"}}, "silent since 2"},
		"the agent is back":              {[]question{{1, "", "!"}, {2, "", "a"}}, "2 a2"},
		"reports of all keep failing":    {[]question{{1, "", "ab"}, {3, "a", "a"}, {2, "", "!"}}, "silent since 2"},
		"an old failure":                 {[]question{{2, "", "a"}, {1, "", "!"}}, "2 a2"},
	} {
		var a answer
		for _, q := range c.answered {
			r, err := &volume.Report{Free: q.at, Copies: map[string]*volume.Copy{}}, error(nil)
			for id := range strings.SplitSeq(q.has, "") {
				r.Copies[id] = &volume.Copy{Size: q.at}
			}
			if q.has == "!" {
				r, err = nil, errors.New("no answer")
			}
			a = a.with(time.Unix(q.at, 0), q.only, r, err)
		}
		got := fmt.Sprint("silent since ", a.failing.Unix())
		if a.report != nil {
			got = fmt.Sprint(a.report.Free)
			for _, id := range slices.Sorted(maps.Keys(a.report.Copies)) {
				got += fmt.Sprint(" ", id, a.report.Copies[id].Size)
			}
		}
		if got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}
