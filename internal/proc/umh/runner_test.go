package umh

import (
	"encoding/json"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// standIn listens in systemd's place and hands each connection to serve, with its number.
func standIn(t *testing.T, r *Runner, serve func(n int, conn net.Conn)) {
	t.Helper()
	l, err := net.Listen("unix", r.Socket)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		for n := 0; ; n++ {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer conn.Close()
				serve(n, conn)
			}()
		}
	}()
}

// releasedHelper answers as the helpers of all releases do: it says nothing before the end.
func releasedHelper(conn net.Conn, end End) {
	var c Call
	if json.NewDecoder(conn).Decode(&c) == nil {
		_ = json.NewEncoder(conn).Encode(end)
	}
}

// However systemd turns a call away, a child runs the program, and only once.
func TestTurnedAway(t *testing.T) {
	for name, serve := range map[string]func(int, net.Conn){
		"closed at once":            func(int, net.Conn) {},
		"closed during the call":    func(_ int, conn net.Conn) { _, _ = io.ReadFull(conn, make([]byte, 2)) },
		"the helper could not fork": func(_ int, conn net.Conn) { releasedHelper(conn, End{Err: "fork: try again"}) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r, runs := runner(t), filepath.Join(t.TempDir(), "runs")
			standIn(t, r, serve)
			if got, err := r.Run(sh("echo run >>" + runs + "; exit 7")); err != nil || got.Exit != 7 {
				t.Errorf("%+v, %v", got, err)
			}
			if text, err := os.ReadFile(runs); string(text) != "run\n" {
				t.Errorf("runs: %q, %v", text, err)
			}
		})
	}
}

// A helper of systemd has more rights than a child, so systemd is asked more than once.
func TestSystemdIsAskedAgain(t *testing.T) {
	r := runner(t)
	standIn(t, r, func(n int, conn net.Conn) {
		if n == attempts-1 {
			releasedHelper(conn, End{Exit: 4})
		}
	})
	if got, err := r.Run(sh("exit 7")); err != nil || got.Exit != 4 {
		t.Errorf("%+v, %v, want the answer of systemd's helper", got, err)
	}
}

// A child runs the program if systemd is stuck, and the helper that comes later gets no call.
func TestSystemdIsStuck(t *testing.T) {
	r := runner(t)
	r.timeout = 20 * time.Millisecond
	wake, read := make(chan struct{}), make(chan []byte, attempts)
	standIn(t, r, func(_ int, conn net.Conn) {
		<-wake
		text, _ := io.ReadAll(conn)
		read <- text
	})
	if got, err := r.Run(sh("exit 7")); err != nil || got.Exit != 7 {
		t.Errorf("%+v, %v", got, err)
	}
	close(wake)
	if text := <-read; strings.TrimSpace(string(text)) != "" {
		t.Errorf("the late helper read %q", text)
	}
}

// A helper that dies with the call may have run the program: that is no agreement, and no
// reason to run it again.
func TestHelperDies(t *testing.T) {
	r := runner(t)
	var calls atomic.Int32
	standIn(t, r, func(_ int, conn net.Conn) {
		calls.Add(1)
		_ = json.NewDecoder(conn).Decode(new(Call))
	})
	if got, err := r.Run(sh("exit 0")); err == nil || got.Exit != NotRun || calls.Load() != 1 {
		t.Errorf("%+v, %v after %d calls", got, err, calls.Load())
	}
}

// Released daemons send the call at once, and take the first JSON value for the end.
func TestReleasedDaemon(t *testing.T) {
	for want, call := range map[int]*Call{7: sh("exit 7"), NotRun: {Args: []string{"/no/such"}}} {
		r := runner(t)
		standIn(t, r, func(_ int, conn net.Conn) {
			if f, err := conn.(*net.UnixConn).File(); err == nil {
				if p, err := os.StartProcess(r.Self[0], r.Self, &os.ProcAttr{Files: []*os.File{f, os.Stdout, os.Stderr}}); err == nil {
					_, _ = p.Wait()
				}
				_ = f.Close()
			}
		})
		conn, err := net.Dial("unix", r.Socket)
		if err != nil {
			t.Fatal(err)
		}
		var end End
		if err := json.NewEncoder(conn).Encode(call); err != nil {
			t.Fatal(err)
		}
		if err := json.NewDecoder(conn).Decode(&end); err != nil || end.Exit != want {
			t.Errorf("%v: %+v, %v, want exit status %d", call.Args, end, err, want)
		}
		_ = conn.Close()
	}
}
