package check

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"testing"
)

// A reader takes the head of an if or a switch for a question, and misses a statement in it that runs whatever the answer is.

func TestEachEffectHasItsOwnLine(t *testing.T) {
	for _, f := range load(t).files {
		for _, head := range hiddenEffects(f.ast) {
			t.Errorf("%s: the head of an if or a switch has an effect, at %s: put it on a line of its own", f.name, head)
		}
	}
}

func TestHiddenEffectsAreFound(t *testing.T) {
	for code, want := range map[string]int{
		"if d.end(); d.isWhole {}":              1,
		"if n++; n > 3 {}":                      1,
		"if d.n = 0; d.isWhole {}":              1,
		"if n = 0; isWhole {}":                  1,
		"if a {} else if stop(); b {}":          1,
		"switch mu.Lock(); kind {}":             1,
		"switch mu.Lock(); x.(type) {}":         1,
		"if err := f(); err != nil {}":          0,
		"if d.file, err = f(); err != nil {}":   0,
		"switch n := f(); n { case 1: stop() }": 0,
	} {
		file, err := parser.ParseFile(token.NewFileSet(), "", "package p; func f() {"+code+"}", 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := hiddenEffects(file); len(got) != want {
			t.Errorf("%s: found %q, want %d", code, got, want)
		}
	}
}

// hiddenEffects returns an expression from each head that does more than declare variables or assign the result that it tests.
func hiddenEffects(file *ast.File) (found []string) {
	ast.Inspect(file, func(n ast.Node) bool {
		var first ast.Stmt
		var condition ast.Expr
		switch n := n.(type) {
		case *ast.IfStmt:
			first, condition = n.Init, n.Cond
		case *ast.SwitchStmt:
			first = n.Init
		case *ast.TypeSwitchStmt:
			first = n.Init
		}
		switch s := first.(type) {
		case *ast.AssignStmt:
			if s.Tok != token.DEFINE && !testsResult(condition, s) {
				found = append(found, types.ExprString(s.Lhs[0]))
			}
		case *ast.ExprStmt:
			found = append(found, types.ExprString(s.X))
		case *ast.IncDecStmt:
			found = append(found, types.ExprString(s.X))
		case *ast.SendStmt:
			found = append(found, types.ExprString(s.Chan))
		}
		return true
	})
	return found
}

// testsResult reports whether the condition uses the variable that gets the last result of an assignment.
func testsResult(condition ast.Expr, s *ast.AssignStmt) bool {
	result, isVariable := s.Lhs[len(s.Lhs)-1].(*ast.Ident)
	if condition == nil || !isVariable || s.Tok != token.ASSIGN || len(s.Rhs) != 1 {
		return false
	}
	for n := range ast.Preorder(condition) {
		if name, ok := n.(*ast.Ident); ok && name.Name == result.Name {
			return true
		}
	}
	return false
}
