package cluster

import (
	"syscall"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/native"
)

// The Primary falls silent, and a client on another node is all that a fail-over takes. It does
// not wait for the next ping.
func TestFailOverByOpening(t *testing.T) {
	c := three(t, native.Options{PingInt: 60, More: "options { quorum majority; auto-promote-timeout 100; }"})
	a, b := c.Nodes[0], c.Nodes[1]
	a.Daemon().Signal(syscall.SIGSTOP)
	defer a.Kill()
	begin := time.Now()
	client, err := native.Dial(b.Socket(native.Minor(1, 0)))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if err := client.Do(native.Write, native.FUA, 0, make([]byte, 4096)); err != nil {
		t.Fatal(err)
	}
	t.Logf("first write after %v, with a ping-timeout of 2s", time.Since(begin))
}
