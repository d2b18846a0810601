package check

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// A message is for people, and anybody may reword it. A program that has to know what happened gets a value from
// whoever wrote the message: a state.Cause, an error for errors.Is, a logbook.Mark or a field. This file finds code
// that searches a message instead.

// notOurMessages lists the searches that look like that and are none, each by a part of its source, and says why.
var notOurMessages = map[string][]string{
	"the kernel writes the text":                          {`"write back"`, `"Block devices:"`},
	"crypto/tls names an alert only by this text":         {`"remote error"`},
	"the text is data, and is never reworded":             {"secret == ", "fileMagic", "lasthandlers.NotRun", "WrittenByInit", "RedundancyLine", "== ServiceName"},
	"it is the name of a row in a table of the simulator": {`"uuid rule"`, `"disk set back"`, `"all repaired"`},
}

var (
	// messageName matches the source of an expression that is called like a message.
	messageName = regexp.MustCompile(`(?i)(why|reason|message|msg|failure|problem|norecord|lastbreak|recovering|output|help|err)$|(?-i:\.(Error\(\)|Text\(\)|Text|Info\[\w+\]))$`)
	// prose matches a text of more than one word.
	prose = regexp.MustCompile(`\pL\pL[,:']? '?\pL\pL`)
	// search matches the functions that look for their second argument in their first.
	search = regexp.MustCompile(`^(strings|bytes)\.(Contains|HasPrefix|HasSuffix|Index|LastIndex|Cut|CutPrefix|CutSuffix|EqualFold)$`)
	// patternSearch matches the methods of a regular expression that search a string.
	patternSearch = regexp.MustCompile(`\.(Match|Find\w*)String\w*$`)
)

// textConstants adds the constants of a file whose value is a text to known, by their names.
func textConstants(file *ast.File, known map[string]string) {
	for _, decl := range file.Decls {
		if d, ok := decl.(*ast.GenDecl); ok && d.Tok == token.CONST {
			for _, spec := range d.Specs {
				v := spec.(*ast.ValueSpec)
				for i, value := range v.Values {
					if text := textOf(value, nil); text != "" && v.Type == nil {
						known[file.Name.Name+"."+v.Names[i].Name] = text
					}
				}
			}
		}
	}
}

// textOf returns the literals and constants of which an expression is put together. constant may be nil.
func textOf(e ast.Expr, constant func(name string) string) string {
	switch e := e.(type) {
	case *ast.BasicLit:
		if text, err := strconv.Unquote(e.Value); err == nil && e.Kind == token.STRING {
			return text
		}
	case *ast.BinaryExpr:
		if e.Op == token.ADD {
			return textOf(e.X, constant) + textOf(e.Y, constant)
		}
	case *ast.Ident, *ast.SelectorExpr:
		if constant != nil {
			return constant(types.ExprString(e))
		}
	}
	return ""
}

// messageSearches returns the source of each expression in a file that decides by the words of a message.
func messageSearches(file *ast.File, constants map[string]string) (found []string) {
	text := func(e ast.Expr) string {
		return textOf(e, func(name string) string { return constants[name] + constants[file.Name.Name+"."+name] })
	}
	isMessage := func(e ast.Expr) bool { return messageName.MatchString(types.ExprString(e)) }
	isWords := func(e ast.Expr) bool { return text(e) != "" || strings.HasSuffix(types.ExprString(e), ".String()") }
	isCompared := func(e, with ast.Expr) bool { return isMessage(e) && isWords(with) || prose.MatchString(text(with)) }
	note := func(decides bool, e ast.Expr) {
		if decides {
			found = append(found, types.ExprString(e))
		}
	}
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.CallExpr:
			switch name := types.ExprString(n.Fun); {
			case search.MatchString(name):
				note(isMessage(n.Args[0]) && text(n.Args[1]) != "\n" || prose.MatchString(text(n.Args[1])), n)
			case patternSearch.MatchString(name):
				note(slices.ContainsFunc(n.Args, isMessage), n)
			}
		case *ast.BinaryExpr:
			note((n.Op == token.EQL || n.Op == token.NEQ) && (isCompared(n.X, n.Y) || isCompared(n.Y, n.X)), n)
		case *ast.SwitchStmt:
			for _, clause := range n.Body.List {
				for _, value := range clause.(*ast.CaseClause).List {
					note(n.Tag != nil && isCompared(n.Tag, value), value)
				}
			}
		}
		return true
	})
	return found
}

func TestNoProgramSearchesAMessage(t *testing.T) {
	shipped := slices.DeleteFunc(load(t).files, func(f *goFile) bool {
		return f.test || strings.HasSuffix(f.dir, "test") || match("scripts/...", f.dir)
	})
	constants := map[string]string{}
	for _, f := range shipped {
		textConstants(f.ast, constants)
	}
	isExempt := func(source string) bool {
		for _, parts := range notOurMessages {
			if slices.ContainsFunc(parts, func(part string) bool { return strings.Contains(source, part) }) {
				return true
			}
		}
		return false
	}
	for _, f := range shipped {
		for _, source := range slices.DeleteFunc(messageSearches(f.ast, constants), isExempt) {
			t.Errorf("%s decides by the words of a message: %s\nHave the message's author hand over a value, such as a state.Cause. "+
				"If the text is another program's, add it to notOurMessages.", f.name, source)
		}
	}
}

func TestSearchesOfMessagesAreFound(t *testing.T) {
	for code, want := range map[string]int{
		`_ = strings.Contains(c.Facts.Reason, other)`:   1,
		`_ = strings.HasPrefix(err.Error(), "timeout")`: 1,
		`_ = strings.HasSuffix(s, ended)`:               1,
		`_ = strings.Contains(s, "is too "+"small")`:    1,
		`_ = t.Why != "disconnect"`:                     1,
		`_ = why == uuid.ReasonUnrelated.String()`:      1,
		`_ = pattern.MatchString(l.Message)`:            1,
		`switch reason { case "", "disconnect": }`:      1,
		`_ = t.Why == "" || o.Why == twopc.Retry`:       0,
		`_ = strings.HasPrefix(path, "/dev/")`:          0,
		`first, _, _ := strings.Cut(err.Error(), "\n")`: 0,
		`_ = c.Facts.Cause == state.CauseTwoPrimaries`:  0,
	} {
		file, err := parser.ParseFile(token.NewFileSet(), "", `package p; const ended = "has ended"; func f() { `+code+` }`, 0)
		if err != nil {
			t.Fatal(err)
		}
		constants := map[string]string{}
		textConstants(file, constants)
		if got := messageSearches(file, constants); len(got) != want {
			t.Errorf("%s: found %q, want %d", code, got, want)
		}
	}
}
