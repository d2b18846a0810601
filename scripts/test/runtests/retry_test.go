package main

import (
	"strings"
	"testing"
)

// The tests of a planted package go through the real go test. Each fails at its first run, but for the last two.
func TestOnlyAMissedDeadlineGetsASecondRun(t *testing.T) {
	plant(t, "lib/late_test.go", `package lib

import (
	"os"
	"testing"
)

func failOnce(t *testing.T, name, message string) {
	if os.Mkdir(name, 0o700) == nil {
		t.Fatal(message)
	}
}

func TestLate(t *testing.T) {
	t.Run("first", func(*testing.T) {})
	t.Run("second", func(t *testing.T) { failOnce(t, "late", "connections: not within 30s") })
}
func TestWrong(t *testing.T)      { failOnce(t, "wrong", "exit code 2") }
func TestDiffers(t *testing.T)    { failOnce(t, "differs", "equal disks: not within 30s:\nthey differ at byte 0") }
func TestAlwaysLate(t *testing.T) { t.Fatal("connections: not within 30s") }
func TestRight(t *testing.T)      {}
`)
	got, err := (&batch{module: goModule{dir: "."}, packages: []string{"planted/lib"}}).run("daemons")
	if err != nil || got.passed != 1 || got.failed != 2 || len(got.late) != 2 {
		t.Fatalf("the first run: %d passed, %q failed, %d are late, %v", got.passed, got.failures, len(got.late), err)
	}
	got.retry(got.late)
	if got.passed != 3 || got.failed != 3 || !strings.HasSuffix(got.failures[2], "TestAlwaysLate") {
		t.Errorf("the second run: %d passed, %q failed", got.passed, got.failures)
	}
	if len(got.flaky) != 1 || !strings.Contains(got.flaky[0], "TestLate") || !strings.Contains(got.flaky[0], "not within 30s") {
		t.Errorf("these are flaky: %q", got.flaky)
	}
}
