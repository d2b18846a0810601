package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"
)

// stage is the environment of one run of the demo, which is called a play. It is the lab's TB, prints the progress, and
// takes the lab down after a success.
type stage struct {
	name  string
	tty   bool
	began time.Time     // of the whole demo
	stall time.Duration // how long a wait may go without progress

	diagnose func() // prints the state of the nodes after a failure; may be nil

	mu       sync.Mutex
	failed   bool
	reason   string // first of the failures
	cleanups []func()
	acts     []act
	bar      bool // an unfinished line is on the terminal
}

// act is a part of the play, for the table at the end.
type act struct {
	what  string
	began time.Time
}

// run performs play, and returns the reason if it failed. After a failure the lab is left to the supervisor: the lab would
// kill the daemons below a mounted file system, and then wait forever for the unmount.
func (s *stage) run(play func()) error {
	s.perform(play)
	if !s.Failed() {
		for _, clean := range slices.Backward(s.cleanups) {
			s.perform(clean)
		}
	} else if s.diagnose != nil {
		s.perform(s.diagnose)
	}
	if s.Failed() {
		return fmt.Errorf("%s: %s", s.name, s.reason)
	}
	return nil
}

// perform calls a function that may end by Fatalf or by a panic.
func (s *stage) perform(f func()) {
	var done sync.WaitGroup
	done.Go(func() {
		defer s.caught()
		f()
	})
	done.Wait()
}

// caught makes a panic a failure with a reason.
func (s *stage) caught() {
	if r := recover(); r != nil {
		stack := make([]byte, 16<<10)
		s.Errorf("panic: %v\n%s", r, stack[:runtime.Stack(stack, false)])
	}
}

// say prints a line with the time since the beginning.
func (s *stage) say(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.line(fmt.Sprintf(format, args...))
}

func (s *stage) line(text string) {
	if s.bar {
		fmt.Println()
		s.bar = false
	}
	fmt.Printf("%s %s\n", s.clock(), strings.ReplaceAll(strings.TrimRight(text, "\n"), "\n", "\n         "))
}

// progress replaces the line on the terminal.
func (s *stage) progress(text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	fmt.Printf("\r%s %s\x1b[K", s.clock(), text)
	s.bar = true
}

func (s *stage) clock() string { return fmt.Sprintf("[%6.1f]", time.Since(s.began).Seconds()) }

// act begins a new part of the play.
func (s *stage) act(format string, args ...any) {
	what := fmt.Sprintf(format, args...)
	s.acts = append(s.acts, act{what, time.Now()})
	s.say("%s: %s", s.name, what)
}

// summary says how long each part took.
func (s *stage) summary() {
	var b strings.Builder
	for i, a := range s.acts {
		end := time.Now()
		if i+1 < len(s.acts) {
			end = s.acts[i+1].began
		}
		fmt.Fprintf(&b, "\n%6.1f s  %s", end.Sub(a.began).Seconds(), a.what)
	}
	s.say("%s: where the time went:%s", s.name, b.String())
}

// The methods below implement lab.TB.

func (s *stage) Helper()      {}
func (s *stage) Name() string { return labPrefix + s.name }

func (s *stage) Failed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.failed
}

func (s *stage) Logf(format string, args ...any) { s.say(format, args...) }

func (s *stage) Errorf(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	text := strings.TrimSpace(fmt.Sprintf(format, args...))
	if !s.failed {
		s.failed, s.reason = true, text
	}
	s.line("FAILED: " + text)
}

func (s *stage) Fatalf(format string, args ...any) {
	s.Errorf(format, args...)
	runtime.Goexit()
}

func (s *stage) Cleanup(f func()) { s.cleanups = append(s.cleanups, f) }

// labPrefix begins the names of the demo's labs, and of their log directories.
const labPrefix = "demo-"

// playMain performs the play once per file system.
func playMain(o options) error {
	began := time.Now()
	t, err := loadTree(filepath.Join(o.play, treeFile))
	if err != nil {
		return err
	}
	for fs := range strings.SplitSeq(o.fs, ",") {
		s := &stage{name: fs, tty: o.tty, began: began, stall: o.stall}
		if err := s.run(func() { play(s, o.play, fs, t) }); err != nil {
			reason := firstLines(err.Error(), 2)
			return errors.Join(errors.New(reason), os.WriteFile(filepath.Join(logDir, verdictFile), []byte(reason+"\n"), 0o644))
		}
	}
	return nil
}

// firstLines joins the first n lines of text into one.
func firstLines(text string, n int) string {
	lines := strings.Split(strings.TrimSpace(text), "\n")
	return strings.Join(lines[:min(n, len(lines))], ": ")
}
