package cluster

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// listener is an events2 on one node.
type listener struct {
	t    *testing.T
	name string
	proc *lab.Proc
	read int // bytes of its output that told has gone past
}

func listen(t *testing.T, n *native.Node) *listener {
	t.Helper()
	l := &listener{t: t, name: n.Name, proc: n.Start("events", "urbdsetup", "events2")}
	l.told("exists -")
	return l
}

// told waits for lines that match the patterns, one after the other, and returns the output from
// the end of its last call up to the last match.
func (l *listener) told(patterns ...string) string {
	l.t.Helper()
	from := l.read
	for _, p := range patterns {
		re := regexp.MustCompile(p)
		lab.Eventually(l.t, 30*time.Second, l.name+": an event that matches "+p, func() error {
			log := l.proc.Log()
			at := re.FindStringIndex(log[l.read:])
			if at == nil {
				return fmt.Errorf("there is none after %q in\n%s", log[from:l.read], log[l.read:])
			}
			l.read += at[1]
			return nil
		})
	}
	return l.proc.Log()[from:l.read]
}

// States that last for a moment only are reported, in DRBD's order. A listener can tell a detach
// from a disk that died.
func TestEventsOfAPair(t *testing.T) {
	c, a, b := two(t, native.Options{Faults: true, Disk: "on-io-error detach;"})
	ea, eb := listen(t, a), listen(t, b)
	a.Run("urbdadm", "primary", r0)

	b.Run("urbdadm", "detach", r0)
	eb.told(" disk:Detaching", " disk:Diskless")
	if text := ea.told("peer-disk:Detaching", "peer-disk:Diskless"); strings.Contains(text, "Failed") {
		t.Errorf("an orderly detach looks like a failure:\n%s", text)
	}
	b.Run("urbdadm", "attach", r0)
	eb.told(" disk:Attaching", "backing_dev:/\\S+ disk:Negotiating", " disk:UpToDate")
	c.InSync()

	volume, err := native.Dial(a.Socket(native.Minor(0, 0)))
	if err != nil {
		t.Fatal(err)
	}
	defer volume.Close()
	write := func() {
		t.Helper()
		if err := volume.Do(native.Write, native.FUA, 0, make([]byte, 4096)); err != nil {
			t.Fatal(err)
		}
	}
	b.Run("urbdadm", "disconnect", r0)
	eb.told("connection:Disconnecting", "connection:StandAlone")
	ea.told("connection:TearDown", "established:no", "connection:Unconnected", "connection:Connecting")
	write()
	b.Run("urbdadm", "connect", r0)
	eb.told("connection:Unconnected", "connection:Connecting", "established:yes", "connection:Connected",
		"replication:WFBitMapT", "replication:SyncTarget", "replication:Established")
	ea.told("established:yes", "connection:Connected", "replication:WFBitMapS", "replication:SyncSource.* done:", "replication:Established")
	c.InSync()

	b.Disk(0).Fail(lab.FailAll)
	write()
	eb.told(" disk:Failed", " disk:Diskless")
	if text := ea.told("peer-disk:Diskless"); strings.Contains(text, "Detaching") || strings.Contains(text, "replication:Sync") {
		t.Errorf("a failure looks like a detach, or a resync was reported twice:\n%s", text)
	}

	b.Run("urbdadm", "disconnect", "--force", r0)
	ea.told("connection:NetworkFailure", "connection:Unconnected", "connection:Connecting")
	b.Run("urbdadm", "connect", r0)
	ea.told("connection:Connected")

	b.Kill()
	ea.told("connection:NetworkFailure", "connection:Unconnected", "connection:Connecting")
}

// Two nodes that repeat their handshake have never been Connected, so no listener hears of a broken connection.
func TestEventsOfARepeatedHandshake(t *testing.T) {
	c := three(t, native.Options{Net: "rr-conflict retry-connect;", More: quorumOff})
	a, b := c.Nodes[0], c.Nodes[1]
	a.Run("urbdadm", "secondary", r0)
	a.Run("urbdadm", "disconnect", r0)
	a.Run("urbdadm", "primary", r0)
	b.Run("urbdadm", "primary", r0)
	ea, eb := listen(t, a), listen(t, b)
	a.Run("urbdadm", "connect", r0)
	const ofA, ofB = "peer-node-id:0 .*connection:", "peer-node-id:1 .*connection:"
	text := ea.told(ofB+"Connecting", ofB+"Unconnected", ofB+"Connecting") + eb.told(ofA+"Unconnected", ofA+"Connecting")
	a.Run("urbdadm", "secondary", r0)
	text += ea.told(ofB+"Connected") + eb.told(ofA+"Connected")
	if strings.Contains(text, "BrokenPipe") || strings.Contains(text, "NetworkFailure") {
		t.Errorf("a handshake that is repeated looks like a failure:\n%s", text)
	}
}

// Quorum and suspension are reported, and a node that has missed writes never offers itself for
// promotion on its own data.
func TestEventsOfACluster(t *testing.T) {
	c := three(t, native.Options{More: "options { quorum majority; on-no-quorum suspend-io; }"})
	a, b, d := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	ea, eb := listen(t, a), listen(t, b)

	b.Run("urbdadm", "down", r0)
	text := eb.told("connection:Disconnecting", "connection:StandAlone", "disk:Detaching", "disk:Diskless", "destroy resource")
	var load native.Load
	load.Start(a, native.Minor(0, 0), 1)
	load.Await(t)
	load.End(t)
	b.Run("urbdadm", "up", r0)
	text += eb.told("create device .*quorum:no", "disk:Attaching", "quorum:yes")
	c.InSync()
	b.Run("urbdadm", "suspend-io", r0) // marks the end of what is looked at
	text += eb.told("replication:SyncTarget", "suspended:user")
	if strings.Contains(text, "may_promote:yes") {
		t.Errorf("beside a Primary, or with old data:\n%s", text)
	}

	b.Kill()
	d.Kill()
	ea.told("suspended:quorum", "quorum:no")
	d.Boot()
	ea.told("suspended:no")
}
