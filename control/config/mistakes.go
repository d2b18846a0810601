package config

import (
	"fmt"
	"slices"
	"strings"

	"github.com/urbd/urbd/internal/cli/refusal"
	"github.com/urbd/urbd/internal/cli/spelling"
)

// This file tells what was probably meant by a word that the parser does not expect.

// unknownWord fails at a word that is none of the keywords of its place. If we can say what to write
// instead, that advice replaces the long list of keywords. kind is what the message calls them then.
func unknownWord(t token, kind string, keywords []string) {
	if isOutOfItsSection(t, keywords) {
		fail(t.pos, refusal.Because("Parse error: '%s' expected,\n\tbut got %s\n\tThe section '%s' that begins in line %d is still open.",
			kind, t.got(), t.within.keyword, t.within.pos.Line).Then("%s", adviseOnOpenSection(t)))
	}
	advice := adviseOn(t, keywords)
	if advice == "" {
		expected(t, keywords...)
	}
	fail(t.pos, refusal.Because("Parse error: '%s' expected,\n\tbut got %s\n\t%s", kind, t.got(), advice).
		Then("Correct the word. 'man urbd.conf' lists the sections and their options."))
}

// sectionKeywords are the words that begin a section of a resource, or of the file.
var sectionKeywords = []string{"resource", "common", "global", "on", "floating", "volume", "connection", "connection-mesh",
	"options", "net", "disk", "startup", "handlers"}

// isOutOfItsSection reports whether the unexpected word t probably follows a section that lacks its '}'.
func isOutOfItsSection(t token, keywords []string) bool {
	if t.kind != tokWord || t.within.keyword == "" {
		return false
	}
	isTypo := spelling.Nearest(t.text, keywords) != ""
	return slices.Contains(sectionKeywords, t.text) || t.commentedBrace != 0 && !isTypo
}

func adviseOnOpenSection(t token) string {
	switch {
	case t.commentedBrace != 0:
		return fmt.Sprintf("The '}' in line %d is part of a comment, which lasts from '#' to the end of the line. Move it before the '#'.", t.commentedBrace)
	case t.kind == tokEOF:
		return "Add the '}' that closes the section."
	}
	return fmt.Sprintf("Add the '}' that closes it, or move '%s' out of it.", t.text)
}

func adviseOn(t token, keywords []string) string {
	if t.kind != tokWord {
		return ""
	}
	if s, found := sectionOfOption(t.text); found {
		return fmt.Sprintf("'%s' belongs in %s: write %s { %[1]s ...; } in the resource, or in common.", t.text, s, s)
	}
	if meant := spelling.Nearest(strings.ToLower(t.text), keywords); meant != "" {
		return fmt.Sprintf("Did you mean '%s'?", meant)
	}
	for s := range numSections {
		if meant := spelling.Nearest(t.text, optionNames(s, nil)); meant != "" {
			return fmt.Sprintf("Did you mean '%s'? That belongs in %s.", meant, s)
		}
	}
	return ""
}

func sectionOfOption(name string) (Section, bool) {
	for s := range numSections {
		if Find(s, name) != nil {
			return s, true
		}
	}
	return 0, false
}

// adviseOnAddress explains why text is no address, if it looks like the name of a host.
func adviseOnAddress(text string) string {
	if strings.Contains(text, ":") || strings.Trim(text, "0123456789.") == "" {
		return ""
	}
	return fmt.Sprintf("\n\tHost names are not resolved. Write the IP address, which 'getent hosts %s' shows.", text)
}

// adviseOnExpected says what to write where the parser has found t and none of what.
func adviseOnExpected(t token, what []string) string {
	switch {
	case t.kind == tokEOF && slices.Contains(what, "}"):
		return adviseOnOpenSection(t)
	case t.kind == tokEOF:
		return "Complete the last statement: the file ends in the middle of it."
	case t.kind == tokBad:
		return "Remove that character, or put the value between double quotes. A comment begins with '#', and no '=' stands between an option and its value."
	case slices.Contains(what, ";"):
		return "End the statement before this place with ';'. A value that has blanks or ':' in it needs double quotes."
	case t.is(";") && slices.Contains(what, "skip"):
		return "Remove this ';'. None follows a '}'."
	case t.is("}") && slices.Contains(what, "end of file"):
		return "Remove this '}', or an earlier one that closes its section too soon."
	case len(what) > 1:
		return "Write one of the expected words in its place. 'man urbd.conf' explains them."
	case what[0] == ":":
		return "Add the port to the address, as in '192.0.2.1:7789'."
	case len(what[0]) == 1:
		return fmt.Sprintf("Add '%s' before this place.", what[0])
	}
	return fmt.Sprintf("Write what is expected (%s) at this place. 'man urbd.conf' has an example.", what[0])
}

// hostList is a sentence that names the hosts of r.
func (r *Resource) hostList() string {
	var names []string
	for _, h := range r.Hosts {
		names = append(names, h.Name)
	}
	if len(names) == 0 {
		return r.Name + " has no hosts yet."
	}
	return fmt.Sprintf("The hosts of %s are: %s.", r.Name, strings.Join(names, ", "))
}
