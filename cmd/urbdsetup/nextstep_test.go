package main

import (
	"bytes"
	"strings"
	"testing"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/replication/state"
)

// runOwn calls the tool by its own name, and returns the exit code and standard error.
func runOwn(args ...string) (int, string) {
	var out, err bytes.Buffer
	code := (&tool{name: "urbdsetup", in: strings.NewReader(""), out: &out, err: &err}).main(args)
	return code, err.String()
}

// Every refusal keeps DRBD's line and exit code, and goes on with a next step that has real names.
func TestEveryRefusalHasANextStep(t *testing.T) {
	f := serve(t, sample())
	for code := genl.RetCode(-100); code < 256; code++ {
		if code.Text() == "" || code.OK() || code == genl.SSInTransientState { // That one is tried again for ten seconds.
			continue
		}
		f.Answer("Outdate", control.Fail(code, "the cause"))
		drbdExit, _, drbd := run("", "outdate", "1000")
		exit, own := runOwn("outdate", "1000")
		line, _, _ := strings.Cut(drbd, "\n")
		_, next, _ := strings.Cut(own, "\nthe cause\n")
		if exit != drbdExit || !strings.HasPrefix(own, line+"\n") || next == "" {
			t.Errorf("%d: exit code %d and %q; as drbdsetup %d and %q", code, exit, own, drbdExit, drbd)
		}
		for _, word := range []string{"RESOURCE", "VOLUME", "from kernel", "drbdadm"} {
			if strings.Contains(own, word) {
				t.Errorf("%d: %q is in %q", code, word, own)
			}
		}
	}
}

func TestNextStep(t *testing.T) {
	f := serve(t, sample())
	f.Answer("Outdate", control.Code(genl.ErrMDInvalid))
	if _, text := runOwn("outdate", "1000"); !strings.Contains(text, "urbdadm create-md some-resource/0, then: urbdadm up some-resource\n") {
		t.Errorf("a disk without meta data: %q", text)
	}
	f.Answer("Outdate", control.Fail(genl.ErrMDInvalid, "the meta data are of another node"))
	if _, text := runOwn("outdate", "1000"); strings.Contains(text, "create-md") {
		t.Errorf("meta data that are there are to be overwritten: %q", text)
	}
	for cause, want := range map[state.Cause]string{
		state.CauseNoMetaData: "urbdadm create-md", state.CauseUnusableMetaData: "Do not overwrite them", state.CauseNone: "look whether it has any",
	} {
		for _, words := range []string{"any words", "No valid meta-data signature found."} {
			f.Answer("Outdate", control.Result{Code: genl.ErrMDInvalid, Info: []string{words}, Cause: cause})
			if _, text := runOwn("outdate", "1000"); !strings.Contains(text, want) {
				t.Errorf("cause %d with the text %q: %q", cause, words, text)
			}
		}
	}
	f.Answer("Primary", control.Code(genl.SSTwoPrimaries))
	if _, text := runOwn("primary", "some-resource"); strings.Count(text, "\n") != 2 || !strings.Contains(text, "some-peer is Primary") {
		t.Errorf("the daemon has named the next step, and another one follows: %q", text)
	}
	if code, text := runOwn("new-minor", "some-resource", "7", "7", "--max-bio-size=64k"); code != 0 || !strings.Contains(text, "'--max-bio-size' is not implemented") {
		t.Errorf("an option without effect: %d, %q", code, text)
	}
}

// The refusals of the tool itself keep DRBD's text and exit code, and go on with a next step.
func TestOwnRefusalsHaveANextStep(t *testing.T) {
	serve(t, sample())
	for line, want := range map[string]string{
		"primry some-resource":          "Did you mean 'primary'?",
		"up some-resource":              "are urbdadm's",
		"help primry":                   "Did you mean 'primary'?",
		"xml-help":                      "Name one of the commands",
		"primary":                       "Give the arguments {resource}. 'urbdsetup help primary' explains",
		"primary some-resource more":    "Leave them out.",
		"primary all":                   "urbdadm primary all",
		"primary some-resource --forse": "Did you mean '--force'?",
		"net-options some-resource 1 --protocol=D":    "Write it as --protocol={A|B|C}.",
		"net-options some-resource 1 --protocol":      "Write it as --protocol={A|B|C}.",
		"net-options some-resource 1 --p":             "Write the whole name",
		"connect some-resource beta":                  "in this order: {resource} {peer_node_id}.",
		"detach some-resource":                        "Give the N of /dev/drbdN",
		"attach 1 sdb sdb internal":                   "whole path",
		"new-path some-resource 1 192.0.2.1:x [::1]":  "Write an address as in",
		"status some-resourc":                         "Did you mean 'some-resource'? some-resourc is not up",
		"status --color=red":                          "--color=always",
		"role nothing":                                "'urbdadm up nothing' brings it up",
		"wait-sync-resource nothing":                  "'urbdadm up nothing' brings it up",
		"wait-sync-resource nothing --wfc-timeout=no": "a number of seconds",
		"cstate some-resource 2":                      "1 (some-peer)",
		"dstate 3":                                    "No volume that is up has this minor",
		"get-gi some-resource 1 5":                    "some-resource has no volume 5",
	} {
		drbdExit, _, drbd := run("", strings.Fields(line)...)
		exit, own := runOwn(strings.Fields(line)...)
		first, _, _ := strings.Cut(strings.ReplaceAll(drbd, "drbdsetup", "urbdsetup"), "\n")
		if exit == 0 || exit != drbdExit || !strings.HasPrefix(own, first+"\n") || !strings.Contains(own, want) || strings.Contains(drbd, want) {
			t.Errorf("%s: exit code %d and %q, want %q in it; as drbdsetup %d and %q", line, exit, own, want, drbdExit, drbd)
		}
	}
}
