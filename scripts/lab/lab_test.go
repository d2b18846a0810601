package lab

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

func TestScale(t *testing.T) {
	for env, want := range map[string]time.Duration{"": time.Second, "3": 3 * time.Second, "0.5": time.Second / 2, "x": time.Second, "-1": time.Second} {
		t.Setenv("URBD_TIME_SCALE", env)
		if got := Scale(time.Second); got != want {
			t.Errorf("URBD_TIME_SCALE=%q: %v, want %v", env, got, want)
		}
	}
}

func TestFirstDifference(t *testing.T) {
	long := strings.Repeat("x", 3<<20)
	for _, c := range []struct {
		a, b string
		n    int64
		want int64
		bad  bool
	}{
		{long, long, 3 << 20, -1, false},
		{long, long[:2<<20] + "y" + long[1:1<<20], 3 << 20, 2 << 20, false},
		{"abc", "abd", 2, -1, false},
		{"abc", "abd", 3, 2, false},
		{"abc", "ab", 3, 0, true},
		{"", "", 0, -1, false},
	} {
		got, err := FirstDifference(strings.NewReader(c.a), strings.NewReader(c.b), c.n)
		if (err != nil) != c.bad || got != c.want {
			t.Errorf("%.3q %.3q: %d, %v; want %d", c.a, c.b, got, err, c.want)
		}
	}
}

// Holes are skipped only where both files have one.
func TestFirstDifference_Holes(t *testing.T) {
	const size = 8 << 20
	sparse := func(at int64, text string) *os.File {
		f, err := os.Create(filepath.Join(t.TempDir(), "sparse"))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { f.Close() })
		if _, err := f.WriteAt([]byte(text), at); err != nil {
			t.Fatal(err)
		}
		if err := f.Truncate(size); err != nil {
			t.Fatal(err)
		}
		return f
	}
	for _, c := range []struct {
		a, b *os.File
		want int64
	}{
		{sparse(5<<20, "x"), sparse(5<<20, "x"), -1},
		{sparse(5<<20, "x"), sparse(5<<20, "y"), 5 << 20},
		{sparse(5<<20, "x"), sparse(6<<20, "x"), 5 << 20},
		{sparse(7<<20, "x"), sparse(2<<20, "\x00"), 7 << 20},
		{sparse(0, ""), sparse(2<<20, "\x00"), -1},
		{sparse(0, ""), sparse(0, ""), -1},
	} {
		if got, err := FirstDifference(c.a, c.b, size); err != nil || got != c.want {
			t.Errorf("%d, %v; want %d", got, err, c.want)
		}
	}
	if _, err := FirstDifference(sparse(0, "x"), sparse(0, "x"), size+1); err == nil {
		t.Error("nothing said of files that are too short")
	}
	if _, err := FirstDifference(sparse(0, ""), sparse(0, ""), size+1); err == nil {
		t.Error("nothing said of holes that are too short")
	}
}

func TestExpand(t *testing.T) {
	l := &Lab{t: t}
	l.nodes = []*Node{
		{Name: "alice", Addr: "10.77.0.1", Disks: []*Disk{{Path: "/dev/loop0"}, {Path: "/dev/loop1"}}},
		{Name: "bob", Addr: "10.77.0.2"},
	}
	got := l.Expand("on ${alice.host} { disk ${alice.disk1}; address ${alice.addr}:7788; } ${1.host}")
	if want := "on alice { disk /dev/loop1; address 10.77.0.1:7788; } bob"; got != want {
		t.Errorf("Expand = %q, want %q", got, want)
	}
}

func TestEnd(t *testing.T) {
	n := &Node{Name: "alice", lab: &Lab{t: t, logs: t.TempDir()}}
	gone, runs := n.spawn("gone", here, []string{"true"}, nil), n.spawn("runs", here, []string{"sleep", "1000"}, nil)
	gone.Done(time.Minute)
	gone.End()
	runs.End()
	if s := runs.Status(); s != 128+int(syscall.SIGKILL) {
		t.Errorf("status %d", s)
	}
}

func TestExecute(t *testing.T) {
	o, err := execute(here, []string{"sh", "-c", "cat; echo no >&2; exit 3"}, "in", time.Minute)
	if err != nil || o.Stdout != "in" || o.Stderr != "no\n" || o.Status != 3 {
		t.Errorf("execute = %+v, %v", o, err)
	}
	if o, err := execute(here, []string{"sh", "-c", "kill -9 $$"}, "", time.Minute); err != nil || o.Status != 137 {
		t.Errorf("killed: %+v, %v", o, err)
	}
	if _, err := execute(here, []string{"sleep", "10"}, "", 50*time.Millisecond); err == nil {
		t.Error("a command without end gave no error")
	}
	if _, err := execute(here, []string{"/nonexistent"}, "", time.Minute); err == nil {
		t.Error("a command that is not there gave no error")
	}
}
