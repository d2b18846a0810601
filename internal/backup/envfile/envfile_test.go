package envfile

import (
	"errors"
	"os"
	"strings"
	"testing"
)

// read returns the variables of a text as NAME=VALUE with a | between them, and all errors.
func read(t *testing.T, text string) (string, error) {
	t.Chdir(t.TempDir())
	t.Setenv("HOME", "/home/me")
	for name, content := range map[string]string{"keys": text, "secret": "barley\n", "common": "B=b\n"} {
		if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	variables, err := Read("keys")
	var all []string
	for _, v := range variables {
		all, err = append(all, v.Name+"="+v.Value), errors.Join(err, v.Err)
	}
	return strings.Join(all, "|"), err
}

func TestFileMeansWhatItDoesToAShell(t *testing.T) {
	for text, want := range map[string]string{
		`A=a/b+c=#~`:                `A=a/b+c=#~`,
		`A=`:                        `A=`,
		`A=abc # my key`:            `A=abc`,
		`A={a,b}*[x]?!%^`:           `A={a,b}*[x]?!%^`,
		`export A="a b" # my key`:   `A=a b`,
		`A='$x;"\'`:                 `A=$x;"\`,
		`export A="a";`:             `A=a`,
		`export A=1 B=2; C=3`:       `A=1|B=2|C=3`,
		"A=1\nexport A\nexport B":   `A=1`,
		"export A\nA=1":             `A=1`,
		"set -a\nA=1\nset +a":       `A=1`,
		`declare -x A="1"`:          `A=1`,
		`readonly A=1`:              `A=1`,
		"A=1\nB=2\nunset A\nB+=3":   `B=23`,
		`A=$HOME/key`:               `A=/home/me/key`,
		`A=~/key`:                   `A=/home/me/key`,
		`A=a\ b\$c`:                 `A=a b$c`,
		`A="a\"b\$c\d"'e'`:          `A=a"b$c\de`,
		`A=$'a\tb'`:                 "A=a\tb",
		`A=sesame$`:                 `A=sesame$`,
		"A=1\nB=\"${A}2\"":          `A=1|B=12`,
		`A=${NOT_SET:-a}`:           `A=a`,
		`: "${NOT_SET:=a}"`:         `NOT_SET=a`,
		"A='one\n two'":             "A=one\n two",
		"export A=1 \\\r\n B=2\r\n": `A=1|B=2`,
		"# keys\rA=1\rB=2\r":        `A=1|B=2`,
		"\ufeffA=1":                 `A=1`,
		"\xff\xfeA\x00=\x001\x00":   `A=1`,
		"# Schl\xfcssel\nA=\xe4ä":   "A=\xe4ä",
		`A="$(cat secret)"`:         `A=barley`,
		`A=$(<secret)`:              `A=barley`,
		"A=`cat secret`":            `A=barley`,
		"source ./common\nA=$B":     `B=b|A=b`,
		"PATHS=(/etc /srv)\nA=1":    `A=1`,

		"#!/bin/bash\nset -euo pipefail\nA=1": `A=1`,
	} {
		if got, err := read(t, text); got != want || err != nil {
			t.Errorf("%q gives %q, %v; want %q", text, got, err, want)
		}
	}
}

func TestUnclearLineIsNamedAndNothingIsRun(t *testing.T) {
	for _, line := range []string{
		`sesame`, `A = sesame`, `A=open sesame`, `export A=open sesame`, `A='sesame`, `A=open$sesame`, `A="open$$sesame"`, `A=open$1sesame`,
		`A=open$@sesame`, `A=open$*sesame`, `A=open$#sesame`, `A=open$?sesame`, `A=open$!sesame`, `A=open$-sesame`, `A=open$0sesame`,
		`A=sesame&`, `A=open;sesame`, `A=open|sesame`, `A=sesame>made`, `A=open(sesame`, `set A=sesame`, `declare -u A=sesame`, `$env:A="sesame"`,
		`touch made`, `A=$(touch made)`, "A=`touch made`", `A=<(touch made)`, `A=$(cat secret >made)`, `A=$(cat absent)`, `X=$(touch made); A=$X; unset X`,
	} {
		got, err := read(t, "B=1\n"+line+"\n")
		if err == nil || !strings.Contains(err.Error(), "line 2 of keys") || strings.Contains(err.Error(), "sesame") {
			t.Errorf("%s gives %q, %v", line, got, err)
		}
		if _, err := os.Stat("made"); err == nil {
			t.Errorf("%s has been run", line)
		}
	}
	if _, err := read(t, ". ./keys"); err == nil || !strings.Contains(err.Error(), "includes itself") {
		t.Errorf("a loop gives %v", err)
	}
}
