package node

import (
	"context"
	"os"
	"runtime"
	"strconv"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control/controltest"
	"github.com/urbd/urbd/control/genl"
)

func TestParseCPUMask(t *testing.T) {
	for _, c := range []struct {
		mask string
		cpus []int
	}{
		{"", nil}, {"0", nil}, {"1", []int{0}}, {"a", []int{1, 3}}, {"1,00000002", []int{1, 32}}, {"80000000,0,0", []int{95}},
	} {
		var want unix.CPUSet
		for _, cpu := range c.cpus {
			want.Set(cpu)
		}
		if got, err := parseCPUMask(c.mask); err != nil || got != want {
			t.Errorf("%q: %v, %v", c.mask, got, err)
		}
	}
	for _, bad := range []string{"x", "1,", "123456789", "-1", "0x3"} {
		if _, err := parseCPUMask(bad); err == nil {
			t.Errorf("%q is taken", bad)
		}
	}
}

// cpu-mask applies to the thread of the resource's engine, and to no other thread.
func TestCPUMask(t *testing.T) {
	n := newTestNode(t, 0)
	ctx := context.Background()
	o := controltest.NewResourceOpts()
	o.CPUMask = "1"
	before := threadsOn(t, 0)
	must(t, "new-resource", n.NewResource(ctx, "r", o))
	if got := threadsOn(t, 0) - before; runtime.NumCPU() > 1 && got != 1 {
		t.Errorf("%d more threads than before run on the first CPU alone", got)
	}
	o.CPUMask = ""
	must(t, "resource-options", n.ResourceOpts(ctx, "r", o))
	if got := threadsOn(t, 0) - before; runtime.NumCPU() > 1 && got != 0 {
		t.Errorf("%d threads still run on the first CPU alone", got)
	}
	o.CPUMask = "first"
	if r := n.ResourceOpts(ctx, "r", o); r.Code != genl.ErrCPUMaskParse {
		t.Errorf("a wrong mask: %v %v", r.Code, r.Info)
	}
}

// threadsOn counts the threads of the process that may run on that CPU only.
func threadsOn(t *testing.T, cpu int) (n int) {
	t.Helper()
	tasks, err := os.ReadDir("/proc/self/task")
	if err != nil {
		t.Fatal(err)
	}
	for _, task := range tasks {
		tid, err := strconv.Atoi(task.Name())
		if err != nil {
			t.Fatal(err)
		}
		var cpus unix.CPUSet
		if unix.SchedGetaffinity(tid, &cpus) == nil && cpus.Count() == 1 && cpus.IsSet(cpu) { // The thread may have ended.
			n++
		}
	}
	return n
}
