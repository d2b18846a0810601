package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const top = "../../.."

// A job is run too rarely for anybody to notice that its row has gone stale.
func TestJobsNameWhatExists(t *testing.T) {
	for _, j := range jobs {
		text := strings.Join(j.commands, " ")
		declared := []string{"$PWD"}
		defaults := map[string]string{}
		for _, v := range j.variables {
			declared, defaults[v.name] = append(declared, "$"+v.name), v.byDefault
			if !slices.Contains(reference.FindAllString(text, -1), "$"+v.name) && v != kernel && v.name != "KUBE_BIN" {
				t.Errorf("%s: no command uses the variable %s", j.name, v.name)
			}
		}
		for _, name := range reference.FindAllString(text, -1) {
			if !slices.Contains(declared, name) {
				t.Errorf("%s: a command uses %s, which is not among the variables", j.name, name)
			}
		}
		for _, arg := range expand(text, defaults) {
			if strings.HasPrefix(arg, "./") || strings.HasPrefix(arg, "scripts/") {
				dir, _, _ := strings.Cut(arg, "/...")
				if _, err := os.Stat(filepath.Join(top, dir)); err != nil {
					t.Errorf("%s: %v", j.name, err)
				}
			}
		}
	}
}

func TestLongRunsAJob(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("FROM_ENVIRONMENT", "e")
	real := jobs
	t.Cleanup(func() { jobs = real })
	jobs = []job{{
		name:      "files",
		variables: []variable{{"ONE", ""}, {"MANY", ""}, {"DEFAULT", "d"}, {"FROM_ENVIRONMENT", ""}, {"FILE", ""}, {"EMPTY", ""}},
		commands:  []string{"touch $ONE $MANY... $ONE?set $EMPTY?unset ^$DEFAULT$|$FROM_ENVIRONMENT.x", "env -C / touch $FILE", "false", "touch too-far"},
	}}
	for _, args := range [][]string{{"JOB=file"}, {"files"}, {"JOB=files", "ONE=1", "MANI=2"}} {
		if err := long(args); err == nil {
			t.Errorf("%q is not refused", args)
		}
	}
	err := long([]string{"JOB=files", "ONE=a $MANY", "MANY=b c", "DEFAULT=", "FILE=f", "URBD_X=1"})
	if err == nil || !strings.HasPrefix(err.Error(), "false: ") {
		t.Errorf("the job ended with %v, want the failure of its third command", err)
	}
	got, _ := filepath.Glob("*")
	if want := []string{"^d$|e.x", "a $MANY", "b", "c", "f", "set"}; !slices.Equal(got, want) {
		t.Errorf("the job made %q, want %q", got, want)
	}
}

// Values reach runtests as they were typed. Make would expand the $| of a pattern, and bash has a SECONDS of its own.
func TestMakePassesVariables(t *testing.T) {
	bin := t.TempDir()
	if err := os.WriteFile(filepath.Join(bin, "go"), []byte("#!/bin/sh\nprintf '%s\\n' \"$@\"\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	variables := []string{"JOB=storm", "RUN=^A$|^B's (c)$", "SECONDS=007"}
	c := exec.Command("make", append([]string{"-s", "-C", top, "long"}, variables...)...)
	c.Env = append(os.Environ(), "PATH="+bin+":"+os.Getenv("PATH"), "MAKEFLAGS=") // The make that runs this test has variables too.
	out, err := c.Output()
	if err != nil {
		t.Fatal(err)
	}
	if want := "run\n./scripts/test/runtests\nlong\n" + strings.Join(variables, "\n") + "\n"; string(out) != want {
		t.Errorf("go got the arguments\n%swant\n%s", out, want)
	}
}
