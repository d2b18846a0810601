package native

import (
	"errors"
	"strings"
	"testing"

	"github.com/urbd/urbd/scripts/lab"
)

// standAlone tells whether the node has given its peer up.
func standAlone(s *Status) bool { return s.all("StandAlone") }

// connecting tells whether the node waits for its peer.
func connecting(s *Status) bool { return s.all("Connecting") }

// all tells whether every connection is in a state.
func (s *Status) all(state string) bool {
	for _, p := range s.Peers {
		if p.State != state {
			return false
		}
	}
	return len(s.Peers) > 0
}

// logged waits for a line of n's daemon since its log had the length from.
func (n *Node) logged(from int, text string) {
	n.t.Helper()
	lab.Eventually(n.t, timeout, n.Name+": log: "+text, func() error {
		if log := n.daemon.Log(); !strings.Contains(log[min(from, len(log)):], text) {
			return errors.New("not yet")
		}
		return nil
	})
}

// Peers that do not fit each other do not connect, say why, and get on once the
// configuration is right.
func TestRefuse(t *testing.T) {
	c := New(t, Options{Net: secret("right"), Down: true})
	c.Nodes[0].Run("urbdadm", "up", Resource)
	c.strangers()
	c.wrongSecret()
	c.otherProtocol()
	c.unrelatedData()
}

func secret(s string) string { return `cram-hmac-alg sha256; shared-secret "` + s + `";` }

// strangers: who is not the configured peer is turned away, and so is what is not a peer
// at all.
func (c *Cluster) strangers() {
	a, b := c.Nodes[0], c.Nodes[1]
	a.Await("waiting for the peer", connecting)
	b.Run("ip", "addr", "add", "10.77.0.77/32", "dev", "eth0")
	knockAs := func(from, with string) {
		b.Run("ip", "route", "replace", a.Addr+"/32", "dev", "eth0", "src", from)
		lab.Eventually(c.t, timeout, "the port, which opens after the state is Connecting", func() error {
			_, err := b.Try("bash", "-c", "exec >/dev/tcp/"+a.Addr+"/7789 || exit; ("+with+"); true") // the other end may close it meanwhile
			return err
		})
	}
	knockAs("10.77.0.77", "true")
	a.logged(0, "Closing unexpected connection")
	from := len(a.daemon.Log())
	knockAs(b.Addr, "head -c 100000 /dev/urandom")
	a.logged(from, "wrong magic")
	knockAs(b.Addr, `printf '\x83\x74\x02\x67\x00\x0b\xff\xff'`) // P_PROTOCOL of 65535 bytes, too early
	a.logged(from, "P_PROTOCOL")
	a.Await("waiting for the peer", connecting)
}

// configure gives n a configuration of its own.
func (c *Cluster) configure(n *Node, o Options) {
	c.t.Helper()
	n.WriteFile("/etc/urbd.conf", c.Expand(o.config()))
}

func (c *Cluster) wrongSecret() {
	other := c.o
	other.Net = secret("wrong")
	c.configure(c.Nodes[1], other)
	c.Nodes[1].Run("urbdadm", "up", Resource)
	for _, n := range c.Nodes {
		n.Await("StandAlone", standAlone)
		n.logged(0, "Authentication of peer failed")
		n.logged(0, "does not fit the shared-secret")
		if text := n.Run("urbdsetup", "status", "--json", Resource); !strings.Contains(text, "Make shared-secret and cram-hmac-alg the same on both nodes") {
			c.t.Errorf("%s: the status does not say what to do:\n%s", n.Name, text)
		}
	}
}

func (c *Cluster) otherProtocol() {
	other := c.o
	other.Protocol = "A"
	c.configure(c.Nodes[1], other)
	froms := map[*Node]int{}
	for _, n := range c.Nodes {
		froms[n] = len(n.daemon.Log())
	}
	c.Each(func(n *Node) { n.Run("urbdadm", "adjust", Resource) })
	for _, n := range c.Nodes {
		n.Await("StandAlone", standAlone)
		n.logged(froms[n], "Peer authenticated using the shared-secret")
		n.logged(froms[n], "incompatible protocol settings")
	}
	c.configure(c.Nodes[1], c.o)
	c.Each(func(n *Node) { n.Run("urbdadm", "adjust", Resource) })
	for _, n := range c.Nodes {
		n.Await("connection", (*Status).Connected)
	}
}

// unrelatedData: nodes whose data never had to do with each other do not mix them.
func (c *Cluster) unrelatedData() {
	c.Each(func(n *Node) {
		n.Run("urbdadm", "disconnect", Resource)
		n.Run("urbdadm", "primary", "--force", Resource)
		n.Run("urbdadm", "secondary", Resource)
		for range 3 { // until the history has forgotten the generation that both began with
			n.Run("urbdadm", "new-current-uuid", "--clear-bitmap", Resource+"/0")
		}
		n.Run("urbdadm", "connect", Resource)
	})
	for _, n := range c.Nodes {
		n.Await("StandAlone", standAlone)
		n.logged(0, "Unrelated data, aborting!")
	}
}
