package cluster

import (
	"fmt"
	"strings"
	"testing"

	"github.com/urbd/urbd/scripts/native"
)

// quorumIs compares what events, status and its JSON say of a node's quorum.
func quorumIs(t *testing.T, n *native.Node, has bool) {
	t.Helper()
	word := map[bool]string{true: "yes", false: "no"}[has]
	n.Await("quorum:"+word, func(s *native.Status) bool { return s.Quorum["0"] == word })
	for option, want := range map[string]string{"--verbose": "quorum:" + word, "--json": fmt.Sprint(`"quorum": `, has)} {
		if text := n.Run("urbdsetup", "status", option); !strings.Contains(text, want) {
			t.Errorf("%s: status %s lacks %s:\n%s", n.Name, option, want, text)
		}
	}
}
