package node

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/engine/enginetest"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/tcp/tcptest"
	"github.com/urbd/urbd/ublk/uapi"
)

// A daemon that ends as planned under load leaves meta data that show no crash. Nothing has to be
// synchronised under the next daemon, and no request fails. The test runs with a kernel that delivers
// requests after END_USER_RECOVERY, and with one that does so as soon as all tags are fetched.
func TestHandOver(t *testing.T) {
	for _, early := range []bool{false, true} {
		a, b := syncedPair(t)
		q := a.live(100).queue
		if err := q.Write(0, bytes.Repeat([]byte{19}, 4096), false); err != nil {
			t.Fatal(err)
		}
		load := startLoad(q, 16)
		a.stop()
		load.stopped.Store(true)
		if d := a.ublk.device(100); d.info.State != uapi.DevQuiesced || d.queue != nil {
			t.Fatalf("state %d", d.info.State)
		}
		a.onMetaData(func(f *mdfile.File) {
			if f.Super.Flags&(md.PrimaryInd|md.CrashedPrimary) != 0 {
				t.Errorf("flags %#x: it looks like a crash", f.Super.Flags)
			}
		})
		again := sync.OnceFunc(func() {
			next := a.ublk.device(100).queue
			for _, c := range q.Left() {
				next.Go(c)
			}
		})
		if early {
			a.ublk.mu.Lock()
			a.ublk.opened = again
			a.ublk.mu.Unlock()
		}
		a.restart()
		ctx, cancel := context.WithTimeout(context.Background(), 2*timeout)
		defer cancel()
		if err := a.AwaitRecovery(ctx); err != nil {
			t.Fatal(err)
		}
		again()
		load.ended.Wait()
		if n := load.failed.Load(); n > 0 {
			t.Errorf("early %v: %d requests failed", early, n)
		}
		d := a.Snapshot()[0]
		if p := d.Connections[0].PeerDevices[0]; p.Info.ReplState != genl.Established || p.Stats.OutOfSync != 0 {
			t.Errorf("something is synchronised: %+v", p)
		}
		back := make([]byte, 4096)
		if err := a.live(100).queue.Read(0, back); err != nil || back[0] != 19 {
			t.Errorf("read %d, %v", back[0], err)
		}
		b.await("UpToDate", upToDate)
	}
}

// While I/O waits for an upgrade, neither daemon writes the note of a disk. The note knows of the latest writes all the same.
func TestUpgradeLeavesTheNoteOfADiskAlone(t *testing.T) {
	n := loneNode(t)
	must(t, "primary", n.Primary(context.Background(), "r", false))
	noError(t, n.live(100).queue.Write(5*unit.SectorsPerBit, make([]byte, 4096), false))
	file := filepath.Join(n.dir, "lib", "disks", fmt.Sprintf("r.%d.0", n.id))
	n.ExpectSuccessor()
	before, err := os.Open(file) // While it is open, no new file can get its inode.
	noError(t, err)
	defer before.Close()
	n.stop()
	n.restart()
	ctx, cancel := context.WithTimeout(context.Background(), 2*timeout)
	defer cancel()
	noError(t, n.AwaitRecovery(ctx))
	was, errWas := before.Stat()
	is, errIs := os.Stat(file)
	text, err := os.ReadFile(file)
	noError(t, errWas, errIs, err)
	if !os.SameFile(was, is) || !strings.Contains(string(text), fmt.Sprint(5*4096)) {
		t.Errorf("the note was replaced (%v), or lacks the write: %s", !os.SameFile(was, is), text)
	}
}

// After an engine has crashed, the next engine fetches no requests before it is Primary.
func TestFetchAfterCrash(t *testing.T) {
	n := loneNode(t)
	must(t, "primary", n.Primary(context.Background(), "r", false))
	d, before := n.live(100), n.find("r").currentEngine()
	role := make(chan state.Role, 1)
	n.ublk.mu.Lock()
	n.ublk.devs[100].kill = true
	n.ublk.opened = func() { role <- n.find("r").status().Role }
	n.ublk.mu.Unlock()
	d.queue.Go(&enginetest.Call{Op: replication.OpRead, Data: make([]byte, 4096), Done: func(int32) {}})
	<-before.Dead()
	if got := <-role; got != state.Primary {
		t.Errorf("fetched as %v", got)
	}
	n.live(100)
}

// load is a set of writes, each of which is issued again when it completes.
type load struct {
	stopped atomic.Bool // The writes are not issued again.
	ended   sync.WaitGroup
	failed  atomic.Int32
}

func startLoad(q *enginetest.Queue, writes int) *load {
	l := new(load)
	for i := range writes {
		c := &enginetest.Call{Op: replication.OpWrite, Sector: unit.Sector(8 + i*8), Data: make([]byte, 4096)}
		c.Done = func(errno int32) {
			if errno != 0 {
				l.failed.Add(1)
			}
			if l.stopped.Load() {
				l.ended.Done()
				return
			}
			q.Go(c)
		}
		l.ended.Add(1)
		q.Go(c)
	}
	return l
}

// The next daemon does not wait for a peer that was already absent when the previous daemon ended.
func TestAbsentPeerIsNotAwaited(t *testing.T) {
	n := loneNode(t)
	must(t, "primary", n.Primary(context.Background(), "r", false))
	n.live(100)
	if got := n.InUse(); got != "r/0" {
		t.Errorf("in use: %q", got)
	}
	n.grace = 30 * time.Second
	n.stop()
	n.start()
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	if err := n.Prepare(ctx); err != nil {
		t.Fatal(err)
	}
	if err := n.Recover(ctx); err != nil {
		t.Fatal(err)
	}
	if err := n.AwaitRecovery(ctx); err != nil {
		t.Fatal(err)
	}
	n.live(100)
}

// The error of Settle says what a resource waits for.
func TestAwaitRecoverySaysWhy(t *testing.T) {
	a, b := syncedPair(t)
	a.stop()
	b.await("loss of the peer", disconnected)
	must(t, "primary", b.Primary(context.Background(), "r", true))
	a.restart()
	for end := time.Now().Add(timeout); ; {
		ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
		err := a.AwaitRecovery(ctx)
		cancel()
		if err != nil && strings.Contains(err.Error(), "split brain") {
			return
		}
		if err == nil || time.Now().After(end) {
			t.Fatalf("it is not said that it is split brain: %v", err)
		}
	}
}

// If another server has the ublk device with the volume's minor, the error names its process.
func TestTakenDeviceIsNamed(t *testing.T) {
	n := newTestNode(t, 0)
	n.ublk.devs[100] = &fakeDevice{info: uapi.DevInfo{DevID: 100, SrvPID: int32(os.Getpid()), State: uapi.DevLive}}
	n.up(tcptest.Addr(t), tcptest.Addr(t))
	r := n.Primary(context.Background(), "r", true)
	if want := fmt.Sprintf("served by process %d", os.Getpid()); r.Succeeded() || !strings.Contains(strings.Join(r.Info, " "), want) {
		t.Errorf("%v %v, want %s", r.Code, r.Info, want)
	}
	if d := n.ublk.device(100); d == nil || d.info.State != uapi.DevLive {
		t.Error("it was touched")
	}
}

// A device is taken over although an earlier server has started its recovery and died before serving it.
func TestRecoveryWasBegun(t *testing.T) {
	n := loneNode(t)
	must(t, "primary", n.Primary(context.Background(), "r", false))
	n.live(100)
	n.stop()
	n.ublk.failOnce("open")
	n.restart()
	n.live(100)
	n.stop()
	n.ublk.mu.Lock()
	n.ublk.devs[100].begun = true
	n.ublk.mu.Unlock()
	n.restart()
	n.live(100)
}

// If an engine dies just after a character device was opened for it, that device is closed again.
func TestQueueNobodyTook(t *testing.T) {
	n := loneNode(t)
	must(t, "primary", n.Primary(context.Background(), "r", false))
	n.live(100)
	n.stop()
	n.start()
	n.ublk.mu.Lock()
	n.ublk.opened = func() { _ = n.find("r").currentEngine().Stop() }
	n.ublk.mu.Unlock()
	if err := n.Recover(context.Background()); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	if err := n.AwaitRecovery(ctx); err != nil {
		t.Fatal(err)
	}
	if d := n.ublk.device(100); d.queue != nil {
		t.Error("the char device is left open")
	}
	n.stop()
	n.ublk.opened = nil
	n.restart()
	n.live(100)
}
