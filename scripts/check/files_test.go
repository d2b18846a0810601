package check

import (
	"go/ast"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/urbd/urbd/internal/statefile"
)

// This file holds the code and the manual against the table of internal/statefile.

var wordInCapitals = regexp.MustCompile(`[A-Z]+`)

func pathOfRow(r *statefile.Row) string { return path.Join(statefile.Usual()[r.Root], r.Pattern) }

// rootOf returns the folder for which an expression stands by its name, or "".
func rootOf(e ast.Expr) string {
	var name string
	switch e := e.(type) {
	case *ast.Ident:
		name = e.Name
	case *ast.SelectorExpr:
		name = e.Sel.Name
		if x, ok := e.X.(*ast.Ident); ok && x.Name == "folders" {
			name = "folders." + name
		}
	}
	roots := statefile.Usual()
	return map[string]string{"varLib": roots[statefile.VarLib], "VarLib": roots[statefile.VarLib], "folders.VarLib": roots[statefile.VarLib],
		"runDir": roots[statefile.Run], "RunDir": roots[statefile.Run], "folders.Run": roots[statefile.Run], "folders.Etc": roots[statefile.Etc]}[name]
}

// firstText returns the first string literal in an expression, or "".
func firstText(e ast.Expr) (text string) {
	ast.Inspect(e, func(n ast.Node) bool {
		if literal, ok := n.(*ast.BasicLit); ok && text == "" {
			text, _ = strconv.Unquote(literal.Value) // A number has no text.
		}
		return text == ""
	})
	return text
}

// ownPath returns the beginning of the path that a node of the syntax makes below one of urbd's folders, or "".
func ownPath(n ast.Node) string {
	below := func(root string, rest ast.Expr) string {
		if root == "" || firstText(rest) == "" {
			return ""
		}
		return path.Join(root, firstText(rest))
	}
	switch n := n.(type) {
	case *ast.BinaryExpr:
		if strings.HasPrefix(firstText(n.Y), "/") {
			return below(rootOf(n.X), n.Y)
		}
	case *ast.CallExpr:
		if f, ok := n.Fun.(*ast.SelectorExpr); ok && f.Sel.Name == "Join" && len(n.Args) > 1 {
			return below(rootOf(n.Args[0]), n.Args[1])
		} else if ok && f.Sel.Name == "runPath" && len(n.Args) > 0 {
			return below(statefile.Usual()[statefile.Run], n.Args[0])
		}
	case *ast.BasicLit:
		text := firstText(n)
		if !strings.Contains(text, " ") && slices.ContainsFunc([]string{"/var/lib/urbd/", "/run/urbd/", "/run/urbd-", "/etc/urbd.d/"},
			func(root string) bool { return strings.HasPrefix(text, root) }) {
			return text
		}
	}
	return ""
}

// storesElsewhere lists the packages that have a stored.Kind and take no path from the table, with the reason.
var storesElsewhere = map[string]string{
	"cmd/urbd":                        "the report of a crash is the whole node's",
	"cmd/urbd-csi/internal/task":      "a repository of restic is the user's",
	"control/config/nbdconf":          "the file is the administrator's",
	"control/node/internal/journal":   "it is given its paths",
	"control/node/internal/netns":     "it is given its path",
	"control/node/internal/syncorder": "the file is the whole node's",
	"internal/backup/folder":          "a folder of backups is the user's",
	"internal/backup/restic":          "a repository of restic is the user's",
	"internal/backup/setup":           "a folder of backups is the user's",
	"internal/notify/sender":          "it is given its path",
	"internal/ondisk/verifies":        "it is given its path",
	"internal/scrub/scrubbed":         "it is given its folder",
	"internal/view/views":             "it is given its path",
	"internal/witness":                "a witness is no node, and has a folder of its own",
	"internal/witness/link":           "the file of a token is the administrator's",
}

func TestEachFileOfANodeIsInTheTable(t *testing.T) {
	stores, usesTable := map[string]string{}, map[string]bool{"internal/statefile": true}
	for _, f := range load(t).files {
		if f.test || strings.HasPrefix(f.dir, "scripts/") || strings.HasSuffix(f.dir, "test") {
			continue
		}
		if strings.Contains(string(f.source), " stored.Kind") || strings.Contains(string(f.source), "(stored.Kind") {
			stores[f.dir] = f.name
		}
		usesTable[f.dir] = usesTable[f.dir] || slices.Contains(f.imports(), module+"/internal/statefile")
		ast.Inspect(f.ast, func(n ast.Node) bool {
			// Code may spell out a path of the whole node. That of a resource comes from its row.
			begin := strings.TrimSuffix(ownPath(n), "/*.res")
			fits := func(r *statefile.Row) bool {
				return !wordInCapitals.MatchString(r.Pattern) && strings.HasPrefix(pathOfRow(r)+"/", begin+"/")
			}
			if begin != "" && begin != statefile.Usual()[statefile.Etc] && !slices.ContainsFunc(statefile.Table(), fits) {
				t.Errorf("%s makes a path that begins with %s: add a row to internal/statefile/table.go, and take the path from it", f.name, begin)
			}
			return true
		})
	}
	for dir, file := range stores {
		if !usesTable[dir] && storesElsewhere[dir] == "" {
			t.Errorf("%s stores a file: add a row to internal/statefile/table.go, and take the path from it", file)
		}
	}
}

// The manual lists all that outlasts a reboot, and some of the rest. A folder stands for what is in it.
func TestManualListsTheFilesOfTheTable(t *testing.T) {
	page, err := os.ReadFile(filepath.Join(load(t).top, "docs/operating.md"))
	_, list, isFound := strings.Cut(string(page), "| path | what it holds |\n")
	if err != nil || !isFound {
		t.Fatalf("docs/operating.md has no list of files (%v)", err)
	}
	list, _, _ = strings.Cut(list, "\n\n")
	var listed []string
	for line := range strings.Lines(list) {
		for _, m := range regexp.MustCompile("`(/[^`]+)`").FindAllStringSubmatch(strings.Split(line, "|")[1], -1) {
			listed = append(listed, m[1])
		}
	}
	covers := func(entry string, r *statefile.Row) bool {
		return entry == pathOfRow(r) || strings.HasSuffix(entry, "/") && path.Clean(entry) != statefile.Usual()[statefile.VarLib] && strings.HasPrefix(pathOfRow(r)+"/", entry)
	}
	for _, entry := range listed {
		if entry != "/var/lib/urbd-witness/" && !slices.ContainsFunc(statefile.Table(), func(r *statefile.Row) bool { return covers(entry, r) }) {
			t.Errorf("docs/operating.md lists %s, which is not in internal/statefile/table.go", entry)
		}
	}
	for _, r := range statefile.Table() {
		isConfiguration := strings.HasSuffix(r.Pattern, ".res") // The text above the list tells of it.
		if r.Root != statefile.Run && !isConfiguration && !slices.ContainsFunc(listed, func(entry string) bool { return covers(entry, r) }) {
			t.Errorf("the list of files in docs/operating.md lacks %s", pathOfRow(r))
		}
	}
}
