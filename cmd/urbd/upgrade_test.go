package main

import (
	"bytes"
	"errors"
	"flag"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/control/node"
	"github.com/urbd/urbd/internal/release"
)

// TestMain plays successors of several kinds.
func TestMain(m *testing.M) {
	switch os.Getenv("URBD_TEST_ROLE") {
	case "service": // as systemd starts it
		os.Setenv("SYSTEMD_EXEC_PID", strconv.Itoa(os.Getpid()))
		main()
	case "urbd":
		main()
	case "greedy":
		greedy()
		os.Exit(0)
	}
	if len(os.Args) > 1 && os.Args[1] == takeOver {
		play(os.Getenv("URBD_TEST_SUCCESSOR"))
		os.Exit(3)
	}
	os.Exit(m.Run())
}

// play is the life of a successor up to its death or an answer.
func play(kind string) {
	p := &predecessor{newHandoverConn(os.NewFile(3, "predecessor"))}
	is := ownHello()
	switch kind {
	case "talks nonsense":
		_, _ = p.conn.WriteString("hello\n")
	case "too new":
		_ = p.send(hello{Version: "next", Level: release.Newest + 1})
	case "cannot":
		_ = p.send(done{Err: "it has no legs"})
	case "is 0.5":
		_, _ = p.conn.WriteString(`{"Version":"0.5","Formats":[1],"Votes":true,"Encrypts":true,"Turns":true}` + "\n")
	case "dies", "fails", "serves":
		_ = p.send(is)
		var goAhead struct{}
		if p.receive(&goAhead, 10*time.Second) != nil || kind == "dies" {
			os.Exit(4)
		}
		if kind == "fails" {
			_ = p.send(done{Err: "it has no arms"})
			break
		}
		_ = p.send(done{Waits: "nothing"})
		os.Exit(0)
	case "is silent": // and ends
	}
}

func testDaemon(t *testing.T) *daemon {
	t.Helper()
	return &daemon{o: options{runDir: t.TempDir(), logFormat: "json", logLevel: "info"}, log: zerolog.Nop()}
}

// What is not ready to take over is refused, with the reason, while the daemon serves.
func TestUnfitSuccessors(t *testing.T) {
	for kind, want := range map[string]string{
		"talks nonsense": "it is not urbd",
		"too new":        "the successor runs urbd with protocol level 9",
		"is 0.5":         "the successor runs urbd 0.5 or older",
		"cannot":         "it has no legs",
		"is silent":      "exit status 3",
	} {
		t.Setenv("URBD_TEST_SUCCESSOR", kind)
		if _, err := startSuccessor(testDaemon(t), os.Args[0]); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", kind, err)
		}
	}
	text := filepath.Join(t.TempDir(), "text")
	if err := os.WriteFile(text, []byte("not a program"), 0o755); err != nil {
		t.Fatal(err)
	}
	if _, err := startSuccessor(testDaemon(t), text); err == nil || !strings.Contains(err.Error(), "does not start") {
		t.Errorf("a text file: %v", err)
	}
}

// After the hand-over a successor that dies or fails leaves the place to us.
func TestSuccession(t *testing.T) {
	for kind, want := range map[string]string{"dies": "EOF", "fails": "it has no arms", "serves": ""} {
		t.Setenv("URBD_TEST_SUCCESSOR", kind)
		s, err := startSuccessor(testDaemon(t), os.Args[0])
		if err != nil {
			t.Fatal(err)
		}
		verdict, told := make(chan answer, 1), make(chan struct{})
		close(told)
		s.verdict, s.told = verdict, told
		s.begin()
		if is := s.takeOver(nil); is != (want == "") {
			t.Fatalf("%s: succeeds: %v", kind, is)
		}
		if want != "" {
			if len(verdict) > 0 {
				t.Fatalf("%s: the command hears that we serve on before we do", kind)
			}
			s.reportFailure()
		}
		if a := <-verdict; !strings.Contains(a.Err, want) || want == "" && (a.Err != "" || a.Waits != "nothing") {
			t.Errorf("%s: %+v", kind, a)
		}
		if want == "" {
			_ = s.end()
		}
	}
}

// A daemon whose engine is stuck cannot go on, but the command must hear that the successor has failed.
func TestSuccessorOfAStuckDaemonFails(t *testing.T) {
	t.Setenv("URBD_TEST_SUCCESSOR", "fails")
	s, err := startSuccessor(testDaemon(t), os.Args[0])
	if err != nil {
		t.Fatal(err)
	}
	verdict, told := make(chan answer, 1), make(chan struct{})
	close(told)
	s.verdict, s.told = verdict, told
	s.takeOver(node.ErrStuck)
	_ = s.end()
	if a := <-verdict; !strings.Contains(a.Waits, "it has no arms") {
		t.Errorf("the command is told %+v", a)
	}
}

// The upgrade socket checks who connects, and still answers a request that comes too late.
func TestUpgradeServer(t *testing.T) {
	d := testDaemon(t)
	x, err := listenForUpgrades(d, func() {}, &resources{})
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("URBD_TEST_SUCCESSOR", "cannot")
	if a, err := ask(d.o.runDir, os.Args[0], false); err != nil || !strings.Contains(a.Err, "it has no legs") || !strings.Contains(a.Err, "serves on") {
		t.Errorf("%+v, %v", a, err)
	}
	if a := x.runUpgrade(&upgradeRequest{Program: os.Args[0], Ino: 1}, nil); !strings.Contains(a.Err, "does not see this file") {
		t.Errorf("another file of that name: %+v", a)
	}
	if st, err := os.Stat(upgradeSocketPath(d.o.runDir)); err != nil || st.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", st, err)
	}
	if x.close() != nil {
		t.Error("a successor from nowhere")
	}
	if _, err := ask(d.o.runDir, os.Args[0], false); err == nil || !strings.Contains(err.Error(), "systemctl") {
		t.Errorf("nobody is there: %v", err)
	}
	if _, err := ask(d.o.runDir, "/etc", false); err == nil || !strings.Contains(err.Error(), "not a program") {
		t.Errorf("a directory: %v", err)
	}
}

func TestUpgradeUsage(t *testing.T) {
	var out, errs bytes.Buffer
	if err := upgrade([]string{"--help"}, &out, &errs); !errors.Is(err, flag.ErrHelp) || !strings.Contains(errs.String(), "Example:") {
		t.Errorf("%v\n%s", err, errs.String())
	}
	if err := upgrade([]string{"a", "b"}, &out, &errs); err == nil {
		t.Error("two programs")
	}
}
