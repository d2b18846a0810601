// Package allnodes merges the reports of "urbdadm health" on each node into one overview of the cluster.
//
//	each node --ssh.go--> health.NodeReport --+-- table.go:    a row for each resource and node
//	                                          +-- findings.go: each cause once
//	                                          +-- settings.go: what must be equal and is not
//
// Gather, in allnodes.go, asks the nodes and builds the overview.
package allnodes

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/urbd/urbd/internal/health"
)

// An Overview is the result of "health --all-nodes", and its JSON output.
type Overview struct {
	Level    health.Level `json:"level"`
	Summary  string       `json:"summary"`
	Rows     []Row        `json:"rows"`
	Findings []Finding    `json:"findings"` // The worst comes first.
	Notes    []string     `json:"notes"`
}

// An answer is the report of a node, or the reason why there is none.
type answer struct {
	report *health.NodeReport
	err    error
}

// resource returns the node's report of a resource, or nil.
func (a answer) resource(name string) *health.Report {
	if a.report != nil {
		if i := slices.IndexFunc(a.report.Resources, func(r health.Report) bool { return r.Name == name }); i >= 0 {
			return &a.report.Resources[i]
		}
	}
	return nil
}

// An Asker gets the report of one node on some resources.
type Asker func(ctx context.Context, node string, resources []string) (*health.NodeReport, error)

// Gather asks all nodes at once. nodesOf has the nodes of each resource.
func Gather(ctx context.Context, nodesOf map[string][]string, ask Asker) *Overview {
	resources := slices.Sorted(maps.Keys(nodesOf))
	resourcesOf := map[string][]string{}
	for _, name := range resources {
		for _, node := range nodesOf[name] {
			resourcesOf[node] = append(resourcesOf[node], name)
		}
	}
	var mu sync.Mutex
	var all sync.WaitGroup
	answers := map[string]answer{}
	for node, names := range resourcesOf {
		all.Go(func() {
			report, err := ask(ctx, node, names)
			mu.Lock()
			defer mu.Unlock()
			answers[node] = answer{report, err}
		})
	}
	all.Wait()

	o := &Overview{Findings: ofNodes(answers), Notes: []string{}}
	for _, name := range resources {
		rows := rowsOf(name, nodesOf[name], answers)
		o.Rows, o.Notes = append(o.Rows, rows...), append(o.Notes, smallDisks(rows)...)
		o.Findings = append(o.Findings, ofResource(name, nodesOf[name], answers)...)
	}
	slices.SortStableFunc(o.Findings, func(a, b Finding) int { return cmp.Compare(b.Level, a.Level) })
	o.summarize(resources, len(answers))
	return o
}

func (o *Overview) summarize(resources []string, nodes int) {
	switch {
	case len(o.Findings) > 1:
		o.Level, o.Summary = o.Findings[0].Level, fmt.Sprintf("%d things need attention.", len(o.Findings))
	case len(o.Findings) == 1:
		o.Level, o.Summary = o.Findings[0].Level, "One thing needs attention."
	case len(resources) == 1:
		o.Summary = fmt.Sprintf("%s is healthy on all %d nodes.", resources[0], nodes)
	default:
		o.Summary = fmt.Sprintf("All %d resources are healthy on all %d nodes.", len(resources), nodes)
	}
}
