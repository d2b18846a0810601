package cluster

import (
	"testing"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// Applications on a node without a disk go on while each server dies and comes back, and while
// their own daemon is upgraded.
func TestClientOutlivesServers(t *testing.T) {
	c := unconnected(t, 3, native.Options{Diskless: hosts[2:3], More: "options { quorum majority; on-no-quorum suspend-io; }"})
	servers, client := c.Nodes[:2], c.Nodes[2]
	everywhere(c, "up", r0)
	disksAre(c, 0, "Inconsistent", "Inconsistent", "Diskless")
	servers[0].Run("urbdadm", "new-current-uuid", "--clear-bitmap", r0+"/0")
	whole := func() { disksAre(c, 0, "UpToDate", "UpToDate", "Diskless") }
	whole()
	client.Run("urbdadm", "primary", r0)
	var load native.Load
	load.Start(client, native.Minor(2, 0), 1)
	for _, n := range servers {
		load.Await(t)
		n.Kill()
		client.Await("loss of a server", apart(n))
		load.Await(t)
		n.Boot()
		whole()
		client.Upgrade()
		load.Await(t)
		whole()
	}
	load.End(t)
	whole()
	lab.SameData(t, servers[0].Disk(0), servers[1].Disk(0), diskMB<<20-1<<20)
}

// Applications on a node without a disk go on while its only server is upgraded, or restarted, though
// its options say io-error.
func TestClientWaitsForItsServer(t *testing.T) {
	c := unconnected(t, 2, native.Options{Diskless: hosts[1:2]})
	server, client := c.Nodes[0], c.Nodes[1]
	everywhere(c, "up", r0)
	disksAre(c, 0, "Inconsistent", "Diskless")
	server.Run("urbdadm", "primary", "--force", r0)
	server.Run("urbdadm", "secondary", r0)
	disksAre(c, 0, "UpToDate", "Diskless")
	client.Run("urbdadm", "primary", r0)
	var load native.Load
	load.Start(client, native.Minor(1, 0), 1)
	load.Await(t)
	server.Upgrade()
	load.Await(t)
	server.Restart()
	load.Await(t)
	load.End(t)
}

// A server dies while a live migration from it is under way: the applications of the client go on.
func TestClientOutlivesSecondPrimary(t *testing.T) {
	c := unconnected(t, 3, native.Options{Diskless: hosts[2:3], Net: "allow-two-primaries yes;"})
	from, server, to := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	everywhere(c, "up", r0)
	disksAre(c, 0, "Inconsistent", "Inconsistent", "Diskless")
	from.Run("urbdadm", "new-current-uuid", "--clear-bitmap", r0+"/0")
	disksAre(c, 0, "UpToDate", "UpToDate", "Diskless")
	from.Run("urbdadm", "primary", r0)
	to.Run("urbdadm", "primary", r0)
	var load native.Load
	load.Start(to, native.Minor(2, 0), 1)
	load.Await(t)
	from.Kill()
	to.Await("loss of the other Primary", apart(from))
	server.Await("loss of one Primary", apart(from))
	load.Await(t)
	load.End(t)
}

// A suspended Primary that others have gone on without gives way by itself.
func TestForceSecondary(t *testing.T) {
	c := three(t, native.Options{More: "options { quorum majority; on-no-quorum suspend-io; on-suspended-primary-outdated force-secondary; }"})
	a, b := c.Nodes[0], c.Nodes[1]
	volume, err := native.Dial(a.Socket(native.Minor(0, 0)))
	if err != nil {
		t.Fatal(err)
	}
	defer volume.Close()
	a.Cut()
	answer := make(chan error, 1)
	go func() { answer <- volume.Do(native.Write, 0, 0, make([]byte, 4096)) }()
	a.Await("loss of both peers", (*native.Status).Alone)
	for _, n := range c.Nodes[1:] {
		n.Await("loss of the Primary", apart(a))
	}
	b.Run("urbdadm", "primary", r0)
	var load native.Load
	load.Start(b, native.Minor(1, 0), 1)
	load.Await(t)
	load.End(t)
	a.Reconnect()
	a.Await("its demotion", func(s *native.Status) bool { return s.Role == "Secondary" })
	if <-answer == nil {
		t.Error("a write without quorum was answered as done")
	}
	c.InSync()
	c.Compare(&load, b, native.Minor(1, 0))
}
