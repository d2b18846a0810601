package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rs/zerolog"
)

func TestUdevRuleIsCopiedToTheHost(t *testing.T) {
	usr, host := t.TempDir(), t.TempDir()
	self := filepath.Join(usr, "sbin/urbd")
	t.Setenv("URBD_UDEV_RULES_DIR", host)
	var log bytes.Buffer
	offerUdevRule(self, zerolog.New(&log))
	if !strings.Contains(log.String(), "install 59-urbd.rules there by hand") {
		t.Errorf("without a rule to copy, the log says %q", &log)
	}
	if err := os.CopyFS(filepath.Join(usr, "lib/udev/rules.d"), os.DirFS("../../scripts/dist")); err != nil {
		t.Fatal(err)
	}
	log.Reset()
	for range 2 { // The second pod finds the rule of the first.
		offerUdevRule(self, zerolog.New(&log))
	}
	files, _ := filepath.Glob(host + "/*")
	if rule, err := os.ReadFile(filepath.Join(host, udevRule)); err != nil || len(files) != 1 || log.Len() > 0 || !bytes.Contains(rule, []byte("URBD_PRIMARY")) {
		t.Errorf("the host has %q: %v\n%s", files, err, &log)
	}
}
