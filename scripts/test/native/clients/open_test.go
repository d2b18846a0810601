package clients

import (
	"bytes"
	"errors"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

const readOnly = "read-only"

var block = bytes.Repeat([]byte("urbd"), 1024)

// open connects to the first volume of node i by a name.
func open(t *testing.T, c *native.Cluster, i int, name string) *native.Client {
	t.Helper()
	client, err := native.DialExport(c.Nodes[i].Socket(native.Minor(i, 0)), name)
	must(t, err)
	t.Cleanup(func() { _ = client.Close() })
	return client
}

func refused(t *testing.T, c *native.Cluster, i int, name, why string) {
	t.Helper()
	if _, err := native.DialExport(c.Nodes[i].Socket(native.Minor(i, 0)), name); err == nil || !strings.Contains(err.Error(), why) {
		t.Fatalf("open %q on node %d: %v, want %q", name, i, err, why)
	}
}

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func hasBlock(t *testing.T, client *native.Client) {
	t.Helper()
	got := make([]byte, len(block))
	must(t, client.Do(native.Read, 0, 0, got))
	if !bytes.Equal(got, block) {
		t.Fatalf("read %.16q", got)
	}
}

func is(t *testing.T, n *native.Node, role string) {
	t.Helper()
	if got := n.Run("urbdadm", "role", native.Resource); got != role+"\n" {
		t.Fatalf("%s is %s", n.Name, got)
	}
}

// demoted waits for the end of a role that the node was seen to have.
func demoted(n *native.Node, leave func()) {
	n.Await("promotion", func(s *native.Status) bool { return s.Role == "Primary" })
	leave()
	n.Await("demotion", func(s *native.Status) bool { return s.Role == "Secondary" })
}

// The role follows the clients, also through restarts; that of a command does not.
func TestAutoPromote(t *testing.T) {
	c := native.New(t, native.Options{})
	a, b := c.Nodes[0], c.Nodes[1]
	first, second := open(t, c, 0, ""), open(t, c, 0, "")
	is(t, a, "Primary")
	refused(t, c, 1, readOnly, "a peer is Primary")
	must(t, first.Close())
	refused(t, c, 1, "", "a peer is Primary")
	a.Restart()
	must(t, second.Do(native.Write, 0, 0, block))
	c.InSync()
	must(t, second.Close())
	for i := range 20 { // each open waits for the demotion of the other node
		client := open(t, c, 1-i%2, "")
		hasBlock(t, client)
		must(t, client.Close())
	}
	client := open(t, c, 1, "")
	b.Run("urbdadm", "primary", native.Resource)
	must(t, client.Close())
	refused(t, c, 0, "", "a peer is Primary")
	b.Run("urbdadm", "down", native.Resource)
	if _, err := os.Stat(b.Socket(native.Minor(1, 0))); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the socket after down: %v", err)
	}
}

// A reader, here on a node without a disk, promotes nobody and lets nobody else be promoted.
func TestReader(t *testing.T) {
	c := native.New(t, native.Options{})
	a, b := c.Nodes[0], c.Nodes[1]
	writer := open(t, c, 0, "")
	demoted(a, func() { must(t, writer.Do(native.Write, 0, 0, block), writer.Close()) })
	b.Run("urbdadm", "detach", native.Resource)
	reader := open(t, c, 1, readOnly)
	hasBlock(t, reader)
	if err := reader.Do(native.Write, 0, 0, block); !errors.Is(err, syscall.EPERM) {
		t.Errorf("a reader's write: %v", err)
	}
	b.Restart()
	hasBlock(t, reader)
	is(t, b, "Secondary")
	refused(t, c, 0, "", "somebody reads there")
	must(t, reader.Close())
	a.Run("urbdadm", "primary", native.Resource)
}

// Where it could cost data, or is not wanted, an open promotes nobody.
func TestNoAutoPromote(t *testing.T) {
	c := native.New(t, native.Options{More: "options { auto-promote no; }"})
	a, b := c.Nodes[0], c.Nodes[1]
	refused(t, c, 0, "", "auto-promote is off")
	refused(t, c, 0, readOnly, "auto-promote is off")
	c.Adjust(func(o *native.Options) { o.More = "options { auto-promote-timeout 1; }" })

	open(t, c, 0, "")
	a.Run("urbdadm", "secondary", "--force", native.Resource)
	a.Restart()
	lab.Eventually(t, time.Minute, "the refusal", func() error { // The daemon makes the socket anew to cut the old client off.
		if _, err := native.Dial(a.Socket(native.Minor(0, 0))); err == nil {
			t.Fatal("an open has succeeded after a forced demotion")
		} else if !strings.Contains(err.Error(), "demoted by force") {
			return err
		}
		return nil
	})

	a.Run("urbdadm", "down", native.Resource)
	b.Run("urbdadm", "primary", native.Resource)
	b.Run("urbdadm", "down", native.Resource)
	a.Run("urbdadm", "up", native.Resource)
	refused(t, c, 0, "", "no disk within reach is UpToDate")
	refused(t, c, 0, readOnly, "no disk within reach is UpToDate")
	a.Run("urbdadm", "down", native.Resource)
	b.Run("urbdadm", "up", native.Resource)
	open(t, c, 1, "") // it is ahead already
}
