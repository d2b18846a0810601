package main

import (
	"encoding/json"
	"os"
	"regexp"
	"slices"
	"testing"
)

// metricName finds the names of metrics in a query.
var metricName = regexp.MustCompile(`\b(?:drbd|urbd)_\w+`)

// TestDashboard: the dashboard asks for nothing that the exporter does not have, and Grafana
// can tell its panels apart.
func TestDashboard(t *testing.T) {
	text, err := os.ReadFile("../../scripts/dist/grafana.json")
	if err != nil {
		t.Fatal(err)
	}
	var d struct {
		Title, UID    string
		SchemaVersion int
		Templating    struct {
			List []struct{ Name, Type, Query string }
		}
		Panels []struct {
			ID          int
			Type, Title string
			GridPos     struct{ X, Y, W, H int }
			Targets     []struct{ RefID, Expr string }
			Datasource  struct{ Type, UID string }
		}
	}
	if err := json.Unmarshal(text, &d); err != nil {
		t.Fatal(err)
	}
	var there []string
	for _, m := range all {
		if slices.Contains(histograms, m) {
			there = append(there, m.name+"_bucket", m.name+"_sum", m.name+"_count")
		} else {
			there = append(there, m.name)
		}
		there = append(there, m.labels...)
	}
	var queries []string
	for _, v := range d.Templating.List {
		queries = append(queries, v.Query)
	}
	ids, places := map[int]bool{}, map[[2]int]string{}
	for _, p := range d.Panels {
		if ids[p.ID] || len(p.Targets) == 0 || p.Datasource.UID != "${source}" {
			t.Errorf("panel %q: id %d, %d queries, data source %q", p.Title, p.ID, len(p.Targets), p.Datasource.UID)
		}
		ids[p.ID] = true
		for x := p.GridPos.X; x < p.GridPos.X+p.GridPos.W; x++ {
			for y := p.GridPos.Y; y < p.GridPos.Y+p.GridPos.H; y++ {
				if other := places[[2]int{x, y}]; other != "" || x >= 24 {
					t.Fatalf("panel %q lies on %q, or beside the page", p.Title, other)
				}
				places[[2]int{x, y}] = p.Title
			}
		}
		for _, target := range p.Targets {
			queries = append(queries, target.Expr)
		}
	}
	names := 0
	for _, q := range queries {
		for _, name := range metricName.FindAllString(q, -1) {
			names++
			if !slices.Contains(there, name) {
				t.Errorf("%s: the exporter has no %s", q, name)
			}
		}
	}
	if d.Title == "" || d.UID == "" || d.SchemaVersion == 0 || names == 0 {
		t.Errorf("title %q, uid %q, schema %d, %d names", d.Title, d.UID, d.SchemaVersion, names)
	}
}

// The alert rules ask for nothing that the exporter does not have.
func TestAlertRules(t *testing.T) {
	text, err := os.ReadFile("../../scripts/dist/prometheus-alerts.yml")
	if err != nil {
		t.Fatal(err)
	}
	names := metricName.FindAllString(string(text), -1)
	if len(names) == 0 {
		t.Error("the rules name no metric")
	}
	for _, name := range names {
		if !slices.ContainsFunc(all, func(m *metric) bool { return m.name == name }) {
			t.Errorf("the exporter has no %s", name)
		}
	}
}

// histograms are the metrics of that type.
var histograms = []*metric{requestTimes, ackTimes}
