package check

import (
	"go/ast"
	"go/token"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// An administrator knows the nodes by their names. This file finds texts in the shipped code that give a number instead.

// numberedNode matches a text that puts a number behind a word for a node, by a verb of fmt or by what follows the text.
var numberedNode = regexp.MustCompile(`(?i)(^|[^-\w])(nodes?|peers?|node[- ]ids?) (%(\[\d\])?[dv]|$)`)

// mayNumberNodes lists the texts that may have the number, by the beginning of their file's name and a part of the text.
var mayNumberNodes = map[string][][2]string{
	"it stands in for a name that is not known": {{"replication/names.go", "node-id "}, {"internal/prose/", "node-id "},
		{"cmd/urbdadm/internal/adm/formerpeers.go", "has left the configuration"}},
	"a name follows": {{"cmd/urbd-csi/internal/controller/health.go", "node "}},
	"it is about the number itself": {{"cmd/urbdadm/internal/adm/drift.go", "node-id %d"}, {"cmd/urbdadm/internal/adm/words.go", "has no peer with"},
		{"control/connection.go", "is used for peer node id"}, {"control/resource.go", "exists with node id"}, {"control/node/witness.go", "is the key of"},
		{"internal/provision/apply/show.go", "with node-id"}, {"internal/witness/resource.go", "gives the witness the node-id"},
		{"replication/core_topology.go", "node-id %d"}},
	"it is the syntax of a file":               {{"", "node-id %d;"}, {"control/node/internal/journal/", "peer %d "}},
	"meta data and stored votes have no names": {{"replication/md/", ""}, {"cmd/urbdmeta/", ""}, {"replication/internal/record/encode.go", ""}},
	"it quotes a packet or a file that is not trusted": {{"transport/tcp/caller.go", "calls itself"}, {"replication/record_high_water.go", "they name"},
		{"replication/resync_dialect9.go", "node-id %d"}, {"replication/state_transaction.go", "its initiator"}},
	"it reports a broken invariant to us": {{"replication/core_inspect.go", ""}, {"replication/internal/cluster/check.go", ""}},
}

func TestMessagesNameNodes(t *testing.T) {
	used := map[[2]string]bool{}
	isExempt := func(file, text string) (is bool) {
		for _, places := range mayNumberNodes {
			for _, place := range places {
				if strings.HasPrefix(file, place[0]) && strings.Contains(text, place[1]) {
					is, used[place] = true, true
				}
			}
		}
		return is
	}
	for _, f := range load(t).files {
		if f.test || strings.HasPrefix(f.dir, "scripts") || strings.HasPrefix(f.dir, "replication/sim") {
			continue
		}
		for _, text := range numberedTexts(f.ast) {
			if !isExempt(f.name, text) {
				t.Errorf("%s: %q gives a node's number: give its name", f.name, text)
			}
		}
	}
	for why, places := range mayNumberNodes {
		for _, place := range places {
			if !used[place] {
				t.Errorf("no text needs the excuse %q (%s): delete it", place, why)
			}
		}
	}
}

// numberedTexts leaves out the texts of panics, which are for us.
func numberedTexts(file *ast.File) (found []string) {
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.CallExpr:
			name, _ := n.Fun.(*ast.Ident)
			return name == nil || name.Name != "panic"
		case *ast.BasicLit:
			text, _ := strconv.Unquote(n.Value)
			// A longer text that ends with such a word is a line of a sentence, and the next line goes on with words.
			if n.Kind == token.STRING && numberedNode.MatchString(text) && (strings.Count(text, " ") == 1 || numberedNode.MatchString(text+".")) {
				found = append(found, text)
			}
		}
		return true
	})
	return found
}
