package main

import (
	"fmt"
	"os"
	"slices"
)

// host implements lab.TB outside of a test.
type host struct {
	failed   bool
	cleanups []func()
}

type fatal string

func (*host) Helper()        {}
func (*host) Name() string   { return "interop" }
func (h *host) Failed() bool { return h.failed }

func (h *host) Logf(format string, args ...any) { fmt.Printf(format+"\n", args...) }

func (h *host) Errorf(format string, args ...any) {
	h.failed = true
	fmt.Fprintf(os.Stderr, format+"\n", args...)
}

// Fatalf ends the row, or all if there is none.
func (h *host) Fatalf(format string, args ...any) {
	panic(fatal(fmt.Sprintf(format, args...)))
}

func (h *host) Cleanup(do func()) { h.cleanups = append(h.cleanups, do) }

// TempDir is a new folder, which goes with the guest.
func (h *host) TempDir() string {
	dir, err := os.MkdirTemp("", "interop-")
	if err != nil {
		h.Fatalf("%v", err)
	}
	return dir
}

// end cleans up, last things first.
func (h *host) end() {
	if x := recover(); x != nil {
		h.Errorf("%v", x)
	}
	for _, cleanup := range slices.Backward(h.cleanups) {
		func() {
			defer func() {
				if x := recover(); x != nil {
					h.Errorf("%v", x)
				}
			}()
			cleanup()
		}()
	}
}
