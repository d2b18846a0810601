package e2e

import (
	"strings"
	"testing"

	"github.com/urbd/urbd/scripts/test/native"
)

// Status names the promise on a terminal and in JSON. The text that programs read stays as DRBD prints it.
func TestStatusNamesThePromise(t *testing.T) {
	c := native.New(t, native.Options{Nodes: []string{"alpha", "beta", "gamma"}, DiskMB: 16})
	a := c.Nodes[0]
	for _, step := range []struct{ quorum, promise, why string }{
		{"majority", "urbd", ""},
		{"all", "drbd", "quorum is not set to majority"},
		{"off", "none", ""},
	} {
		c.Each(func(n *native.Node) { n.Run("urbdsetup", "resource-options", r0, "--quorum="+step.quorum) })
		inJSON, onTerminal := []string{`"promise": "` + step.promise + `"`}, []string{"promise:" + step.promise}
		if step.why != "" {
			inJSON = append(inJSON, `"promise-why": "`+step.why+`"`)
			onTerminal = append(onTerminal, "Only DRBD's promise holds, because "+step.why)
		}
		says(t, a, "-- --json status r0", 0, inJSON...)
		shown := typeAtShell(t, a, "urbdadm status r0", "no question", "")
		for _, want := range onTerminal {
			if !strings.Contains(strings.Join(strings.Fields(shown), " "), want) {
				t.Errorf("With quorum %s, the terminal does not show %q:\n%s", step.quorum, want, shown)
			}
		}
		if text := a.Run("urbdadm", "status", r0); strings.Contains(text, "promise") {
			t.Errorf("With quorum %s, a program reads words that DRBD does not print:\n%s", step.quorum, text)
		}
	}
}
