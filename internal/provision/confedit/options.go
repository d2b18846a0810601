package confedit

import (
	"slices"
	"strings"

	"github.com/urbd/urbd/control/config"
)

// Settings returns the options of the resource in a form that does not depend on comments, layout or hosts.
func (f File) Settings() (string, error) {
	r, err := f.decode().meaning()
	if err != nil {
		return "", err
	}
	return settingsOf(r), nil
}

// WithOptions returns the file with the lines of add in its section "options". They take the place of the lines of drop
// if the file has exactly those, and are an addition otherwise. An option that the user has set keeps its value.
func (f File) WithOptions(drop, add []string) (File, error) {
	r, err := f.decode().meaning()
	if err != nil {
		return f, err
	}
	add = slices.DeleteFunc(slices.Clone(add), func(line string) bool {
		name, _, _ := strings.Cut(line, " ")
		return slices.ContainsFunc(r.Options, func(s config.Setting) bool { return s.Option.Name == name })
	})
	e := &editor{decoded: f.decode(), before: r}
	if options := e.section().section("options"); options == nil {
		e.Text = insertInto(e.Text, e.section(), braced("options", e.indent(), add)...)
	} else {
		e.Text = insertInto(e.Text, options, add...)
		e.dropLines(e.section().section("options").span, drop)
	}
	if _, err := e.meaning(); err != nil {
		return f, err
	}
	return f.with(e.Text)
}

// WithNetOptions returns the file with more lines in the resource's section "net".
func (f File) WithNetOptions(add []string) (File, error) {
	e := &editor{decoded: f.decode()}
	if e.section() == nil {
		return f, e.errNoSection()
	}
	if net := e.section().section("net"); net == nil {
		e.Text = insertInto(e.Text, e.section(), braced("net", e.indent(), add)...)
	} else {
		e.Text = insertInto(e.Text, net, add...)
	}
	return f.with(e.Text)
}

// dropLines removes lines that follow each other within a span, whatever their indentation is.
func (e *editor) dropLines(within span, drop []string) {
	lines := strings.SplitAfter(e.Text[within.start:within.end], string(lineBreak(e.Text)))
	isSame := func(line, want string) bool { return strings.TrimSpace(line) == want }
	for i := 0; i+len(drop) <= len(lines); i++ {
		if slices.EqualFunc(lines[i:i+len(drop)], drop, isSame) {
			e.Text = replace(e.Text, within, strings.Join(slices.Delete(lines, i, i+len(drop)), ""))
			return
		}
	}
}
