package device

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// image is a qcow2 image that one QEMU has open all along.
type image struct {
	t      *testing.T
	qemu   *lab.Proc
	say    *os.File
	writes int
	done   int // commands
}

func openImage(t *testing.T, n *native.Node, uri string) *image {
	n.Run("qemu-img", "create", "-q", "-f", "qcow2", uri, "1G")
	must(t, unix.Mkfifo(n.Root("/run/say"), 0o600))
	say, err := os.OpenFile(n.Root("/run/say"), os.O_RDWR, 0)
	must(t, err)
	t.Cleanup(func() { _ = say.Close() })
	return &image{t: t, say: say, qemu: n.Start("qemu-io", "sh", "-c", "exec qemu-io -f qcow2 '"+uri+"' </run/say")}
}

// do has the n-th piece read or written while something else happens.
func (m *image) do(verb string, n int, meanwhile func()) {
	m.t.Helper()
	_, err := fmt.Fprintf(m.say, "%s -P %d %dM 128k\n", verb, n+1, 7*n)
	must(m.t, err)
	meanwhile()
	m.done++
	lab.Eventually(m.t, timeout, verb, func() error {
		log := m.qemu.Log()
		if strings.Contains(log, "failed") {
			m.t.Fatal(log)
		}
		if strings.Count(log, "bytes at offset") < m.done {
			return errors.New(log)
		}
		return nil
	})
}

// through writes during an event and after it.
func (m *image) through(event func()) {
	m.t.Helper()
	m.do("write", m.writes, event)
	m.do("write", m.writes+1, func() {})
	m.do("read", m.writes, func() {})
	m.writes += 2
}

// Two of three servers die and come back, in each of the twelve orders.
func TestImageOutlivesServers(t *testing.T) {
	c, client := withClient(t, 3, native.Options{Net: "socket-check-timeout 1;", Disk: fastResync, More: "options { quorum off; }"})
	servers, uri := c.Nodes[:3], client.URI(native.Minor(3, 0))
	m := openImage(t, client, uri)
	m.through(func() {})
	for order := range 12 {
		lost := []*native.Node{servers[order%3], servers[(order%3+1+order/3%2)%3]}
		for _, n := range lost {
			m.through(n.Kill)
		}
		m.through(lost[order/6].Boot)
		m.through(lost[1-order/6].Boot)
		c.InSync()
	}
	for n := range m.writes {
		m.do("read", n, func() {})
	}
	must(t, m.say.Close())
	m.qemu.Done(timeout)
	client.Run("qemu-img", "check", "-f", "qcow2", uri)
	for _, n := range servers[1:] {
		lab.SameData(t, servers[0].Disk(0), n.Disk(0), dataSize)
	}
}
