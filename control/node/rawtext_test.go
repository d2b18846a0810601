package node

import (
	"context"
	"encoding/json"
	"os"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/transport/tcp/tcptest"
)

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

// Older versions accepted any name, and journalled it with replacement characters.
func TestOldJournalWithBadName(t *testing.T) {
	n := newTestNode(t, 0)
	n.up(tcptest.Addr(t), tcptest.Addr(t))
	file := n.find("r").journalFile()
	n.stop()
	k, err := readRecord(file)
	k.Conns[0].Net.Name = "m" + strings.Repeat("\xfc", 62)
	old, err2 := json.Marshal(k)
	noError(t, err, err2, os.WriteFile(file, old, 0o600))
	n.restart()
	if name := n.Snapshot()[0].Connections[0].Net.Name; !strings.HasPrefix(name, "m\uFFFD") || len(name) > 63 || !utf8.ValidString(name) {
		t.Errorf("%q", name)
	}
}
