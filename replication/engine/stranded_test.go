package engine_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/engine"
	"github.com/urbd/urbd/replication/engine/enginetest"
)

// hasWorker reports whether the kernel has a worker thread for the engine's ring.
func hasWorker(t *testing.T, e *engine.Engine) bool {
	t.Helper()
	files, err := filepath.Glob("/proc/self/task/*/comm")
	check(t, err)
	return slices.ContainsFunc(files, func(file string) bool {
		name, _ := os.ReadFile(file) // The thread may have ended.
		return string(name) == fmt.Sprintf("iou-wrk-%d\n", e.Thread())
	})
}

// The kernel's race cannot be brought about at will. So a fake disk holds a flush back, and the test checks that an
// engine without any other work has the kernel start a worker.
func TestSlowOperationStartsAWorker(t *testing.T) {
	p := &puppet{step: func(ev *replication.Event, fx *replication.Effects) {
		if answered(ev, fx) {
			fx.Disk = append(fx.Disk, replication.DiskIO{Op: replication.OpFlush, ID: 1})
		}
	}}
	e := start(t, engine.Config{Core: p})
	stall := &enginetest.Stall{Lower: (&enginetest.Disk{}).Open}
	check(t, e.AttachDisk(background(t), 0, stall.Open))
	if hasWorker(t, e) {
		t.Fatal("the engine has a worker before its first operation")
	}
	stall.Hang.Store(true)
	defer stall.GoOn()
	command(t, e, &replication.Command{Kind: replication.CmdResumeIO})
	for ctx := background(t); !hasWorker(t, e); time.Sleep(10 * time.Millisecond) { // No event tells of a new thread.
		if ctx.Err() != nil {
			t.Fatal("no worker was started")
		}
	}
}
