package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"
)

const plainPair = `resource r0 {
	device /dev/drbd1 minor 1; meta-disk internal; meta-disk internal;
	on alpha { address 10.0.0.1:7701; disk /dev/x; }
	on beta { address 10.0.0.2:7701; disk /dev/x; }
}
`

// TestEncodings: editors of other systems mark UTF-8, or write something else.
func TestEncodings(t *testing.T) {
	tree, err := Parse("f", []byte("\ufeff"+plainPair))
	if err != nil || len(tree.Resources) != 1 || tree.Resources[0].Volumes[0].MetaDisk != "internal" {
		t.Errorf("with a byte-order mark: %v", err)
	}
	tree, err = Parse("f", []byte("# comment\r"+strings.ReplaceAll(plainPair, "\n", "\r")))
	if err != nil || len(tree.Resources) != 1 {
		t.Errorf("with carriage returns: %v", err)
	}
	for _, order := range []string{"little", "big"} {
		for _, mark := range []string{"", "\ufeff"} {
			var text []byte
			for _, u := range utf16.Encode([]rune(mark + plainPair)) {
				if order == "little" {
					text = append(text, byte(u), byte(u>>8))
				} else {
					text = append(text, byte(u>>8), byte(u))
				}
			}
			tree, err := Parse("f", text)
			if mark != "" && (err != nil || len(tree.Resources) != 1) ||
				mark == "" && (err == nil || !strings.Contains(err.Error(), "f:1: Parse error: the file has NUL bytes, as UTF-16 text has: save it as UTF-8")) {
				t.Errorf("%s endian, mark %q: %v", order, mark, err)
			}
		}
	}
}

// TestHiddenFiles: a copy that an editor or a package leaves behind is not live.
func TestHiddenFiles(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{".old.res", "r0.res", ".d/r1.res", "d/r2.res"} {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, nil, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for pattern, want := range map[string]string{"*.res": "r0.res", ".*.res": ".old.res", "*/*.res": "d/r2.res", ".d/*": ".d/r1.res"} {
		names, err := Disk{}.Glob(filepath.Join(dir, pattern))
		if err != nil || len(names) != 1 || names[0] != filepath.Join(dir, want) {
			t.Errorf("%s: %v, %v", pattern, names, err)
		}
	}
}

// TestModuleVersion: what is asked for is compared number by number.
func TestModuleVersion(t *testing.T) {
	for text, ok := range map[string]bool{
		"ge 9.0.0": true, "ge 9.2.0": true, "ge 9.10.0": false, "gt 9.2.0": false, "lt 9.10.0": true, "lt 9.2.0": false,
		"le 9.2.0": true, "le 8.4.11": false, "eq 9.2.0": true, "eq 9.2.1": false, "ne 8.4.0": true, "ne 9.2.0": false,
	} {
		if _, err := Parse("f", []byte("require-drbd-module-version-"+text+";")); (err == nil) != ok {
			t.Errorf("%s: %v", text, err)
		}
	}
	for version, want := range map[string]bool{"9.0.0": true, "9": true, "9.0.1": false, "0.0.0": false, "nine": false} {
		t.Setenv("DRBD_DRIVER_VERSION_OVERRIDE", version)
		if _, err := Parse("f", []byte("require-drbd-module-version-eq 9.0.0;")); (err == nil) != want {
			t.Errorf("DRBD is said to have version %s: %v", version, err)
		}
	}
}
