package provision

import (
	"strings"
	"testing"
)

func TestParseNewStart(t *testing.T) {
	for line, want := range map[string]string{
		"r0 a:/dev/x b:/dev/x c:none a:/dev/y b:/dev/y": "",
		"r0 a:/dev/x b:/dev/x a:/dev/y":                 "differ in the number",
		"r0 a:/dev/x b:/dev/x c:none c:none":            "differ in the number",
		"r0 a:/dev/x b:/dev/x a:/dev/x b:/dev/y":        "a disk of its own",
		"r0 a:/dev/x a:/dev/y":                          "",
		"r0 a:none":                                     "needs a disk",
		"r0 a:/dev/x b:none":                            "at least two nodes",
	} {
		_, err := ParseSpecFromBackup(strings.Fields(line), &BackupSource{})
		expectError(t, line, err, want)
	}
}

func TestParseSpec(t *testing.T) {
	for line, want := range map[string]string{
		"demo|a:/dev/x|root@b.example:/dev/disk/by-path/pci-0000:00:1f.2|fd00::1:none": "",
		"demo|a:/dev/x":                     "at least two nodes",
		"demo|a:/dev/x|b:none":              "need a disk",
		"demo|a:/dev/x|a:/dev/y":            "named twice",
		"demo|a:/dev/x|b:sdb":               "neither",
		"demo|a:/dev/x|-oOption=x:/dev/x":   "no host name",
		"demo|a:/dev/x|b;true:/dev/x":       "no host name",
		"demo|a:/dev/x|$(true)@b:/dev/x":    "no host name",
		"demo|a:/dev/x|b:/dev/x\"; disk \"": "cannot be written",
		"demo|a:/dev/x|b:/dev/x\ny":         "cannot be written",
		"../demo|a:/dev/x|b:/dev/x":         "cannot be the name",
		"all|a:/dev/x|b:/dev/x":             "cannot be the name",
	} {
		_, err := ParseSpec(strings.Split(line, "|"))
		expectError(t, line, err, want)
	}
}

func expectError(t *testing.T, what string, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
		t.Errorf("%s: %v, want %q", what, err, want)
	}
}
