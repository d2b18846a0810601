package e2e

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// section is the part of a page of the manual from one heading to the next.
type section struct {
	heading string
	steps   []step
}

// step is something that the reader of a page does. Exactly one of command, change and file is set.
type step struct {
	node, command string
	output        []string // The lines that stand below the command.

	change string // A block of the kind "diff": a change of the resource's file.
	file   string // A block of the kind "ini": the job file of fio.
}

var (
	prompt      = regexp.MustCompile(`^([a-z]+)[#$] (.*)$`)
	blockOrHead = regexp.MustCompile("(?ms)^```(\\w*)\n(.*?)^```$|^#+ ([^\n]*)$")
)

// sectionsOf returns those sections of a page that have steps.
func sectionsOf(t *testing.T, page string) (all []section) {
	t.Helper()
	text, err := os.ReadFile("../../../docs/" + page)
	if err != nil {
		t.Fatal(err)
	}
	var heading string
	for _, m := range blockOrHead.FindAllStringSubmatch(string(text), -1) {
		if m[3] != "" {
			heading = m[3]
			continue
		}
		for _, s := range stepsOf(m[1], m[2]) {
			if len(all) == 0 || all[len(all)-1].heading != heading {
				all = append(all, section{heading: heading})
			}
			last := &all[len(all)-1]
			last.steps = append(last.steps, s)
		}
	}
	return all
}

// stepsOf returns the steps in a block of code. Of a block without a kind, only the lines with a prompt are commands.
func stepsOf(kind, block string) (steps []step) {
	switch kind {
	case "diff":
		return []step{{change: block}}
	case "ini":
		return []step{{file: block}}
	}
	for line := range strings.SplitSeq(block, "\n") {
		if m := prompt.FindStringSubmatch(line); m != nil {
			steps = append(steps, step{node: m[1], command: m[2]})
		} else if len(steps) > 0 && line != "" && line != "..." {
			last := &steps[len(steps)-1]
			last.output = append(last.output, strings.TrimSuffix(line, " yes"))
		}
	}
	return steps
}

// applyChange returns text with a change of the manual made. A line "..." separates the parts of a change, and each
// part has to fit in exactly one place.
func applyChange(t *testing.T, text, change string) string {
	t.Helper()
	for part := range strings.SplitSeq(change, "...\n") {
		var before, after string
		for line := range strings.Lines(part) {
			if line[0] != '+' {
				before += line[1:]
			}
			if line[0] != '-' {
				after += line[1:]
			}
		}
		if n := strings.Count(text, before); n != 1 {
			t.Fatalf("these lines of the manual:\n%sare %d times in the file:\n%s", before, n, text)
		}
		text = strings.Replace(text, before, after, 1)
	}
	return text
}
