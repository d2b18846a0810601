package health

import (
	"cmp"
	"fmt"
	"slices"
)

// A NodeReport is the result of "urbdadm health" on one node, and its JSON output.
type NodeReport struct {
	Node    string `json:"node"`
	Level   Level  `json:"level"`
	Summary string `json:"summary"`
	// Problems concern the node, and not a resource. Commands are the remedies for them that need no decision.
	Problems  []string  `json:"problems"`
	Commands  []Command `json:"commands"`
	Resources []Report  `json:"resources"`
	// Notes are about the node, and do not change its level.
	Notes []string `json:"notes,omitempty"`
	// Settings are the values that have to be equal on all nodes, indexed by resource and then by the setting's name.
	// They are filled in only on request.
	Settings map[string]map[string]string `json:"settings,omitempty"`
}

// AddProblem adds something that is wrong with the node.
func (n *NodeReport) AddProblem(level Level, text string, commands ...Command) {
	n.Level, n.Problems, n.Commands = max(n.Level, level), append(n.Problems, text), append(n.Commands, commands...)
}

// Summarize sorts the resources with the worst first, and sets the level and the summary.
func (n *NodeReport) Summarize() {
	slices.SortFunc(n.Resources, func(a, b Report) int {
		return cmp.Or(cmp.Compare(b.Level, a.Level), cmp.Compare(a.Name, b.Name))
	})
	var troubled []string
	for _, r := range n.Resources {
		if r.Level != OK {
			troubled = append(troubled, r.Name)
		}
		n.Level = max(n.Level, r.Level)
	}
	switch all := n.Resources; {
	case len(all) == 0:
		n.Summary = "No resource is up or configured on this node."
	case len(all) == 1 && len(troubled) == 0:
		n.Summary = all[0].Name + " is healthy."
	case len(troubled) == 0:
		n.Summary = fmt.Sprintf("All %d resources are healthy.", len(all))
	case len(troubled) == 1:
		n.Summary = troubled[0] + " needs attention."
	default:
		n.Summary = fmt.Sprintf("%d of %d resources need attention.", len(troubled), len(all))
	}
}
