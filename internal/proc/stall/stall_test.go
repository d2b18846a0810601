package stall

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"
)

var (
	duration    = flag.Duration("stall.time", 5*time.Second, "how long the test tries to hit the race")
	isUnlimited = flag.Bool("stall.unlimited", false, "do without Limit, to see whether the runtime has the race")
)

// The test reads the source of the runtime, because no run can prove that a race has gone.
func TestTheRuntimeStillHasTheRace(t *testing.T) {
	root, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		t.Fatal(err)
	}
	source, err := os.ReadFile(filepath.Join(strings.TrimSpace(string(root)), "src/runtime/proc.go"))
	if err != nil {
		t.Fatal(err)
	}
	for _, side := range []struct{ function, after, lacks string }{
		{"reentersyscall", "CompareAndSwap(_Grunning, _Gsyscall)", "gcwaiting"},
		{"stopTheWorldWithSema", "notetsleep(&sched.stopnote", "Syscall"},
	} {
		_, body, _ := strings.Cut(string(source), "\nfunc "+side.function+"(")
		body, _, _ = strings.Cut(body, "\n}\n")
		if _, rest, isFound := strings.Cut(body, side.after); !isFound || strings.Contains(rest, side.lacks) {
			t.Errorf("%s has changed in %s, so the race may be fixed. Read it, and run this package's tests with -stall.unlimited -stall.time=5m. "+
				"If they meet no stall, require this Go in go.mod and delete the package. Otherwise fit this test to the new source",
				side.function, runtime.Version())
		}
	}
}

// startReader starts a goroutine that reads a pipe byte by byte with blocking system calls, and returns the other end.
func startReader(t *testing.T) (writeEnd int) {
	var pipe [2]int
	if err := syscall.Pipe(pipe[:]); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { syscall.Close(pipe[1]) })
	go func() {
		defer syscall.Close(pipe[0])
		b := make([]byte, 1)
		for {
			if n, err := syscall.Read(pipe[0], b); n <= 0 && err != syscall.EINTR {
				return
			}
		}
	}()
	return pipe[1]
}

// The test stops all goroutines again and again while some of them enter reads that only the test can end. A program
// cannot force the race, so a short run may miss it. Without Limit, a stop that meets it takes a minute.
func TestStopsOfTheWorldStayShort(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(10))
	if !*isUnlimited {
		Limit()
	}
	pipes := []int{startReader(t), startReader(t), startReader(t), startReader(t)}
	var stats runtime.MemStats
	var longest time.Duration
	stops := 0
	for began := time.Now(); time.Since(began) < *duration; stops++ {
		for _, fd := range pipes {
			if _, err := syscall.Write(fd, make([]byte, 1+stops%3)); err != nil {
				t.Fatal(err)
			}
		}
		before := time.Now()
		runtime.ReadMemStats(&stats) // This stops all goroutines.
		longest = max(longest, time.Since(before))
		if longest > 45*time.Second { // A busy machine adds pauses of its own.
			t.Fatalf("stop %d of all goroutines took %v", stops, longest)
		}
	}
	t.Logf("the longest of %d stops took %v", stops, longest)
}
