package check

import (
	"go/ast"
	"go/types"
	"regexp"
	"strings"
	"testing"
)

// Each start of a program initializes the variables of all its packages, whatever the verb is.
func TestPatternsAreCompiledAtTheirFirstUse(t *testing.T) {
	shipped, constants := []*goFile{}, map[string]string{}
	for _, f := range load(t).files {
		if !f.test && !strings.HasSuffix(f.dir, "test") && !match("scripts/...", f.dir) {
			shipped = append(shipped, f)
			textConstants(f.ast, constants)
		}
	}
	for _, f := range shipped {
		ast.Inspect(f.ast, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.FuncDecl:
				return n.Name.Name == "init"
			case *ast.FuncLit:
				return false
			case *ast.CallExpr:
				switch types.ExprString(n.Fun) {
				case "regexp.MustCompile":
					t.Errorf("%s compiles %s at each start. Use pattern.Lazy.", f.name, types.ExprString(n.Args[0]))
				case "pattern.Lazy":
					text := textOf(n.Args[0], func(name string) string { return constants[f.ast.Name.Name+"."+name] })
					if _, err := regexp.Compile(text); err != nil {
						t.Errorf("%s: %v", f.name, err)
					}
				}
			}
			return true
		})
	}
}
