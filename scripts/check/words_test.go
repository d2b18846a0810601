package check

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// Readers search for the field's terms. These tests keep out the words that urbd once used in their place.

// retiredWords maps the forms of a word to the term that replaces it.
var retiredWords = map[string]string{
	"bequest bequests bequeath": "handover file",
	"comeback comebacks":        "reattach",
	"courtesy":                  "throttle",
	"errand errands":            "one-off job",
	"excused":                   "excluded from quorum, or exempt",
	"grudge":                    "flap damping",
	"guessed":                   "crash-dirty",
	"heir heirs":                "successor",
	"informant informants":      "current voter",
	"learner learners":          "backfiller",
	"mend mends mended mending mender unmended": "repair",
	"notebook notebooks":                        "request journal",
	"parting partings":                          "divergence",
	"patience":                                  "timeout or grace period",
	"pledge pledges pledged":                    "persist Outdated",
	"rot rots rotted rotting rotten":            "corruption",
	"sighting sightings":                        "high-water mark",
	"stopgap stopgaps":                          "unstable source",
	"tally tallies":                             "sequence number or counter",
	"tend tends tended tending":                 "maintain",
}

const maxGlossaryEntries = 25

var (
	// key matches what programs depend on, and so keeps its spelling: one word in quotes or backticks, a flag, or a name
	// with underscores.
	key = regexp.MustCompile("\"[^\" \n]+\"|`[^` \n]+`|--[a-z-]+|\\b[a-z0-9]+(_[a-z0-9]+)+\\b|\\b[A-Z0-9]+(_[A-Z0-9]+)+\\b")
	// word matches a word, also inside an identifier.
	word = regexp.MustCompile(`[A-Z]?[a-z][a-z0-9]*`)
)

// fixedTexts lists the texts that keep a retired word, and says why.
var fixedTexts = map[string][]string{
	"scripts may read this label in the output of a scrub":        {"mended: "},
	"users' Prometheus rules may name this alert and label value": {"UrbdScrubHasMended", "result: mended"},
}

// retiredIn returns the retired words of a line, each with its replacement.
func retiredIn(line string, replacements map[string]string) (found []string) {
	lower := strings.ToLower(line)
	isSuspect := false
	for form := range replacements {
		isSuspect = isSuspect || strings.Contains(lower, form)
	}
	if !isSuspect {
		return nil
	}
	for _, w := range word.FindAllString(key.ReplaceAllString(line, " "), -1) {
		if term := replacements[strings.ToLower(w)]; term != "" {
			found = append(found, w+": write "+term)
		}
	}
	return found
}

func replacementsByForm() map[string]string {
	replacements := map[string]string{}
	for forms, term := range retiredWords {
		for form := range strings.FieldsSeq(forms) {
			replacements[form] = term
		}
	}
	return replacements
}

func TestNoRetiredWord(t *testing.T) {
	tr, replacements, used := load(t), replacementsByForm(), map[string]bool{}
	for _, name := range tr.names {
		if strings.Contains(name, "testdata/") || name == "scripts/check/words_test.go" || strings.HasSuffix(name, "go.sum") {
			continue
		}
		data, err := os.ReadFile(filepath.Join(tr.top, name))
		if err != nil {
			t.Fatal(err)
		}
		text := strings.ReplaceAll(name, "_", " ") + "\n" + string(data) // The file's name is line 0.
		for _, texts := range fixedTexts {
			for _, fixed := range texts {
				used[fixed] = used[fixed] || strings.Contains(text, fixed)
				text = strings.ReplaceAll(text, fixed, "")
			}
		}
		for i, line := range strings.Split(text, "\n") {
			for _, complaint := range retiredIn(line, replacements) {
				t.Errorf("%s:%d: %s", name, i, complaint)
			}
		}
	}
	for fixed, isUsed := range used {
		if !isUsed {
			t.Errorf("no file has %q: delete it from fixedTexts", fixed)
		}
	}
}

func TestRetiredWordsAreFound(t *testing.T) {
	for line, want := range map[string]int{
		"const dialPatience = 5":               1,
		"// Rot is mended from another disk.":  2,
		`log("the block is rotten")`:           1,
		"Mended int `json:\"mended\"`":         1,
		"Repaired int `json:\"mended\"`":       0,
		"urbd_checksum_mended_blocks_total":    0,
		"the protocol recommends that theirs":  0,
		"set `URBD_EVENTS_PATIENCE` or --mend": 0,
	} {
		if got := retiredIn(line, replacementsByForm()); len(got) != want {
			t.Errorf("%s: found %q, want %d", line, got, want)
		}
	}
}

func TestGlossaryIsShort(t *testing.T) {
	if entries := tableBelow(t, "docs/glossary.md", "Glossary"); len(entries) > maxGlossaryEntries {
		t.Errorf("the glossary has %d entries, more than %d: use the field's terms", len(entries), maxGlossaryEntries)
	}
}
