package cluster

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
	"github.com/urbd/urbd/scripts/test/native/fault"
)

// A client outlives all its servers, which have an answered write only in their caches. If just their daemons have
// died, the next flush succeeds. If their machines were started anew, flushes fail until the client has been Secondary.
func TestClientOutlivesCaches(t *testing.T) {
	for _, n := range []int{1, 2} {
		t.Run(fmt.Sprint(n, " servers"), func(t *testing.T) {
			c := unconnected(t, n+1, native.Options{Diskless: hosts[n : n+1], Faults: true, More: "options { on-no-data-accessible suspend-io; }"})
			s := &cacheTest{t: t, c: c, servers: c.Nodes[:n], client: c.Nodes[n], minor: native.Minor(n, 0)}
			everywhere(c, "up", r0)
			meshed(c)
			s.servers[0].Run("urbdadm", "primary", "--force", r0)
			s.servers[0].Run("urbdadm", "secondary", r0)
			s.open()

			s.killServersAfterWrite()
			for _, server := range s.servers {
				server.Boot()
			}
			s.expectFlush(nil)

			s.killServersAfterWrite()
			for _, server := range s.servers {
				reboot(t, server)
			}
			s.expectFlush(syscall.EIO)
			s.client.Upgrade()
			s.expectFlush(syscall.EIO)
			if out := s.client.Fails("urbdadm", "health", r0).Stdout; !strings.Contains(out, "fails every flush") {
				t.Errorf("health does not explain the failing flushes:\n%s", out)
			}

			s.volume.Close()
			s.client.Run("urbdadm", "secondary", r0)
			s.open()
			s.expectFlush(nil)
		})
	}
}

// The server's daemon dies with an answered write in the cache, and the flush before the next attach fails. That
// attach is refused. A later one succeeds, but the cache may be gone by then, so the client's flushes fail.
func TestFlushFailsBeforeAnAttach(t *testing.T) {
	c := unconnected(t, 2, native.Options{Diskless: hosts[1:2], Faults: true, More: "options { on-no-data-accessible suspend-io; }"})
	server := c.Nodes[0]
	s := &cacheTest{t: t, c: c, servers: c.Nodes[:1], client: c.Nodes[1], minor: native.Minor(1, 0)}
	everywhere(c, "up", r0)
	meshed(c)
	server.Run("urbdadm", "primary", "--force", r0)
	server.Run("urbdadm", "secondary", r0)
	s.open()

	s.killServersAfterWrite()
	s.setDisks(fault.DiskFault{Flush: syscall.EIO})
	server.Boot()
	lab.Eventually(t, time.Minute, "an attach that is refused for its flush", func() error {
		if out := server.Shell("urbdadm attach r0 2>&1 || true"); !strings.Contains(out, "may have lost its cache") {
			return errors.New(out)
		}
		return nil
	})
	s.setDisks(fault.DiskFault{})
	server.Run("urbdadm", "adjust", r0)
	s.expectFlush(syscall.EIO)
}

// cacheTest is a client with an open volume, and its servers.
type cacheTest struct {
	t       *testing.T
	c       *native.Cluster
	servers []*native.Node
	client  *native.Node
	minor   int
	volume  *native.Client
}

func (s *cacheTest) open() {
	s.c.InSync()
	s.client.Await("good data", hasGoodPeers)
	s.client.Run("urbdadm", "primary", r0)
	volume, err := native.Dial(s.client.Socket(s.minor))
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { volume.Close() })
	s.volume = volume
}

func hasGoodPeers(s *native.Status) bool {
	for _, p := range s.Peers {
		if v, ok := p.Volumes["0"]; !ok || v.Disk != "UpToDate" {
			return false
		}
	}
	return true
}

// begin sends a request, and returns the channel of its answer.
func (s *cacheTest) begin(command, flags uint16, data []byte) <-chan error {
	answer := make(chan error, 1)
	go func() { answer <- s.volume.Do(command, flags, 0, data) }()
	return answer
}

func (s *cacheTest) expect(what string, answer <-chan error, want error) {
	s.t.Helper()
	select {
	case err := <-answer:
		if !errors.Is(err, want) {
			s.t.Fatalf("%s ended with %v, want %v", what, err, want)
		}
	case <-time.After(lab.Scale(time.Minute)):
		s.t.Fatalf("%s was not answered", what)
	}
}

// writeWhileFlushesHang makes the servers' flushes hang, and reports whether a write was answered nevertheless. A
// write may have to wait for meta data, for example if a server has just come back. The flushes go on again then.
func (s *cacheTest) writeWhileFlushesHang() bool {
	s.c.InSync()
	block := make([]byte, 4096)
	s.expect("a write with FUA", s.begin(native.Write, native.FUA, block), nil) // It brings the extent into the activity log.
	s.setDisks(fault.DiskFault{HangFlush: true})
	answer := s.begin(native.Write, 0, block)
	select {
	case err := <-answer:
		if err != nil {
			s.t.Fatalf("a write ended with %v", err)
		}
		return true
	case <-time.After(lab.Scale(2 * time.Second)):
		s.t.Log("a write has waited for a flush")
		s.setDisks(fault.DiskFault{})
		s.expect("a write that has waited for a flush", answer, nil)
		return false
	}
}

func (s *cacheTest) expectFlush(want error) {
	s.t.Helper()
	s.expect("a flush", s.begin(native.Flush, 0, nil), want)
}

// killServersAfterWrite kills the servers' daemons while an answered write waits for a flush of their disks.
func (s *cacheTest) killServersAfterWrite() {
	for tries := 1; !s.writeWhileFlushesHang(); tries++ {
		if tries == 5 {
			s.t.Fatal("five writes in a row have waited for a flush of the servers' disks")
		}
	}
	for _, server := range s.servers {
		server.Daemon().Signal(syscall.SIGKILL)
	}
	s.setDisks(fault.DiskFault{})
	for _, server := range s.servers {
		server.Daemon().Wait(time.Minute)
	}
	s.client.Await("loss of all servers", (*native.Status).Alone)
}

func (s *cacheTest) setDisks(f fault.DiskFault) {
	setDiskFault(s.t, f, s.servers...)
}

// reboot starts the daemon of a dead node without its run directory, and brings the resource up.
func reboot(t *testing.T, n *native.Node) {
	n.Run("sh", "-c", "rm -rf /run/urbd/*")
	n.Boot()
	lab.Eventually(t, time.Minute, n.Name+": its disk, which the dead daemon's last flush may still hold", func() error {
		_, err := n.Try("urbdadm", "adjust", r0)
		return err
	})
}
