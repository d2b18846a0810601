// Package envfile reads a file of variables as a shell would that sources it, and runs no program.
//
// It knows assignments, export, declare, readonly, unset, set and source. A value may use quotes, ~, variables and $(cat FILE).
// The files hold secrets, so an error names a line and shows none of its text.
package envfile

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"unicode/utf8"

	"mvdan.cc/sh/v3/expand"
	"mvdan.cc/sh/v3/syntax"

	"github.com/urbd/urbd/internal/textfile"
)

// A Variable is the last value that a file gives to a name.
type Variable struct {
	Name, Value string
	Err         error // It says why the value is unknown. That matters only to a caller that needs the variable.
}

// Read returns the variables of a file, whether or not they are exported.
func Read(path string) ([]Variable, error) {
	var s shell
	err := s.source(path, 0)
	return s.variables, err
}

// ReadSecret returns the content of a short file or pipe, without a byte-order mark. It need not be UTF-8.
func ReadSecret(path string) (string, error) {
	const longest = 64 << 10
	file, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer file.Close()
	text, err := io.ReadAll(io.LimitReader(textfile.NewReader(file), longest+1))
	if err == nil && len(text) > longest {
		err = fmt.Errorf("%s is longer than 64 KiB. If it is the right file, give the repository a shorter password with 'restic key add'", path)
	}
	return string(text), err
}

// A shell has the variables that have been set so far. It is the expand.WriteEnviron of their values.
type shell struct {
	variables []Variable
	unknown   error // It is the Err of a variable that the present expansion has used.
}

var errCommand = errors.New("is not understood, and no command in the file is run. Write it as NAME='VALUE'")

func (s *shell) source(path string, depth int) error {
	const deepest = 8
	if depth > deepest {
		return fmt.Errorf("%s includes itself. Remove that line", path)
	}
	text, err := ReadSecret(path)
	if err != nil {
		return err
	}
	if strings.Contains(text, "\x00") {
		return fmt.Errorf("%s is no text. Save it as UTF-8", path)
	}
	text = strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(text)
	file, err := syntax.NewParser().Parse(strings.NewReader(escapeBytes(text)), "")
	if failure, hasLine := errors.AsType[syntax.ParseError](err); hasLine {
		return fmt.Errorf("line %d of %s %w", failure.Pos.Line(), path, errCommand)
	} else if err != nil {
		return fmt.Errorf("%s %w", path, errCommand)
	}
	for _, statement := range file.Stmts {
		where := fmt.Sprintf("line %d of %s", statement.Pos().Line(), path)
		err := s.execute(statement, where, depth)
		if err == errCommand {
			return fmt.Errorf("%s %w", where, err)
		} else if err != nil {
			return err
		}
	}
	return nil
}

func (s *shell) execute(statement *syntax.Stmt, where string, depth int) error {
	if statement.Background || statement.Negated || len(statement.Redirs) > 0 {
		return errCommand
	}
	switch command := statement.Cmd.(type) {
	case *syntax.DeclClause:
		return s.assign(command.Args, where)
	case *syntax.CallExpr:
		if len(command.Args) == 0 {
			return s.assign(command.Assigns, where)
		} else if len(command.Assigns) == 0 {
			return s.builtin(command.Args[0].Lit(), command.Args[1:], where, depth)
		}
	}
	return errCommand
}

func (s *shell) builtin(name string, args []*syntax.Word, where string, depth int) error {
	switch {
	case name == "set" && len(args) > 0 && strings.IndexAny(args[0].Lit(), "-+") == 0: // No option changes a value.
	case name == "unset":
		for _, arg := range args {
			s.variables = slices.DeleteFunc(s.variables, func(v Variable) bool { return v.Name == arg.Lit() })
		}
	case name == ":": // Its arguments set defaults, as in ${NAME:=VALUE}.
		for _, arg := range args {
			if _, err := s.expand(arg, where); err != nil {
				return err
			}
		}
	case (name == "source" || name == ".") && len(args) == 1:
		path, err := s.expand(args[0], where)
		if err != nil {
			return err
		}
		return s.source(path, depth+1)
	default:
		return errCommand
	}
	return nil
}

func (s *shell) assign(assignments []*syntax.Assign, where string) error {
	for _, a := range assignments {
		switch {
		case a.Name == nil && slices.Contains([]string{"-x", "-r", "-g", "-rx", "-xr", "-gx", "-a", "--"}, a.Value.Lit()):
		case a.Name == nil || a.Index != nil:
			return errCommand
		case a.Array != nil: // A shell passes no array on to a program.
		case a.Naked:
			v, isSet := s.lookUp(a.Name.Value)
			if !isSet { // In "export A=two words", the second word is a part of a value that lacks its quotes.
				v.Err = fmt.Errorf("%s exports a name that has no value. If that word belongs to a value, put the value in single quotes", where)
			}
			if isSet || slices.ContainsFunc(assignments, func(a *syntax.Assign) bool { return !a.Naked }) {
				s.set(v)
			}
		default:
			v := Variable{Name: a.Name.Value}
			v.Value, v.Err = s.expand(a.Value, where)
			if a.Append {
				before, _ := s.lookUp(v.Name)
				v.Value, v.Err = before.Value+v.Value, errors.Join(before.Err, v.Err)
			}
			s.set(v)
		}
	}
	return nil
}

// expand refuses a variable that is not set. A shell would leave it out, and so cut a password short that has a $ in it.
func (s *shell) expand(word *syntax.Word, where string) (string, error) {
	s.unknown = nil
	value, err := expand.AssignValue(&expand.Config{Env: s, NoUnset: true, CmdSubst: s.substitute}, word)
	_, isUnset := errors.AsType[expand.UnsetParameterError](err)
	failure, isUnreadable := errors.AsType[*os.PathError](err)
	switch {
	case s.unknown != nil:
		return "", s.unknown
	case isUnset:
		return "", fmt.Errorf("%s uses a variable that is not set. If the $ belongs to the value, put the value in single quotes", where)
	case isUnreadable:
		return "", fmt.Errorf("%s: %w", where, failure)
	case err != nil:
		return "", fmt.Errorf("the value in %s needs a shell, and no command in the file is run. Write the value out in single quotes", where)
	}
	return unescapeBytes(value), nil
}

// substitute knows $(cat FILE) and $(<FILE).
func (s *shell) substitute(out io.Writer, c *syntax.CmdSubst) error {
	if len(c.Stmts) != 1 {
		return errCommand
	}
	var name *syntax.Word
	statement := c.Stmts[0]
	call, isCall := statement.Cmd.(*syntax.CallExpr)
	switch {
	case isCall && len(statement.Redirs) == 0 && len(call.Args) == 2 && call.Args[0].Lit() == "cat":
		name = call.Args[1]
	case statement.Cmd == nil && len(statement.Redirs) == 1 && statement.Redirs[0].Op == syntax.RdrIn:
		name = statement.Redirs[0].Word
	default:
		return errCommand
	}
	path, err := expand.AssignValue(&expand.Config{Env: s, NoUnset: true}, name)
	if err != nil {
		return err
	}
	text, err := ReadSecret(unescapeBytes(path))
	if err == nil {
		_, err = io.WriteString(out, text)
	}
	return err
}

func (s *shell) index(name string) int {
	return slices.IndexFunc(s.variables, func(v Variable) bool { return v.Name == name })
}

// lookUp falls back to the environment of this process, and to the name of the host, which bash knows without exporting it.
func (s *shell) lookUp(name string) (_ Variable, isSet bool) {
	if i := s.index(name); i >= 0 {
		return s.variables[i], true
	}
	value, isSet := os.LookupEnv(name)
	if !isSet && name == "HOSTNAME" {
		host, err := os.Hostname()
		return Variable{name, host, err}, true
	}
	return Variable{Name: name, Value: value}, isSet && name != "_"
}

func (s *shell) set(v Variable) {
	if i := s.index(v.Name); i >= 0 {
		s.variables[i] = v
	} else {
		s.variables = append(s.variables, v)
	}
}

func (s *shell) Get(name string) expand.Variable {
	v, isSet := s.lookUp(name)
	if !isSet {
		return expand.Variable{}
	}
	if v.Err != nil {
		s.unknown = v.Err
	}
	return expand.Variable{Set: true, Kind: expand.String, Str: v.Value}
}

func (s *shell) Set(name string, v expand.Variable) error {
	s.set(Variable{Name: name, Value: unescapeBytes(v.String())})
	return nil
}

func (s *shell) Each(yield func(string, expand.Variable) bool) {
	for _, v := range s.variables {
		if !yield(v.Name, s.Get(v.Name)) {
			return
		}
	}
}

// The parser takes only UTF-8. Any other byte, as in a file in Latin-1, passes through it as a character for private use.
const firstEscape = 0x10fe00

func escapeBytes(text string) string {
	var escaped strings.Builder
	for i, r := range text {
		if r == utf8.RuneError && !strings.HasPrefix(text[i:], string(r)) {
			r = firstEscape + rune(text[i])
		}
		escaped.WriteRune(r)
	}
	return escaped.String()
}

func unescapeBytes(text string) string {
	for b := utf8.RuneSelf; b <= 0xff; b++ {
		text = strings.ReplaceAll(text, string(rune(firstEscape+b)), string([]byte{byte(b)}))
	}
	return text
}
