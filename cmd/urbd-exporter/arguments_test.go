package main

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Somebody who takes --listen for the file of the metrics does not lose that file.
func TestListenLeavesAFileAlone(t *testing.T) {
	file := filepath.Join(t.TempDir(), "urbd.prom")
	if err := os.WriteFile(file, []byte("kept"), 0o644); err != nil {
		t.Fatal(err)
	}
	if l, err := listen(file); err == nil {
		l.Close()
		t.Error("The exporter listens in the place of a plain file.")
	}
	if text, err := os.ReadFile(file); string(text) != "kept" {
		t.Errorf("The file has %q (%v).", text, err)
	}
}

func TestSurplusArgument(t *testing.T) {
	var out strings.Builder
	if err := run(t.Context(), []string{"--print", "r0"}, &out, io.Discard); err == nil || out.Len() > 0 || !strings.Contains(err.Error(), "Nothing was done") {
		t.Errorf("The error is %v, and the output %q.", err, &out)
	}
}
