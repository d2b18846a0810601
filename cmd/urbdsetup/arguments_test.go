package main

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/urbd/urbd/control/genl"
)

// No command reaches for the daemon if one of its arguments is wrong.
func TestEveryCommandChecksItsArgumentsFirst(t *testing.T) {
	samples := map[string]string{"resource": "r0", "new_name": "r1", "local-addr": "127.0.0.1:7789", "remote-addr": "127.0.0.1:7790",
		"lower_dev": "/dev/x", "meta_data_dev": "internal", "meta_data_index": "internal"}
	for i := range commands {
		cmd := &commands[i]
		var good []string
		for _, name := range cmd.args {
			if samples[name] == "" {
				samples[name] = "1"
			}
			good = append(good, samples[name])
		}
		if _, err := parseCall(cmd, good); err != nil {
			t.Errorf("%s %v: %v", cmd.name, good, err)
		}
		mistakes := []string{"beta", "--nosuch", "--set-defaults=no"}
		for _, o := range cmd.optionList() {
			if o.Kind != genl.String {
				mistakes = append(mistakes, "--"+o.Name+"=perhaps")
			}
		}
		for _, f := range cmd.flags {
			mistakes = append(mistakes, "--"+f.name+"=perhaps")
		}
		var lines [][]string
		for _, bad := range mistakes {
			lines = append(lines, append(slices.Clone(good), bad))
		}
		for at := range good {
			if !cmd.all || cmd.name == "down" { // A question without a name is about all resources.
				lines = append(lines, slices.Replace(slices.Clone(good), at, at+1, ""))
			}
		}
		for _, line := range lines {
			if _, err := parseCall(cmd, line); err == nil {
				t.Errorf("%s %q is accepted", cmd.name, line)
				continue
			}
			var out, errs bytes.Buffer
			code := (&tool{name: "urbdsetup", out: &out, err: &errs}).main(append([]string{cmd.name}, line...))
			if code != exitUsage || !strings.Contains(errs.String(), "Nothing was done.") {
				t.Errorf("%s %q: exit code %d\n%s", cmd.name, line, code, &errs)
			}
		}
	}
}

func TestSizeInPlaceOfItsOption(t *testing.T) {
	var errs bytes.Buffer
	(&tool{name: "urbdsetup", out: &errs, err: &errs}).main([]string{"resize", "1", "150M"})
	if !strings.Contains(errs.String(), "--size=150M") {
		t.Errorf("The refusal does not say what to type:\n%s", &errs)
	}
}
