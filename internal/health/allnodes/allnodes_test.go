package allnodes

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/urbd/urbd/internal/health"
)

func TestEachCauseIsToldOnce(t *testing.T) {
	about := func(kind health.Kind, level health.Level, peers ...string) []health.Finding {
		f := health.Finding{Kind: kind, Level: level, Peers: peers}
		if len(peers) > 0 {
			f.Peer = peers[0]
		}
		return []health.Finding{f}
	}
	lacks := func(peers ...string) []health.Finding { return about(health.NotConnected, health.Warning, peers...) }
	for _, c := range []struct {
		name    string
		a, b, c []health.Finding
		want    string
	}{
		{"all is well", nil, nil, nil, ""},
		{"a link is cut", lacks("b"), lacks("a"), nil, "not-connected WARNING [a b]"},
		{"a node is cut off", lacks("c"), lacks("c"), about(health.NotConnected, health.Critical, "a", "b"), "not-connected CRITICAL [c a b]"},
		{"the first node is cut off", about(health.NotConnected, health.Critical, "b", "c"), lacks("a"), lacks("a"), "not-connected CRITICAL [a b c]"},
		{"a resource is down", lacks("c"), lacks("c"), about(health.NotUp, health.Critical), "not-up WARNING [c]"},
		{"that costs the quorum", about(health.NotConnected, health.Critical, "c"), nil, about(health.NotUp, health.Critical), "not-up CRITICAL [c]"},
		{"a disk is slow", about(health.SlowPeer, health.Warning, "b"), about(health.SlowDisk, health.Warning), nil, "slow-disk WARNING [b]"},
		{"two causes", lacks("b"), lacks("a"), about(health.NoDisk, health.Warning), "not-connected WARNING [a b], no-disk WARNING [c]"},
	} {
		findings := map[string][]health.Finding{"a": c.a, "b": c.b, "c": c.c}
		o := Gather(t.Context(), map[string][]string{"r0": {"a", "b", "c"}}, func(_ context.Context, node string, _ []string) (*health.NodeReport, error) {
			return &health.NodeReport{Resources: []health.Report{{Name: "r0", Findings: findings[node]}}}, nil
		})
		var got []string
		for _, f := range o.Findings {
			got = append(got, fmt.Sprint(f.Kind, " ", f.Level, " ", f.Nodes))
		}
		if strings.Join(got, ", ") != c.want || (o.Level == health.OK) != (c.want == "") {
			t.Errorf("%s: %v, %q, want %q", c.name, o.Level, got, c.want)
		}
	}
}

func TestTheSmallDiskIsNamed(t *testing.T) {
	row := func(node string, roomMiB uint64) Row {
		return Row{"r0", node, "Secondary", &health.Volume{Bytes: 100 << 20, RoomBytes: roomMiB << 20}}
	}
	notes := smallDisks([]Row{row("a", 200), row("b", 200), row("c", 100), row("client", 0), {Node: "silent"}})
	if len(notes) != 1 || !strings.HasPrefix(notes[0], "The disk of c has room for only 100 MiB") {
		t.Error(notes)
	}
}
