package config

import (
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/urbd/urbd/internal/cli/build"
	"github.com/urbd/urbd/internal/cli/refusal"
)

// parser fills a Tree from one file after another. Its methods end with a panic
// of *Error at the first mistake; Parse and Load turn that into an error.
type parser struct {
	lx    *lexer
	tree  *Tree
	files Files
	seen  map[string]bool // The real names of the files that were read already, or are excluded.
	uses  map[string]Pos  // Where each statement that may appear only once was first written; see once.
	depth int             // How deeply the current file is nested in includes.
	bytes int             // The total size of the files read so far.

	warned map[*Option]bool // The unimplemented options for which a warning was given.
}

// maxIncludeDepth ends an include that includes itself under ever new names.
const maxIncludeDepth = 32

// fail ends parsing.
func fail(pos Pos, why *refusal.Error) {
	panic(&Error{Pos: pos, Text: why.Error(), next: why.NextStep()})
}

// catch stores the *Error that ended parsing; every other panic goes on.
func catch(err *error) {
	switch e := recover().(type) {
	case nil:
	case *Error:
		*err = e
	default:
		panic(e)
	}
}

// expected fails because of t.
func expected(t token, what ...string) {
	fail(t.pos, refusal.Because("Parse error: '%s' expected,\n\tbut got %s", strings.Join(what, " | "), t.got()).
		Then("%s", adviseOnExpected(t, what)))
}

func (p *parser) warn(pos Pos, format string, args ...any) {
	p.tree.Warnings = append(p.tree.Warnings, Warning{pos, fmt.Sprintf(format, args...)})
}

// once fails if what, such as "net section 'r0:net'", was used before.
func (p *parser) once(pos Pos, what string) {
	if first, ok := p.uses[what]; ok {
		fail(pos, refusal.Because("conflicting use of %s ...\n%s: %s first used here.", what, first, what).
			Then("Keep only one of the two. If both are needed, merge them or give them different names."))
	}
	p.uses[what] = pos
}

// want steps over punctuation or a keyword.
func (p *parser) want(s string) token {
	t := p.lx.next()
	if !t.is(s) {
		expected(t, s)
	}
	return t
}

// accept steps over s if it comes next.
func (p *parser) accept(s string) bool {
	if p.lx.peek().is(s) {
		p.lx.next()
		return true
	}
	return false
}

// name steps over a bare or quoted string.
func (p *parser) name(what string) token {
	t := p.lx.next()
	if !t.isName() {
		expected(t, what)
	}
	return t
}

// names steps over one or more strings and returns them.
func (p *parser) names(what string) []string {
	out := []string{p.name(what).text}
	for p.lx.peek().isName() {
		out = append(out, p.lx.next().text)
	}
	return out
}

// integer steps over a number from lo to hi.
func (p *parser) integer(what string, lo, hi int) int {
	t := p.lx.next()
	n, err := strconv.Atoi(t.text)
	if t.kind != tokWord || err != nil || t.text[0] == '-' {
		expected(t, what)
	}
	if n < lo || n > hi {
		fail(t.pos, refusal.Because("Parse error: %s from %d to %d expected,\n\tbut got '%d'", what, lo, hi, n).
			Then("Write a number from %d to %d.", lo, hi))
	}
	return n
}

// statement is a keyword of a block with what parses the rest of it, the final
// semicolon or brace included.
type statement struct {
	keyword string
	parse   func(t token)
}

// block parses "{ statements }" after the keyword of a section.
func (p *parser) block(statements []statement) {
	p.want("{")
	for {
		t := p.lx.next()
		if t.is("}") {
			return
		}
		if t.is("skip") {
			p.lx.skipBraces(t.pos)
			continue
		}
		p.dispatch(t, statements, "}")
	}
}

func (p *parser) dispatch(t token, statements []statement, end string) {
	if t.kind == tokWord {
		for _, s := range statements {
			if s.keyword == t.text {
				s.parse(t)
				return
			}
		}
	}
	var all []string
	for _, s := range statements {
		if !strings.HasPrefix(s.keyword, "_") {
			all = append(all, s.keyword)
		}
	}
	unknownWord(t, "a keyword", append(all, "skip", end))
}

// file parses the whole of one file.
func (p *parser) file(name string, src []byte) {
	outer := p.lx
	defer func() { p.lx = outer }()
	p.lx = newLexer(name, src)
	statements := p.topLevel()
	for {
		t := p.lx.next()
		switch {
		case t.kind == tokEOF:
			return
		case t.is("skip"):
			p.lx.skipBraces(t.pos)
		default:
			p.dispatch(t, statements, "end of file")
		}
	}
}

func (p *parser) topLevel() []statement {
	all := []statement{
		{"global", p.global},
		{"common", p.common},
		{"resource", p.resource},
		{"include", p.include},
	}
	for _, r := range requirements {
		all = append(all, statement{"require-drbd-module-version-" + r.name, func(token) { p.require(r) }})
	}
	return all
}

// requirement is a way to compare with build.Module.
type requirement struct {
	name, sign string
	met        func(order int) bool // Its argument is the result of comparing build.Module with the required version.
}

var requirements = []requirement{
	{"eq", "==", func(o int) bool { return o == 0 }}, {"ne", "!=", func(o int) bool { return o != 0 }},
	{"gt", ">", func(o int) bool { return o > 0 }}, {"ge", ">=", func(o int) bool { return o >= 0 }},
	{"lt", "<", func(o int) bool { return o < 0 }}, {"le", "<=", func(o int) bool { return o <= 0 }},
}

// require parses a demand on the version of DRBD's kernel module.
func (p *parser) require(r requirement) {
	t := p.name("version x.y.z")
	asked, ok := build.ParseRelease(t.text)
	if !ok {
		expected(t, "version x.y.z")
	}
	p.want(";")
	have := build.Module()
	if !r.met(slices.Compare(have[:], asked[:])) {
		fail(t.pos, refusal.Because("This configuration is for a DRBD module of version %s %s.\n\turbd stands for version %v.", r.sign, t.text, have).
			Then("Check that docs/moving-from-drbd.md allows for what this configuration needs, and then remove the line."))
	}
}

func (p *parser) include(token) {
	t := p.name("file name or pattern")
	p.want(";")
	pattern := t.text
	if !filepath.IsAbs(pattern) {
		pattern = filepath.Join(filepath.Dir(p.lx.file), pattern)
	}
	if !strings.ContainsAny(pattern, "*?[") {
		p.includeFile(t, pattern, true)
		return
	}
	names, err := p.files.Glob(pattern)
	if err != nil {
		fail(t.pos, refusal.Because("Failed to expand include pattern '%s': %v", t.text, err).
			Then("Correct the pattern. It is written as in a shell, such as '/etc/urbd.d/*.res'."))
	}
	for _, name := range names {
		p.includeFile(t, name, false)
	}
}

// includeFile parses a file unless it was parsed before. One that a pattern
// found may have vanished since.
func (p *parser) includeFile(t token, name string, must bool) {
	key := realName(p.files, name)
	if p.seen[key] {
		return
	}
	p.seen[key] = true
	if p.depth >= maxIncludeDepth {
		fail(t.pos, refusal.Because("Includes are nested more than %d deep", maxIncludeDepth).
			Then("Remove the 'include' by which a file includes itself, or include the files from the main file."))
	}
	src, err := p.readNamed(t.pos, name)
	if err != nil {
		if must {
			fail(t.pos, refusal.Because("Failed to open include file '%s'.\n\t%v", t.text, err).
				Then("Make %s a file that can be read, or correct the name. A relative name begins at the folder of this file.", name))
		}
		return
	}
	p.depth++
	p.file(name, src)
	p.depth--
}

func (p *parser) global(t token) {
	p.once(t.pos, "global section 'global'")
	g := &Global{Pos: t.pos, MinorCount: -1, DialogRefresh: -1, CmdTimeout: [3]int{-1, -1, -1}}
	p.tree.Global = g
	flag := func(to *bool) func(token) {
		return func(token) { *to = true; p.want(";") }
	}
	number := func(to *int, lo, hi int) func(token) {
		return func(t token) { *to = p.integer(t.text, lo, hi); p.want(";") }
	}
	p.block([]statement{
		{"disable-ip-verification", flag(&g.DisableIPVerification)},
		{"udev-always-use-vnr", flag(&g.UdevAlwaysUseVNR)},
		{"minor-count", number(&g.MinorCount, 1, 255)},
		{"dialog-refresh", func(t token) {
			p.warn(t.pos, "'dialog-refresh' has no effect: urbd shows no dialog at boot")
			number(&g.DialogRefresh, 0, 600)(t)
		}},
		{"usage-count", p.usageCount},
		{"cmd-timeout-short", number(&g.CmdTimeout[0], 0, 900)},
		{"cmd-timeout-medium", number(&g.CmdTimeout[1], 0, 900)},
		{"cmd-timeout-long", number(&g.CmdTimeout[2], 0, 900)},
	})
}

func (p *parser) usageCount(token) {
	t := p.name("yes | no | ask")
	if t.text != "yes" && t.text != "no" && t.text != "ask" {
		expected(t, "yes", "no", "ask")
	}
	if t.text != "no" {
		p.warn(t.pos, "'usage-count %s' has no effect: urbd reports to nobody", t.text)
	}
	p.tree.Global.UsageCount = t.text
	p.want(";")
}

func (p *parser) common(t token) {
	p.once(t.pos, "resource section 'common'")
	p.tree.Common = p.commonBody(t, "common")
}

func (p *parser) commonBody(t token, owner string) *Common {
	c := &Common{Pos: t.pos}
	p.block(append(p.sectionStatements(&c.Sections, owner), p.protocol(&c.Sections, owner)))
	return c
}
