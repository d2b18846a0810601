package config

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/urbd/urbd/internal/cli/refusal"
)

const twoHosts = `device minor 1; disk /dev/x; on a { node-id 0; address 10.0.0.1:1; } on b { node-id 1; address 10.0.0.2:1; }`

func resolveText(text string) (*Resources, error) {
	tree, err := Parse("conf", []byte(text))
	if err != nil {
		return nil, err
	}
	return tree.Resolve()
}

func TestMistakesGetAdvice(t *testing.T) {
	for body, want := range map[string]string{
		`net { protocl C; }`:             "Did you mean 'protocol'?",
		`net { quorum majority; }`:       "'quorum' belongs in options",
		`quorum majority;`:               "'quorum' belongs in options",
		`disk { qourum majority; }`:      "Did you mean 'quorum'? That belongs in options.",
		`option { quorum majority; }`:    "Did you mean 'options'?",
		`on c { address gamma:7789; }`:   "Host names are not resolved",
		`on c { address c.example:77; }`: "getent hosts c.example",
		`net { frobnicate; }`:            "protocol | timeout",
	} {
		if _, err := resolveText("resource r { " + twoHosts + body + " }"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", body, err, want)
		}
	}
}

func TestSyntaxErrorsHaveANextStep(t *testing.T) {
	for text, want := range map[string]string{
		`resource r { net { protocol C } }`:                              "End the statement before this place with ';'",
		`resource r { net { protocol = C; } }`:                           "no '=' stands between",
		`resource r { net { protocol C; }; }`:                            "Remove this ';'",
		`resource r { net { protocol C; }`:                               "Add the '}'",
		`resource r { } }`:                                               "Remove this '}'",
		`resource r { net { protocol`:                                    "the file ends in the middle",
		`resource r { net protocol C; }`:                                 "Add '{'",
		`resource r { on a { address 10.0.0.1; } }`:                      "Add the port",
		`resource r { device /dev/sdb; }`:                                "The lower disk belongs behind 'disk'",
		`resource r { ` + twoHosts + ` connection-mesh { hosts a c; } }`: "The hosts of r are: a, b.",
	} {
		if _, err := resolveText(text); !strings.Contains(refusal.Next(err, ""), want) {
			t.Errorf("%s: %v is followed by %q, want %q", text, err, refusal.Next(err, ""), want)
		}
	}
}

func TestOpenSectionIsNamed(t *testing.T) {
	const inComment = "The '}' in line 2 is part of a comment"
	for text, want := range map[string][2]string{
		"resource r {\n net { protocol C; # safe }\n on a { node-id 0; }\n}":       {"section 'net' that begins in line 2 is still open", inComment},
		"resource r {\n on a { node-id 0; # first }\n on b { node-id 1; }\n}":      {"section 'on' that begins in line 2 is still open", inComment},
		"resource r {\n net { protocol C; # safe }\n device minor 1;\n}":           {"section 'net' that begins in line 2 is still open", inComment},
		"resource r {\n net { protocol C; # safe }\n}":                             {"section 'resource' in line 1 is not closed", inComment},
		"resource r {\n net { protocol C;\n on a { node-id 0; }\n}":                {"section 'net' that begins in line 2 is still open", "Add the '}' that closes it"},
		"resource r {\n# disk {\n# }\n net { protocol C;\n on a { node-id 0; }\n}": {"section 'net' that begins in line 4 is still open", "Add the '}' that closes it"},
		"resource r {\n # }\n net { protocl C; }\n}":                               {"Did you mean 'protocol'?", "Correct the word."},
	} {
		if _, err := resolveText(text); err == nil || !strings.Contains(err.Error(), want[0]) || !strings.Contains(refusal.Next(err, ""), want[1]) {
			t.Errorf("%q: %v is followed by %q, want %q", text, err, refusal.Next(err, ""), want)
		}
	}
}

func TestStatementsWithoutEffectAreWarnedOf(t *testing.T) {
	const third = `on c { node-id 2; address 10.0.0.3:1; %s }`
	const mesh = ` connection-mesh { hosts a b c; }`
	for body, want := range map[string]string{
		``:                                  "",
		`options { quorum majority; }`:      "",
		`net { rr-conflict auto-discard; }`: "acts as 'disconnect'",
		`startup { become-primary-on a; }`:  "'become-primary-on' has no effect",
		`options { quorum-minimum-redundancy 2; }`:           "no effect without quorum",
		fmt.Sprintf(third, ``):                               "connection-mesh { hosts a b c; }",
		fmt.Sprintf(third, `options { quorum all; }`) + mesh: "inside a host section",
		fmt.Sprintf(third, `device drbd_db minor 1;`) + mesh: "use /dev/drbd1",
	} {
		r, err := resolveText("resource r { " + twoHosts + body + " }")
		if err != nil {
			t.Fatalf("%s: %v", body, err)
		}
		if len(r.Warnings) != min(len(want), 1) || !strings.Contains(fmt.Sprint(r.Warnings), want) {
			t.Errorf("%s: got %q, want %q", body, r.Warnings, want)
		}
	}
}

func TestSharedDiskConcernsItsHostAlone(t *testing.T) {
	const resource = `resource r%d { device minor %[1]d; on a { node-id 0; address 10.0.0.1:%[1]d; disk /dev/a%[1]d; }
		on b { node-id 1; address 10.0.0.2:%[1]d; disk /dev/placeholder; } }`
	r, err := resolveText(fmt.Sprintf(resource, 1) + fmt.Sprintf(resource, 2))
	if err != nil {
		t.Fatal(err)
	}
	if len(r.Warnings) != 0 || len(r.WarningsOn("a")) != 0 || len(r.WarningsOn("b")) != 1 {
		t.Errorf("all hosts: %q; a: %q; b: %q", r.Warnings, r.WarningsOn("a"), r.WarningsOn("b"))
	}
}

func TestFileWithTwoNamesIsReadOnce(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{"conf": `include "*.res";`, "r.res": "resource r { " + twoHosts + " }"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink("r.res", filepath.Join(dir, "link.res")); err != nil {
		t.Fatal(err)
	}
	for want, exclude := range [][]string{{filepath.Join(dir, "link.res")}, nil} {
		if tree, err := Load(Disk{}, filepath.Join(dir, "conf"), nil, exclude); err != nil || len(tree.Resources) != want {
			t.Errorf("without %q: %v, or not %d resources", exclude, err, want)
		}
	}
}

func TestTemplateNamesWhatItDropsOfCommon(t *testing.T) {
	dir := t.TempDir()
	template := writeFile(t, filepath.Join(dir, "template"), "common { net { ping-int 5; } }")
	text := `common { net { fencing resource-only; ping-int 3; timeout 20; } handlers { fence-peer "x"; } }
		resource r { template-file "` + template + `"; net { timeout 30; } ` + twoHosts + ` }`
	tree, err := Load(Disk{}, writeFile(t, filepath.Join(dir, "main"), text), nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	r, err := tree.Resolve()
	if err != nil {
		t.Fatal(err)
	}
	if said := fmt.Sprint(r.Warnings); !strings.Contains(said, "It lacks fencing, fence-peer:") {
		t.Errorf("the warnings are %s", said)
	}
}
