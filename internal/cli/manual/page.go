package manual

import (
	"bytes"
	"fmt"
	"io"
	"strings"
)

// Page is a man page.
type Page struct {
	Name     string // urbdadm
	Section  int    // 8
	Summary  string // what follows the name in the first line
	Synopsis []string
	Parts    []Part
	See      []string // other pages: urbd.conf(5)
}

// Part is a titled part of a page.
type Part struct {
	Title string
	Text  []string // paragraphs; one that begins with a blank is an example, kept as it is
	Items []Item
}

// Item is a term that is explained.
type Item struct {
	Term string
	Text string
	Sub  []Item // smaller ones below it
}

// man puts the commands and options behind the first part of the page.
func (p *Program) man() *Page {
	page := p.Page
	commands, options := Part{Title: "Commands"}, Part{Title: "Options", Items: itemsOf(p.Options)}
	for _, c := range p.Commands {
		text := c.Help
		if plain := plainOptions(c.Options); plain != "" {
			text += " Options: " + plain + "."
		}
		commands.Items = append(commands.Items, Item{strings.TrimSpace(c.Name + " " + c.Arguments), text, itemsOf(c.Options)})
	}
	page.Parts = append([]Part{page.Parts[0], commands, options}, page.Parts[1:]...)
	return &page
}

// plainOptions lists options that need no explanation.
func plainOptions(options []Option) string {
	var all []string
	for _, o := range options {
		if o.Help == "" && !o.Other {
			all = append(all, o.term())
		}
	}
	return strings.Join(all, ", ")
}

func itemsOf(options []Option) (all []Item) {
	for _, o := range options {
		if o.Help != "" && !o.Other {
			all = append(all, Item{Term: o.term(), Text: o.Help})
		}
	}
	return all
}

func (o *Option) term() string {
	term := "--" + o.Name
	if o.Value != "" && !o.Maybe {
		term += "=" + o.Value
	}
	if o.Short != 0 {
		term = "-" + string(o.Short) + ", " + term
	}
	return term
}

// Write writes the source of the page, for man(1).
func (p *Page) Write(out io.Writer) error {
	r := &roff{}
	r.line(".TH %s %d", strings.ToUpper(p.Name), p.Section)
	r.line(".SH NAME\n%s \\- %s", quote(p.Name), quote(p.Summary))
	r.line(".SH SYNOPSIS")
	for i, s := range p.Synopsis {
		if i > 0 {
			r.line(".br")
		}
		name, rest, _ := strings.Cut(s, " ")
		r.line("\\fB%s\\fR %s", quote(name), quote(rest))
	}
	for _, part := range p.Parts {
		r.part(&part)
	}
	if len(p.See) > 0 {
		r.line(".SH SEE ALSO\n%s", quote(strings.Join(p.See, ", ")))
	}
	_, err := out.Write(r.Bytes())
	return err
}

type roff struct{ bytes.Buffer }

func (r *roff) line(format string, args ...any) { fmt.Fprintf(r, format+"\n", args...) }

func (r *roff) part(p *Part) {
	if len(p.Text) == 0 && len(p.Items) == 0 {
		return
	}
	r.line(".SH %s", quote(strings.ToUpper(p.Title)))
	for _, text := range p.Text {
		if strings.HasPrefix(text, " ") {
			r.line(".PP\n.nf\n.RS\n%s\n.RE\n.fi", quote(text))
		} else {
			r.line(".PP\n%s", quote(text))
		}
	}
	r.items(p.Items)
}

func (r *roff) items(all []Item) {
	for _, i := range all {
		r.line(".TP\n\\fB%s\\fR\n%s", quote(i.Term), quote(i.Text))
		if len(i.Sub) > 0 {
			r.line(".RS")
			r.items(i.Sub)
			r.line(".RE")
		}
	}
}

// quote escapes what roff would interpret: backslashes, hyphens that it would turn into dashes, and lines that begin
// like a request.
func quote(text string) string {
	text = strings.NewReplacer(`\`, `\e`, "-", `\-`).Replace(text)
	lines := strings.Split(text, "\n")
	for i, l := range lines {
		if strings.HasPrefix(l, ".") || strings.HasPrefix(l, "'") {
			lines[i] = `\&` + l
		}
	}
	return strings.Join(lines, "\n")
}
