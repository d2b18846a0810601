package pair

import (
	"crypto/x509"
	"fmt"
	"os"
	"regexp"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/transport/ktls/ktlstest"
)

// Certify gives all pairs a certificate, and starts the program tlshd, which does the handshakes of
// the kernel nodes. They share it, so the certificate has both names.
func Certify(t ktlstest.TB, l *lab.Lab, tlshd string, pairs []*Cluster) error {
	if err := lab.Here("modprobe", "-a", "gcm", "aesni-intel"); err != nil {
		return err
	}
	ca := ktlstest.New(t)
	file := ca.Node("A", ca, func(c *x509.Certificate) { c.DNSNames = []string{"A", "B"} })
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	for _, c := range pairs {
		for _, n := range c.Nodes {
			if n.Kind == Urbd {
				n.WriteFile("/etc/tlshd.conf", string(text))
			}
		}
	}
	l.StartRoot("tlshd", tlshd, "-s", "-c", file)
	return nil
}

// Encrypt sets the option tls. A kernel is told by netlink: Debian's drbdsetup does not know it.
func (n *Node) Encrypt() error {
	if n.Kind == Urbd {
		n.Net = append(n.Net, "tls=yes")
		return nil
	}
	const fieldTLS = 38
	ask := genl.NewMessage(genl.CmdChgNetOpts, genl.NoMinor, 0)
	ask.PutContext(genl.CfgContext{ResourceName: n.Name, PeerNodeID: uint32(n.peer.ID), Volume: genl.NoVolume})
	ask.PutFields(genl.NestNetConf, genl.FieldValue{Number: fieldTLS, Value: true})
	answers, err := ask9(ask, 0)
	if err != nil {
		return fmt.Errorf("%s: tls: %w", n.Label, err)
	}
	m, err := genl.Parse(answers[0])
	if err == nil && !m.Code().OK() {
		err = fmt.Errorf("%s: tls: %v", n.Label, m.Code())
	}
	return err
}

var encrypted = regexp.MustCompile(`TlsCurr[RT]xSw\s+([2-9]|\d\d)`)

// Encrypts fails unless two streams or more are encrypted both ways in the node's namespace.
func (n *Node) Encrypts() error {
	stat, err := n.Try("cat", "/proc/net/tls_stat")
	if err == nil && len(encrypted.FindAllString(stat, -1)) != 2 {
		err = fmt.Errorf("%s has streams in clear:\n%s", n.Label, stat)
	}
	return err
}
