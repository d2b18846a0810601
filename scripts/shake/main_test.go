package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestShaken(t *testing.T) {
	c, err := shaken(t.Context(), t.TempDir(), "run", "./testdata/held")
	if errors.Is(err, errCachedGo) {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	if out, err := c.CombinedOutput(); err != nil || string(out) != "true\n" {
		t.Errorf("nothing is held up: %v\n%s", err, out)
	}
}

func TestAnotherGo(t *testing.T) {
	root := t.TempDir()
	path := filepath.Join(root, "src", wrappers[0].file)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte("package sync\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	if _, err := writeOverlay(root, t.TempDir()); err == nil || !strings.Contains(err.Error(), "adapt scripts/shake") {
		t.Errorf("a library without the function: %v", err)
	}
}
