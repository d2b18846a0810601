package config

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

func writeFile(t *testing.T, name, text string) string {
	t.Helper()
	if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	return name
}

func makePipe(t *testing.T, name string) string {
	t.Helper()
	if err := syscall.Mkfifo(name, 0o600); err != nil {
		t.Fatal(err)
	}
	return name
}

// What may never end is refused wherever a configuration can name a file, also if a pattern has found it.
func TestEndlessInputIsRefused(t *testing.T) {
	dir := t.TempDir()
	large := writeFile(t, filepath.Join(dir, "large"), "")
	if err := os.Truncate(large, 1<<40); err != nil {
		t.Fatal(err)
	}
	for file, want := range map[string]string{"/dev/zero": "no plain file", makePipe(t, filepath.Join(dir, "pipe")): "no plain file", large: "larger than 64 MiB"} {
		for _, form := range []string{`include "%s";`, `include "%s*";`, `resource r0 { template-file "%s"; }`} {
			text := fmt.Sprintf(form, file)
			if _, err := Load(Disk{}, writeFile(t, filepath.Join(dir, "main"), text), nil, nil); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %v", text, err)
			}
		}
	}
	for file, want := range map[string]string{"/dev/zero": "no plain file", large: "larger than 64 MiB"} {
		if _, err := Load(Disk{}, file, nil, nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s as the main file: %v", file, err)
		}
	}
	if _, err := Load(Disk{}, os.DevNull, nil, nil); err != nil {
		t.Errorf("An empty configuration: %v", err)
	}
}

func TestFilesAreLimitedTogether(t *testing.T) {
	dir := t.TempDir()
	first := writeFile(t, filepath.Join(dir, "0.res"), "#"+strings.Repeat(" ", maxBytes/4))
	for i := range 4 {
		if err := os.Link(first, filepath.Join(dir, fmt.Sprintf("%d.res", i+1))); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := Load(Disk{}, writeFile(t, filepath.Join(dir, "main"), `include "*.res";`), nil, nil); err == nil || !strings.Contains(err.Error(), "larger than 64 MiB") {
		t.Errorf("The error is %v.", err)
	}
}

// A shell hands a generated configuration over as a pipe. It is read if it ends.
func TestConfigurationFromAPipe(t *testing.T) {
	defer func(before time.Duration) { pipeTimeout = before }(pipeTimeout)
	pipe := makePipe(t, filepath.Join(t.TempDir(), "pipe"))
	feed := func(text string, endless bool) {
		f, err := os.OpenFile(pipe, os.O_WRONLY, 0)
		for again := true; err == nil && again; again = endless {
			_, err = f.WriteString(text)
		}
		f.Close()
	}
	pipeTimeout = time.Minute
	go feed(plainPair, false)
	if tree, err := Load(Disk{}, pipe, nil, nil); err != nil || len(tree.Resources) != 1 {
		t.Errorf("A pipe that ends: %v", err)
	}
	ended := make(chan struct{})
	go func() { feed(strings.Repeat("\n", 1<<16), true); close(ended) }()
	if _, err := Load(Disk{}, pipe, nil, nil); err == nil || !strings.Contains(err.Error(), "larger than 64 MiB") {
		t.Errorf("A pipe that does not end: %v", err)
	}
	<-ended
	pipeTimeout = time.Millisecond
	if _, err := Load(Disk{}, pipe, nil, nil); err == nil || !strings.Contains(err.Error(), "has not ended") {
		t.Errorf("A pipe that nobody writes to: %v", err)
	}
	feed("", false) // The reader that was given up ends with this.
}

func TestNamesOfFoldersAreNoResources(t *testing.T) {
	for name, valid := range map[string]bool{".": false, "..": false, "a/b": false, "...": true, ".a": true} {
		if _, err := Parse("f", []byte(strings.Replace(plainPair, "r0", `"`+name+`"`, 1))); (err == nil) != valid {
			t.Errorf("resource %s: %v", name, err)
		}
	}
}
