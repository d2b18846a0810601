package main

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// startServers starts all subjects on files in dir: a pair and a node without a peer, of
// urbd and of QEMU, and two bare files.
func startServers(t *testing.T, dir string) []*server {
	c := native.New(t, native.Options{Nodes: []string{"alpha", "beta", "gamma"}, Down: true})
	all := append(urbdServers(t, c, dir), qemuServers(t, c, dir)...)
	all = append(all, &server{name: "disks", files: []string{makeDisk(t, dir, "one"), makeDisk(t, dir, "other")}})
	for _, s := range all {
		s.fill(t)
	}
	return all
}

// makeDisk makes a file whose blocks are all written, with room for meta data.
func makeDisk(t *testing.T, dir, name string) string {
	t.Helper()
	path := filepath.Join(dir, name+".disk")
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	zeroes := make([]byte, 1<<20)
	for range bench.sizeMB + 8 {
		if _, err := f.Write(zeroes); err != nil {
			t.Fatal(err)
		}
	}
	if err := f.Sync(); err != nil {
		t.Fatal(err)
	}
	return path
}

// urbdServers are nodes with default options: alpha and beta, and gamma alone.
func urbdServers(t *testing.T, c *native.Cluster, dir string) []*server {
	var disks, hosts []string
	for i, n := range c.Nodes {
		disks = append(disks, makeDisk(t, dir, n.Name))
		hosts = append(hosts, fmt.Sprintf("on %s { node-id %d; address %s:7789; volume 0 { device minor %d; disk %s; meta-disk internal; } }\n",
			n.Name, i, n.Addr, native.Minor(i, 0), disks[i]))
	}
	for i, n := range c.Nodes {
		peers := hosts[0] + hosts[1]
		if i == 2 {
			peers = hosts[2]
		}
		n.WriteFile("/etc/urbd.conf", "global { usage-count no; }\nresource "+native.Resource+" {\n"+peers+"}\n")
		n.Run("urbdmeta", "--force", fmt.Sprint(native.Minor(i, 0)), "v09", disks[i], "internal", "create-md", "1", "--no-checksums")
		n.Run("urbdadm", "up", native.Resource)
	}
	a, b, alone := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	a.Await("connection", (*native.Status).Met)
	a.Run("urbdadm", "new-current-uuid", "--clear-bitmap", native.Resource+"/0")
	a.Await("equal disks", (*native.Status).Synced)
	a.Run("urbdadm", "primary", native.Resource)
	alone.Run("urbdadm", "primary", "--force", native.Resource)
	return []*server{
		{name: "urbd", socket: a.Socket(native.Minor(0, 0)), pids: []int{a.Daemon().Pid(), b.Daemon().Pid()}, replicas: disks[:2]},
		{name: "urbd-alone", socket: alone.Socket(native.Minor(2, 0)), pids: []int{alone.Daemon().Pid()}},
	}
}

// qemuServers are a quorum of a local file and a remote one, both of which have to have
// a write, and a server of one file. The two of the quorum talk over a Unix socket: by
// TCP QEMU's server leaves Nagle's algorithm on (7.2), and waits 40 ms for late acks.
func qemuServers(t *testing.T, c *native.Cluster, dir string) []*server {
	start := func(name, node string, more ...string) *server {
		s := &server{name: name, socket: filepath.Join(dir, name), replicas: []string{makeDisk(t, dir, name)}}
		args := []string{"qemu-storage-daemon",
			"--blockdev", "driver=file,node-name=disk,aio=io_uring,cache.direct=on,filename=" + s.replicas[0]}
		for _, b := range more {
			args = append(args, "--blockdev", b)
		}
		p := c.StartRoot(name, append(args, "--nbd-server", "addr.type=unix,max-connections=0,addr.path="+s.socket,
			"--export", "type=nbd,id=e,name=,writable=on,node-name="+node)...)
		s.pids = []int{p.Pid()}
		lab.Eventually(t, 10*time.Second, "the socket of "+name, func() error {
			if !p.Running() {
				t.Fatalf("%s has ended: %s", name, p.Log())
			}
			_, err := os.Stat(s.socket)
			return err
		})
		return s
	}
	peer := start("peer", "disk")
	quorum := start("quorum", "both", "driver=nbd,node-name=peer,server.type=unix,server.path="+peer.socket,
		"driver=quorum,node-name=both,vote-threshold=2,children.0=disk,children.1=peer")
	quorum.pids = append(quorum.pids, peer.pids...)
	quorum.replicas = append(quorum.replicas, peer.replicas...)
	return []*server{quorum, start("qemu-alone", "disk")}
}
