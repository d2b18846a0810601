package device

import (
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// A reader promotes nobody, nor does a writer that gave up waiting. When the Primary falls silent,
// an open elsewhere is all that a fail-over takes, and one ping-timeout.
func TestScenario_autopromote(t *testing.T) {
	const pingTimeout = 2 * time.Second
	c := native.New(t, native.Options{Nodes: []string{"alpha", "beta", "gamma"}, DiskMB: diskMB, PingInt: 60,
		More: "options { quorum majority; auto-promote-timeout 600; }"})
	a, b, d := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	tells := func(n *native.Node, words string) { said(t, n, words, "urbdsetup", "status", "--json") }
	reader, err := native.DialExport(a.Socket(native.Minor(0, 0)), "read-only")
	must(t, err)
	defer reader.Close()
	tells(a, `"open": true`)
	tells(a, `"role": "Secondary"`)

	impatient := d.Start("writer", "nbdinfo", "--size", d.URI(native.Minor(2, 0)))
	tells(d, `"open": true`)
	impatient.Kill()
	tells(d, `"open": false`)

	writer, err := native.Dial(a.Socket(native.Minor(0, 0)))
	must(t, err)
	defer writer.Close()
	tells(a, `"role": "Primary"`)
	tells(b, `"peer-role": "Primary"`)
	a.Cut()
	begin := time.Now()
	successor, err := native.Dial(b.Socket(native.Minor(1, 0)))
	must(t, err)
	defer successor.Close()
	must(t, successor.Do(native.Write, native.FUA, 0, make([]byte, 4096)))
	took := time.Since(begin)
	t.Logf("first write after %v", took)
	if took > pingTimeout+lab.Scale(time.Second) {
		t.Errorf("ping-timeout is %v", pingTimeout)
	}
}

// A writer that only waits for the promotion is no user yet. It keeps neither secondary nor down from succeeding.
func TestWaitingWriterHoldsNothingOpen(t *testing.T) {
	c := native.New(t, native.Options{Nodes: []string{"alpha", "beta"}, DiskMB: diskMB, More: "options { auto-promote-timeout 600; }"})
	a, b := c.Nodes[0], c.Nodes[1]
	a.Run("urbdadm", "primary", r0)
	for _, verb := range []string{"secondary", "down"} {
		writer := b.Start("writer before "+verb, "qemu-io", "-f", "raw", "-c", "write 0 4k", b.URI(native.Minor(1, 0)))
		said(t, b, `"open": true`, "urbdsetup", "status", "--json")
		b.Run("urbdadm", verb, r0)
		if status := writer.Wait(timeout); status == 0 || !strings.Contains(writer.Log(), "being demoted or taken away") {
			t.Errorf("after %s the writer has exited with %d, and has said: %s", verb, status, writer.Log())
		}
	}
}
