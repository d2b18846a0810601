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

// Every refusal of the tools names its cause and the next step. The codes of the daemon are held
// to that by TestEveryRefusalHasANextStep in cmd/urbdsetup. This file reads the source of the
// tools, and so finds a new refusal of theirs also if no test provokes it.

// refusing are the packages whose errors an administrator reads.
var refusing = []string{"control/config", "cmd/urbdsetup", "cmd/urbdmeta",
	"cmd/urbdadm/internal/adm", "internal/health/allnodes", "internal/provision", "internal/provision/reshape", "internal/splitbrain",
	"internal/provision/agent", "internal/provision/apply", "internal/provision/create", "internal/provision/destroy", "internal/provision/enlarge",
	"internal/provision/nodeset", "internal/provision/protocol",
	"internal/verb", "internal/backup/verbs", "internal/health/verbs", "internal/provision/verbs", "internal/scrub/verbs", "internal/service/verbs", "internal/view/verbs",
	"internal/notify", "internal/notify/notifyfile", "internal/notify/verbs", "internal/remote", "internal/backup/repeater", "internal/backup/undo", "internal/service", "internal/service/servicefile"}

// advisedElsewhere lists the messages that need no next step of their own, each by a part of its
// text, and says why. "^" and "$" stand for the beginning and the end of a message.
var advisedElsewhere = map[string][]string{
	"urbdadm's adviceOnTarget follows": {"WARN: nothing stacked", "WARN: no normal resources", "operates on whole resources",
		"not defined in your config", "is not mentioned with an 'on' keyword", "Not a valid connection"},
	"the next step is a part of the text that is put in": {"a.stderr, complaint", "It is not known whether this node may be stopped",
		"%s: %s. Nothing was changed.", "To keep them, %s", "^%s: %s$"},
	"the file's stored.Kind has the next step":          {"it is damaged, was edited"},
	"doctor prints a remedy":                            {"does not answer within"},
	"the repair says what to run on the other node":     {"is not passed to a shell", "^%s$"},
	"Repair.Run says how to go on":                      {"the connection to %s"},
	"session.lost says what has to work":                {"^ssh has failed$"},
	"only a program of another release can cause it":    {"the step %q"},
	"urbdmeta's main adds the next step to every error": {"fmt.Fprintln(e.stderr,"},
	"the caller makes a refusal of it": {"it does not begin with", "neither a block device nor a plain file", "out of range (0...",
		"max-peers out of range", "bitmap-block-size must be",
		"invalid initialize-bitmap-mode", "is not a size", "is no node id from 0 to 31", "missing ]", "not an %s address", "is still up, and the next daemon"},
	"it is no refusal": {"^help$", "^quit$", "events were lost"},
}

// instruction matches a text that tells the reader what to do: a clause that begins with one of
// these verbs, or a command in quotes.
var instruction = regexp.MustCompile(`(?i)(^|[.:;,] |\n)(add|answer|bring|check|choose|correct|free|give|install|leave|make|name|release|remove|repeat|run|set|stop|try|use|wait|write) ` +
	`|'(urbdadm|journalctl|lsblk|ssh)[ ']|'%s [a-z-]`)

// unadvised returns the messages in a file that end a command and name no next step.
func unadvised(file *ast.File) (messages []string) {
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.CallExpr:
			text := literals(n)
			switch name := types.ExprString(n.Fun); {
			case name == "refusal.Because" && text == "", strings.HasSuffix(name, ".Then") && strings.Trim(text, ". ") == "":
				messages = append(messages, "an empty half of a refusal")
			case name == "errors.New" || name == "fmt.Errorf" || name == "failure":
				// An error that wraps another one gets the next step of that one, or of the operating system.
				if text != "" && !strings.Contains(text, "%w") && !instruction.MatchString(text) {
					messages = append(messages, text)
				}
			}
		case *ast.BlockStmt:
			messages = append(messages, unadvisedExits(n.List)...)
		case *ast.CaseClause:
			messages = append(messages, unadvisedExits(n.Body)...)
		}
		return true
	})
	return messages
}

// unadvisedExits returns what statements print to standard error just before they return an exit code.
func unadvisedExits(list []ast.Stmt) (messages []string) {
	for i := 1; i < len(list); i++ {
		exit, _ := list[i].(*ast.ReturnStmt)
		before, _ := list[i-1].(*ast.ExprStmt)
		if exit == nil || before == nil || !slices.ContainsFunc(exit.Results, isFailure) {
			continue
		}
		if call, ok := before.X.(*ast.CallExpr); ok && toStderr.MatchString(types.ExprString(call)) && !instruction.MatchString(literals(call)) {
			messages = append(messages, types.ExprString(call))
		}
	}
	return messages
}

var (
	toStderr    = regexp.MustCompile(`^fmt\.Fprint\w*\([\w.]*(err|Err),`)
	failureCode = regexp.MustCompile(`^(exit\w+|verb\.Exit\w+|[1-9][0-9]*)$`)
)

func isFailure(e ast.Expr) bool {
	name := types.ExprString(e)
	return failureCode.MatchString(name) && name != "exitOK"
}

// literals joins the strings that are written in the arguments of a call.
func literals(call *ast.CallExpr) (text string) {
	for _, arg := range call.Args {
		ast.Inspect(arg, func(n ast.Node) bool {
			if lit, ok := n.(*ast.BasicLit); ok && lit.Kind == token.STRING {
				s, _ := strconv.Unquote(lit.Value) // The parser has accepted it.
				text += s
			}
			return true
		})
	}
	return text
}

func TestRefusalsNameANextStep(t *testing.T) {
	unused := map[string]bool{}
	for _, parts := range advisedElsewhere {
		for _, part := range parts {
			unused[part] = true
		}
	}
	for _, f := range load(t).files {
		if f.test || !slices.Contains(refusing, f.dir) {
			continue
		}
		for _, message := range unadvised(f.ast) {
			exempt := false
			for part := range unused {
				if strings.Contains("^"+message+"$", part) {
					exempt, unused[part] = true, false
				}
			}
			if !exempt {
				t.Errorf("%s: %q names no next step: write it with refusal.Because and Then", f.name, message)
			}
		}
	}
	for part, is := range unused {
		if is {
			t.Errorf("no message has %q any more: remove it from advisedElsewhere", part)
		}
	}
}

func TestRefusalWithoutANextStepIsFound(t *testing.T) {
	for body, want := range map[string]int{
		`return errors.New("no such thing")`:                                      1,
		`return fmt.Errorf("%s is bad", name)`:                                    1,
		`return failure("%s is bad", name)`:                                       1,
		`return refusal.Because("bad").Then("")`:                                  1,
		`return refusal.Because("").Then("Repair it.")`:                           1,
		`fmt.Fprintln(t.err, "No such thing"); return nil, exitNotFound`:          1,
		`switch { default: fmt.Fprintln(a.stderr, err); return 10 }`:              1,
		`return refusal.Because("bad").Then("Repair it.")`:                        0,
		`return fmt.Errorf("%s is taken: choose another name", name)`:             0,
		`return fmt.Errorf("reading: %w", err)`:                                   0,
		`fmt.Fprintln(a.stderr, "bad"); a.advise("Repair it."); return exitUsage`: 0,
	} {
		file, err := parser.ParseFile(token.NewFileSet(), "f.go", "package p; func f() { "+body+" }", 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := unadvised(file); len(got) != want {
			t.Errorf("%s: found %q, want %d", body, got, want)
		}
	}
}
