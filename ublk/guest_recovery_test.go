package ublk_test

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/ublk"
	"github.com/urbd/urbd/ublk/uapi"
	"github.com/urbd/urbd/ublk/ublktest"
)

func init() { runtime.LockOSThread() } // no engine on the main thread

// childEnv holds what a server process is to do.
const childEnv = "URBD_UBLK_CHILD"

// child is a server in a process of its own, to be killed.
type child struct {
	Path  string // of a file target
	Size  int
	ID    int // AnyID: a new device; else recover this one
	Depth uint16
	Hold  bool // keep all requests from the moment the disk is there
}

func TestMain(m *testing.M) {
	if text := os.Getenv(childEnv); text != "" {
		fmt.Fprintln(os.Stderr, serveChild(text))
		os.Exit(1)
	}
	if path := os.Getenv(claimEnv); path != "" {
		if err := ublk.ServeClaim(path, os.Stdin, os.Stdout); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	os.Exit(m.Run())
}

// serveChild serves until it is killed.
func serveChild(text string) error {
	var o child
	if err := json.Unmarshal([]byte(text), &o); err != nil {
		return err
	}
	ctl, err := ublk.NewController()
	if err != nil {
		return err
	}
	so := options(&ublktest.File{Path: o.Path}, o.Size)
	so.Add.Depth = o.Depth
	var s *ublktest.Server
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	if o.ID == ublk.AnyID {
		s, err = ublktest.Start(ctx, ctl, so)
	} else {
		s, err = ublktest.Recover(ctx, ctl, o.ID, so)
	}
	if err != nil {
		return err
	}
	if o.Hold {
		s.Hold(true)
	}
	fmt.Println(s.ID())
	_, err = io.Copy(io.Discard, os.Stdin) // ends with the test
	return err
}

// spawn starts a server process and waits until its disk is there.
func spawn(t *testing.T, o child) (cmd *exec.Cmd, id int) {
	t.Helper()
	text, err := json.Marshal(o)
	if err != nil {
		t.Fatal(err)
	}
	cmd = exec.Command("/proc/self/exe")
	cmd.Env = append(os.Environ(), childEnv+"="+string(text))
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { in.Close() })
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	line, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatalf("server process: %v", err)
	}
	if _, err := fmt.Sscan(line, &id); err != nil {
		t.Fatalf("server process: %q: %v", line, err)
	}
	return cmd, id
}

func kill(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	if err := cmd.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = cmd.Wait() // "signal: killed"
}

// background runs fio and tells its end.
func background(t *testing.T, path string, args ...string) <-chan error {
	t.Helper()
	cmd := exec.Command("fio", append([]string{"--name=job", "--filename=" + path, "--direct=1", "--ioengine=io_uring"}, args...)...)
	done := make(chan error, 1)
	go func() {
		out, err := cmd.CombinedOutput()
		if err != nil {
			err = fmt.Errorf("fio: %w\n%s", err, out)
		}
		done <- err
	}()
	return done
}

// remove deletes a device whatever state it is in.
func remove(t *testing.T, c *ublk.Controller, id int) {
	t.Helper()
	if err := c.Delete(deadline(t), id); err != nil && !errors.Is(err, unix.ENODEV) {
		t.Error(err)
	}
}

// TestGuestKill kills the server again and again under a verified load: the load
// sees pauses and no error.
func TestGuestKill(t *testing.T) {
	c := controller(t)
	o := child{Path: backing(t, 64*mib), Size: 64 * mib, ID: ublk.AnyID, Depth: 64}
	cmd, id := spawn(t, o)
	defer remove(t, c, id)
	load := background(t, ublk.BlockPath(id), "--rw=randwrite", "--bsrange=4k-64k", "--iodepth=16", "--size=64m",
		"--verify=crc32c", "--verify_fatal=1", "--do_verify=1", "--rate=6m")
	o.ID = id
	for i := range 4 {
		select {
		case err := <-load:
			t.Fatalf("load ended before kill %d: %v", i, err)
		case <-time.After(time.Duration(700+300*i) * time.Millisecond):
		}
		kill(t, cmd)
		began := time.Now()
		cmd, _ = spawn(t, o)
		t.Logf("kill %d: served again after %v", i, time.Since(began))
	}
	if err := <-load; err != nil {
		t.Error(err)
	}
	kill(t, cmd)
}

// TestGuestKillSaturated kills a server that has every tag in its hands: only
// the request timer tells the driver.
func TestGuestKillSaturated(t *testing.T) {
	c := controller(t)
	o := child{Path: backing(t, 16*mib), Size: 16 * mib, ID: ublk.AnyID, Depth: 8, Hold: true}
	cmd, id := spawn(t, o)
	defer remove(t, c, id)
	load := background(t, ublk.BlockPath(id), "--rw=write", "--bs=4k", "--iodepth=32", "--size=1m", "--verify=crc32c", "--do_verify=1")
	waitInflight(t, id, 8)
	kill(t, cmd)
	began := time.Now()
	o.ID, o.Hold = id, false
	cmd, _ = spawn(t, o)
	t.Logf("served again after %v", time.Since(began))
	if d := time.Since(began); d > 20*time.Second {
		t.Errorf("it took %v: the request timer was not short", d)
	}
	if err := <-load; err != nil {
		t.Error(err)
	}
	kill(t, cmd)
}

// waitInflight waits until n requests are in the server.
func waitInflight(t *testing.T, id, n int) {
	t.Helper()
	for end := time.Now().Add(timeout); ; time.Sleep(10 * time.Millisecond) {
		var r, w int
		b, err := os.ReadFile(fmt.Sprintf("/sys/block/ublkb%d/inflight", id))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := fmt.Sscan(string(b), &r, &w); err == nil && r+w >= n {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("%s of %d in flight", b, n)
		}
	}
}

// TestGuestAbandon: a reactor leaves with requests in its hands, another one of
// the same process takes over.
func TestGuestAbandon(t *testing.T) {
	c := controller(t)
	data := make([]byte, 16*mib)
	o := options(&ublktest.RAM{Data: data}, 16*mib)
	s := start(t, c, o)
	s.Hold(true)
	load := background(t, s.Path(), "--rw=randwrite", "--bs=4k", "--iodepth=8", "--size=1m", "--verify=crc32c", "--do_verify=1")
	waitInflight(t, s.ID(), 8)
	for end := time.Now().Add(timeout); s.Held() < 8; time.Sleep(time.Millisecond) { // the kernel has told of them, the reactor's turn comes
		if time.Now().After(end) {
			t.Fatalf("%d requests held", s.Held())
		}
	}
	if err := s.Abandon(); err != nil {
		t.Fatal(err)
	}
	began := time.Now()
	s2, err := ublktest.Recover(deadline(t), c, s.ID(), o)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("taken over after %v", time.Since(began))
	if err := <-load; err != nil {
		t.Error(err)
	}
	if n := s2.Counts().Ops[uapi.OpWrite]; n < 256 {
		t.Errorf("%d of 256 writes reached the second reactor", n)
	}
	stop(t, s2)
}

// TestGuestHandOver: servers leave in the midst of a load, one after the other. Each
// time there are requests that the driver has just sent on their way.
func TestGuestHandOver(t *testing.T) {
	c := controller(t)
	o := options(&ublktest.RAM{Data: make([]byte, 16*mib)}, 16*mib)
	s := start(t, c, o)
	load := background(t, s.Path(), "--rw=randwrite", "--bs=4k", "--iodepth=32", "--size=16m", "--time_based=1", "--runtime=600")
	var took []time.Duration
	for i := range 100 {
		for s.Counts().Ops[uapi.OpWrite] < 100 {
			time.Sleep(time.Millisecond)
		}
		began := time.Now()
		if err := s.Abandon(); err != nil {
			t.Fatal(err)
		}
		next, err := ublktest.Recover(deadline(t), c, s.ID(), o)
		if err != nil {
			t.Fatalf("hand-over %d: %v", i, err)
		}
		s = next
		took = append(took, time.Since(began))
	}
	slices.Sort(took)
	t.Logf("hand-overs took %v, at most %v", took[len(took)/2], took[len(took)-1])
	stop(t, s)
	if err := <-load; err == nil {
		t.Error("fio did not notice that its disk went away")
	}
}

// TestGuestForeign: a device with another tag is not taken.
func TestGuestForeign(t *testing.T) {
	c := controller(t)
	o := options(ublktest.Null{}, mib)
	s := start(t, c, o)
	if err := s.Abandon(); err != nil {
		t.Fatal(err)
	}
	o.Add.Tag++
	if s2, err := ublktest.Recover(deadline(t), c, s.ID(), o); err == nil {
		t.Errorf("took %+v", s2.Info)
	}
	remove(t, c, s.ID())
}

// TestGuestHold: what is held is answered once the hold ends.
func TestGuestHold(t *testing.T) {
	c := controller(t)
	s := start(t, c, options(&ublktest.RAM{Data: make([]byte, 8*mib)}, 8*mib))
	s.Hold(true)
	load := background(t, s.Path(), "--rw=write", "--bs=64k", "--iodepth=4", "--size=1m", "--fsync=4")
	waitInflight(t, s.ID(), 4)
	s.Hold(false)
	if err := <-load; err != nil {
		t.Error(err)
	}
	stop(t, s)
}

// TestGuestStopUnderLoad: STOP_DEV while requests run and one opener stays; the
// opener sees errors, nobody hangs, DEL_DEV follows.
func TestGuestStopUnderLoad(t *testing.T) {
	c := controller(t)
	for range 3 {
		s := start(t, c, options(&ublktest.RAM{Data: make([]byte, 8*mib)}, 8*mib))
		load := background(t, s.Path(), "--rw=randrw", "--bs=4k", "--iodepth=64", "--size=8m", "--time_based=1", "--runtime=600")
		for s.Counts().Ops[uapi.OpWrite] < 100 {
			time.Sleep(10 * time.Millisecond)
		}
		stop(t, s)
		if err := <-load; err == nil {
			t.Error("fio did not notice that its disk went away")
		}
	}
}

// TestGuestDeleteLive deletes a live device: the driver stops it, the queues
// drain, and the delete ends with the server's last reference.
func TestGuestDeleteLive(t *testing.T) {
	c := controller(t)
	s := start(t, c, options(ublktest.Null{}, mib))
	ctx := deadline(t)
	done := make(chan error, 1)
	go func() { done <- c.Delete(ctx, s.ID()) }()
	if err := s.Wait(ctx); err != nil {
		t.Error(err)
	}
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// TestGuestChurn makes and removes several devices at once, again and again,
// through one control ring.
func TestGuestChurn(t *testing.T) {
	c := controller(t)
	ctx := deadline(t)
	var wg sync.WaitGroup
	for range 6 {
		wg.Go(func() {
			for range 4 {
				s, err := ublktest.Start(ctx, c, options(ublktest.Null{}, mib))
				if err != nil {
					t.Error(err)
					return
				}
				if err := s.Stop(ctx); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
	if ids, err := ublk.List(); err != nil || len(ids) != 0 {
		t.Errorf("left over: %v, %v", ids, err)
	}
}
