package scenario

import (
	"fmt"
	"os"
	"os/signal"
	"strconv"
	"testing"

	"github.com/urbd/urbd/scripts/lab"
	"golang.org/x/sys/unix"
)

// TestMain keeps plain "go test ./..." away: these tests reshape network and disks.
func TestMain(m *testing.M) {
	if os.Getenv(initEnv) != "" && os.Getpid() == 1 {
		exit(becomeSystem())
	}
	if path := os.Getenv(probeEnv); path != "" {
		exit(runProbe(path))
	}
	if mb, err := strconv.Atoi(os.Getenv(hogEnv)); err == nil {
		stop := make(chan os.Signal, 1)
		signal.Notify(stop, unix.SIGTERM)
		exit(runHog(mb, stop))
	}
	if !lab.InGuest() {
		fmt.Println("scenarios run in a guest: make long JOB=guest-test")
		return
	}
	os.Exit(m.Run())
}

// exit ends a process that is not the test itself.
func exit(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}
