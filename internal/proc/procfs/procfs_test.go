package procfs

import (
	"os"
	"strings"
	"testing"
	"time"
)

func TestProcess(t *testing.T) {
	if p, ok := ProcessOf(os.Getpid()); !ok || p.Parent != os.Getppid() {
		t.Errorf("this process is %+v", p)
	}
	odd := "7 (a) (b c) S 5 6 " + strings.Repeat("0 ", 16) + "250 0\n"
	if p, ok := parseStat(odd); !ok || p != (Process{"a) (b c", 5, 6, 2500 * time.Millisecond}) {
		t.Errorf("%q is %+v", odd, p)
	}
	for _, short := range []string{"", "1 (x) S"} {
		if p, ok := parseStat(short); ok {
			t.Errorf("%q is %+v", short, p)
		}
	}
}
