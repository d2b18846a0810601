package main

import (
	"fmt"
	"html"
	"io"
	"slices"
	"strings"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/cli/refusal"
)

// help prints the list of commands, or the usage of one.
func (t *tool) help(args []string) int {
	if ok, err := t.manual().Serve(args, t.out); ok {
		if err != nil {
			return t.fail(err)
		}
		return exitOK
	}
	if len(args) > 0 {
		if cmd := findCommand(args[0]); cmd != nil {
			t.usage(t.out, cmd)
			t.explain(cmd)
			return exitOK
		}
	}
	fmt.Fprintf(t.out, "%s - Configure urbd, DRBD in userspace.\n\nUSAGE: %s command {arguments} [options]\n\nCommands:\n", t.name, t.name)
	for i := range commands {
		if c := &commands[i]; !c.hidden {
			wrapWords(t.out, "    ", "        ", strings.Fields(c.name+" - "+c.summary))
		}
	}
	fmt.Fprintf(t.out, "\nUse '%s help command' for command-specific help.\n\n", t.name)
	if len(args) > 0 {
		return t.refuse(exitUsage, refusal.Because("unknown command").Then("%s", t.adviseOnCommand(args[0])))
	}
	return exitOK
}

// usage prints one command with its options and examples.
func (t *tool) usage(w io.Writer, c *command) {
	wrapWords(w, "", "    ", append(strings.Fields(t.name+" "+c.name), "- "+c.summary))
	fmt.Fprintf(w, "\nUSAGE: %s %s %s\n", t.name, c.name, c.argumentText())
	var words []string
	if c.setDefaults {
		words = append(words, "[--set-defaults]")
	}
	for _, o := range c.optionList() {
		words = append(words, optionUsage(&o))
	}
	for _, f := range c.flags {
		words = append(words, []string{"[--" + f.name + "]", "[--" + f.name + "=...]", "[--" + f.name + "=...]"}[f.arg])
	}
	if len(words) > 0 {
		wrapWords(w, "    ", "    ", words)
	}
	if len(c.examples) > 0 {
		fmt.Fprintln(w, "\nEXAMPLES:")
		for _, e := range c.examples {
			fmt.Fprintf(w, "    %s %s\n", t.name, e)
		}
	}
}

// explain says what the options of a command do.
func (t *tool) explain(c *command) {
	title := "\nOPTIONS:\n"
	for _, o := range c.manual().Options {
		fmt.Fprint(t.out, title)
		wrapWords(t.out, "    ", "        ", append([]string{"--" + o.Name + ":"}, strings.Fields(o.Help)...))
		title = ""
	}
}

func (c *command) argumentText() string {
	if c.all {
		return "{ {resource} | all }"
	}
	var out []string
	for _, a := range c.args {
		out = append(out, "{"+a+"}")
	}
	return strings.Join(out, " ")
}

func optionUsage(o *genl.Option) string {
	symbols := "{" + strings.Join(o.SymbolNames(), "|") + "}"
	numbers := fmt.Sprintf("(%d ... %d)", o.Min, o.Max)
	value := map[genl.OptionKind]string{
		genl.Numeric: numbers, genl.Boolean: "{yes|no}", genl.Handler: symbols,
		genl.String: "<str>", genl.NumericOrSymbol: symbols + "|" + numbers,
	}[o.Kind]
	return "[--" + o.Name + "=" + value + "]"
}

// wrapWords prints words, as many to a line as fit into 80 columns.
func wrapWords(w io.Writer, first, more string, words []string) {
	line, empty := first, true
	for _, word := range words {
		if !empty && len(line)+1+len(word) > 80 {
			fmt.Fprintln(w, line)
			line, empty = more, true
		}
		if !empty {
			line += " "
		}
		line, empty = line+word, false
	}
	fmt.Fprintln(w, line)
}

// xmlHelp prints the form that LINSTOR builds its option database from.
func (t *tool) xmlHelp(args []string) int {
	var cmd *command
	if len(args) > 0 {
		cmd = findCommand(args[0])
	}
	if cmd == nil {
		return t.refuse(exitUsage, refusal.Because("unknown command").Then("Name one of the commands that '%s help' lists.", t.name))
	}
	fmt.Fprintf(t.out, "<command name=\"%s\">\n\t<summary>%s</summary>\n", cmd.name, html.EscapeString(cmd.summary))
	if cmd.all {
		fmt.Fprint(t.out, "\t<group>\n\t\t<argument>resource</argument>\n\t\t<argument>all</argument>\n\t</group>\n")
	} else {
		for _, a := range cmd.args {
			fmt.Fprintf(t.out, "\t<argument>%s</argument>\n", a)
		}
	}
	if cmd.setDefaults {
		fmt.Fprint(t.out, "\t<option name=\"set-defaults\" type=\"flag\">\n\t</option>\n")
	}
	for _, o := range cmd.optionList() {
		t.xmlOption(&o)
	}
	for _, f := range cmd.flags {
		if !slices.Contains([]string{"overwrite-data-of-peer", "watch", "keep-record", "only-key", "keep-data"}, f.name) { // DRBD lists no such
			fmt.Fprintf(t.out, "\t<option name=\"%s\" type=\"%s\">\n\t</option>\n", f.name, []string{"flag", "string", "string"}[f.arg])
		}
	}
	fmt.Fprint(t.out, "</command>\n")
	return exitOK
}

func (t *tool) xmlOption(o *genl.Option) {
	kind := []string{"numeric", "boolean", "handler", "string", "numeric-or-symbol"}[o.Kind]
	fmt.Fprintf(t.out, "\t<option name=\"%s\" type=\"%s\">\n", o.Name, kind)
	element := func(name string, value any) { fmt.Fprintf(t.out, "\t\t<%s>%v</%s>\n", name, value, name) }
	switch o.Kind {
	case genl.Numeric:
		element("min", o.Min)
		element("max", o.Max)
		element("default", o.Default)
		prefix := "1"
		if o.Prefix != 0 {
			prefix = string(o.Prefix)
		}
		element("unit_prefix", prefix)
	case genl.Boolean:
		element("default", []string{"no", "yes"}[o.Default])
	case genl.Handler:
		for _, s := range o.Symbols {
			element("handler", s.Name)
		}
	case genl.NumericOrSymbol:
		element("min", o.Min)
		element("max", o.Max)
		element("default", o.Symbols[o.Default].Name)
		for _, s := range o.Symbols {
			element("symbol", s.Name)
		}
	}
	if o.Unit != "" {
		element("unit", o.Unit)
	}
	fmt.Fprint(t.out, "\t</option>\n")
}
