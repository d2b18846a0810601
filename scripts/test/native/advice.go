package native

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/urbd/urbd/internal/health"
)

// Health runs "urbdadm health --json". text is what the command has printed.
func (n *Node) Health() (report health.NodeReport, text string, err error) {
	o, err := n.Exec(time.Minute, "", "urbdadm", "health", "--json")
	if err != nil {
		return report, "", fmt.Errorf("%s: health: %w", n.Name, err)
	}
	if err := json.Unmarshal([]byte(o.Stdout), &report); err != nil || o.Status != int(report.Level) {
		return report, "", fmt.Errorf("%s: health ends with %d:\n%s%s", n.Name, o.Status, o.Stdout, o.Stderr)
	}
	return report, o.Stdout, nil
}

// An Operator knows nothing but "urbdadm health", and does what it says.
type Operator struct {
	Nodes []*Node
	// Run runs a command on a node. The command may be refused, because the cluster may have changed since it was advised.
	Run func(n *Node, args []string)
}

// Follow asks a node, and runs the commands of its first finding that has any, each on the node that it names. If a
// command asks another node, Follow goes on with that node's answer.
func (o *Operator) Follow(n *Node) error { return o.follow(n, map[*Node]bool{}) }

func (o *Operator) follow(n *Node, asked map[*Node]bool) error {
	if asked[n] {
		return nil
	}
	asked[n] = true
	report, text, err := n.Health()
	if err != nil {
		return err
	}
	for _, c := range firstCommands(&report) {
		i := slices.IndexFunc(o.Nodes, func(n *Node) bool { return n.Name == c.Node })
		switch {
		case i < 0:
			return fmt.Errorf("%s: health names the node %q, which does not exist:\n%s", n.Name, c.Node, text)
		case c.IsReferral():
			if err := o.follow(o.Nodes[i], asked); err != nil {
				return err
			}
		default:
			o.Run(o.Nodes[i], c.Args)
		}
	}
	return nil
}

func firstCommands(report *health.NodeReport) []health.Command {
	if len(report.Commands) > 0 {
		return report.Commands
	}
	for _, r := range report.Resources {
		for _, f := range r.Findings {
			if len(f.Commands) > 0 && !f.IsRecent {
				return f.Commands
			}
		}
	}
	return nil
}
