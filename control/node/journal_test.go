package node

import (
	"context"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/node/internal/journal"
	"github.com/urbd/urbd/transport/tcp/tcptest"
)

// Recover sets aside the records that it cannot read, removes those of another boot, and brings back the
// rest.
func TestJournal(t *testing.T) {
	n := loneNode(t)
	n.stop()
	res := func(name string) string { return filepath.Join(n.dir, "run", "res", name) }
	good, err := os.ReadFile(res("r.json"))
	if err != nil {
		t.Fatal(err)
	}
	noError(t, journal.Write(res("old.json"), journal.Record{Name: "old", BootID: "another"}))
	for name, text := range map[string]string{"bad.json": string(good[:len(good)/2]), "wrong.json": string(good), "x.json.new": "{", ".x.json123": "{"} {
		if err := os.WriteFile(res(name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, stale := range []string{"dev/ublkb7", "minors/7", "notes/old"} {
		if err := os.WriteFile(filepath.Join(n.dir, "run", stale), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	n.start()
	err = n.Recover(context.Background())
	if err == nil || !strings.Contains(err.Error(), "bad.json") || !strings.Contains(err.Error(), "wrong.json") {
		t.Errorf("Recover: %v", err)
	}
	if tree := n.Snapshot(); len(tree) != 1 || tree[0].Name != "r" || tree[0].Devices[0].Info.DiskState != genl.UpToDate {
		t.Errorf("%+v", tree)
	}
	for _, gone := range []string{"res/bad.json", "res/old.json", "res/old.garbled", "res/x.json.new", "res/.x.json123", "dev/ublkb7", "minors/7", "notes/old"} {
		if n.exists(gone) {
			t.Errorf("%s is left", gone)
		}
	}
	for _, failure := range []string{"res/bad.garbled", "res/r.json", "minors/100", "notes/r"} {
		if !n.exists(failure) {
			t.Errorf("%s is gone", failure)
		}
	}
	n.stop()
	n.restart() // The bad records cause no error the second time.

	n.stop()
	noError(t, os.WriteFile(res("r.json"), good[:len(good)/2], 0o600))
	n.start()
	err = n.Recover(context.Background())
	if tree := n.Snapshot(); err == nil || len(tree) != 1 || tree[0].Devices[0].Info.DiskState != genl.UpToDate {
		t.Errorf("from its second copy the resource has become %+v: %v", tree, err)
	}
}

// An encrypted connection stays encrypted under the next daemon. Its paths are in a field of their own.
func TestRecordOfEncrypted(t *testing.T) {
	c := connection{peer: 1, net: control.NetConf{TLS: true}, paths: make([]control.Path, 2)}
	k := c.record()
	r := &resource{log: testLog(t, "0"), n: &Node{}}
	r.load(journal.Record{Conns: []journal.Connection{k}})
	if got := r.conns[0]; len(k.Paths) > 0 || !got.net.TLS || len(got.paths) != 2 {
		t.Errorf("%+v became %+v", k, got)
	}
}

// A record is written after the resource's mutex is released, while commands may change the connection. So
// it has to be a copy.
func TestRecordIsACopy(t *testing.T) {
	c := connection{peerDeviceConfs: map[uint32]control.PeerDeviceConf{0: {}}, paths: make([]control.Path, 1)}
	k := c.record()
	delete(c.peerDeviceConfs, 0)
	c.paths[0].MyAddr.AddrPort = netip.MustParseAddrPort("192.0.2.1:7788")
	if len(k.PeerDevices) != 1 || k.Paths[0] != (control.Path{}) {
		t.Errorf("the record has changed with the connection: %+v", k)
	}
}

// The next daemon finds a disk whose path is not UTF-8, and has the same secret.
func TestJournalKeepsAnyBytes(t *testing.T) {
	n := newTestNode(t, 0)
	noError(t, os.Rename(n.file, n.file+"\xfc"))
	n.file += "\xfc"
	n.up(tcptest.Addr(t), tcptest.Addr(t))
	net := n.Snapshot()[0].Connections[0].Net
	net.SharedSecret = "s\xe9same"
	must(t, "net-options", n.NetOpts(context.Background(), n.peer(), net))
	n.stop()
	n.restart()
	r := n.Snapshot()[0]
	if d := r.Devices[0].Info; d.DiskState == genl.Diskless || d.BackingDevPath != n.file || r.Connections[0].Net != net {
		t.Errorf("%+v, secret %q", d, r.Connections[0].Net.SharedSecret)
	}
}
