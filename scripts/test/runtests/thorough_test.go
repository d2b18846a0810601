package main

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// A name in a list leaves out all tests of that name, in whichever package.
func TestEachThoroughTestExistsOnce(t *testing.T) {
	out, err := exec.Command("grep", "-rhoE", "--include=*_test.go", "--exclude-dir=out", `^func Test\w+`, "../../..").Output()
	if err != nil {
		t.Fatal(err)
	}
	declared := map[string]int{}
	for word := range strings.FieldsSeq(string(out)) {
		declared[word]++
	}
	for _, entry := range slices.Concat(thoroughUnits, thoroughGuests, thoroughNewer) {
		if name, _, _ := strings.Cut(entry, "/"); declared[name] != 1 {
			t.Errorf("%d tests are called %s", declared[name], name)
		}
	}
}

func TestLeftOut(t *testing.T) {
	if got, want := leftOut([]string{"TestA", "TestB/.*-5"}), "-skip=^TestA$|^TestB$/^.*-5$"; got != want {
		t.Errorf("%s, want %s", got, want)
	}
	isThorough = true
	defer func() { isThorough = false }()
	if got := leftOut([]string{"TestA"}, "TestC"); got != "-skip=^TestC$" {
		t.Errorf("a thorough run has %s", got)
	}
}
