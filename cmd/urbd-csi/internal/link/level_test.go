package link

import (
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/internal/release"
)

type reporter struct{ Agent }

func (reporter) Report(string) (*volume.Report, error) { return &volume.Report{Host: "alpha"}, nil }

// otherRelease carries requests to an agent, and replaces the level in them or in the answers.
type otherRelease struct{ ofController, ofAgent string }

func (o otherRelease) RoundTrip(q *http.Request) (*http.Response, error) {
	if o.ofController != "own" {
		q.Header.Set(levelHeader, o.ofController)
	}
	w := httptest.NewRecorder()
	handler("alpha", reporter{}).ServeHTTP(w, q)
	answer := w.Result()
	if o.ofAgent != "own" {
		answer.Header.Set(levelHeader, o.ofAgent)
	}
	return answer, nil
}

func TestBothEndsGoByTheLevel(t *testing.T) {
	for other, want := range map[otherRelease]struct {
		level   release.Level
		refusal string
	}{
		{"own", "own"}: {level: release.Current},
		{"6", "own"}:   {level: release.Current},
		{"own", "6"}:   {level: release.Level06},
		{"", "own"}:    {refusal: "the controller runs urbd 0.5 or older"},
		{"own", ""}:    {refusal: "its agent runs urbd 0.5 or older"},
		{"99", "own"}:  {refusal: "the controller runs urbd with protocol level 99"},
		{"own", "99"}:  {refusal: "its agent runs urbd with protocol level 99"},
	} {
		r, err := (&Client{http.Client{Transport: other}}).Report(t.Context(), Target{Node: "alpha", Address: netip.MustParseAddrPort("127.0.0.1:1")}, "")
		if err != nil && (want.refusal == "" || !strings.Contains(err.Error(), want.refusal)) || err == nil && r.Level != want.level {
			t.Errorf("%+v: %+v, %v", other, r, err)
		}
	}
}
