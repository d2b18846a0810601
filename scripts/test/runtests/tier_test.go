package main

import (
	"slices"
	"strings"
	"testing"
)

func TestMarksSelectTests(t *testing.T) {
	m := marks{}
	err := m.add("a_test.go", []byte("package a\n\n// It is quick.\n//\n"+shortMark+"\nfunc TestA(t *testing.T) {}\n\n"+
		longMark+"\nfunc TestB(t *testing.T) {}\n\n"+longMark+" .*-5|x/y\nfunc TestC(t *testing.T) {}\n\nfunc TestD(t *testing.T) {}\n"))
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		all, usesDaemons bool
		want             []string
	}{
		{false, true, []string{"-run=^TestA$"}},
		{false, false, []string{"-skip=^TestB$|^TestC$/^(.*-5|x)$/^(y)$"}},
		{true, true, nil},
		{true, false, nil},
	} {
		inTier(t, c.all)
		got, hasTests := testPackage{usesDaemons: c.usesDaemons, marks: m}.selection()
		if !slices.Equal(got, c.want) || !hasTests {
			t.Errorf("%+v: %q, %v", c, got, hasTests)
		}
	}
}

func TestMarkWithoutEffectIsRefused(t *testing.T) {
	for _, text := range []string{
		shortMark + "\n\nfunc TestA(t *testing.T) {}\n",
		shortMark + "\nfunc helper() {}\n",
		markPrefix + "shrot\nfunc TestA(t *testing.T) {}\n",
	} {
		err := marks{}.add("a_test.go", []byte("package a\n\n"+text))
		if err == nil || !strings.Contains(err.Error(), "a_test.go:3") {
			t.Errorf("%q: %v", text, err)
		}
	}
}
