package main

import (
	"bytes"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"strings"
)

// isAll is true for "make test-all", which leaves nothing out.
var isAll bool

// A test's tier is a directive in its doc comment. Tests on real daemons and in guests belong to "make test" only if they
// have shortMark, and all other tests belong to it unless they have longMark. A regular expression after the directive
// restricts it to some subtests.
const (
	markPrefix = "//urbd:"
	shortMark  = markPrefix + "short"
	longMark   = markPrefix + "long"
)

// marks has, for each directive, the patterns by which go test finds the tests that have it.
type marks map[string][]string

// readMarks returns the directives in some test files.
func readMarks(files []string) (marks, error) {
	found := marks{}
	for _, name := range files {
		text, err := os.ReadFile(name)
		if err != nil {
			return nil, err
		}
		if !bytes.Contains(text, []byte(markPrefix)) {
			continue
		}
		if err := found.add(name, text); err != nil {
			return nil, err
		}
	}
	return found, nil
}

// add notes the directives of one file. A directive that would have no effect is an error, because a test would silently
// run in the wrong tier.
func (m marks) add(name string, text []byte) error {
	positions := token.NewFileSet()
	file, err := parser.ParseFile(positions, name, text, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		return err
	}
	tests := map[*ast.CommentGroup]string{}
	for _, decl := range file.Decls {
		if f, ok := decl.(*ast.FuncDecl); ok && isTestName(f.Name.Name) {
			tests[f.Doc] = f.Name.Name
		}
	}
	for _, group := range file.Comments {
		for _, line := range group.List {
			if !strings.HasPrefix(line.Text, markPrefix) {
				continue
			}
			mark, subtests, _ := strings.Cut(line.Text, " ")
			if tests[group] == "" || mark != shortMark && mark != longMark {
				return fmt.Errorf("%v: a tier is %s or %s, in the doc comment of a test", positions.Position(line.Pos()), shortMark, longMark)
			}
			m[mark] = append(m[mark], pattern(tests[group], subtests))
		}
	}
	return nil
}

func isTestName(name string) bool {
	return strings.HasPrefix(name, "Test") || strings.HasPrefix(name, "Fuzz")
}

// pattern matches one test for -run and -skip, or those of its subtests that match subtests, which has a regular
// expression for each level, with slashes between them.
func pattern(test, subtests string) string {
	if subtests == "" {
		return "^" + test + "$"
	}
	return "^" + test + "$/^(" + strings.ReplaceAll(subtests, "/", ")$/^(") + ")$"
}

// anyOf joins patterns for -run and -skip.
func anyOf(patterns []string) string { return strings.Join(patterns, "|") }
