package native

import (
	"strings"
	"testing"
)

// Nodes whose verify-alg differs replicate, as two nodes of DRBD 9.3.5 do. Only a verify is refused.
func TestVerifyAlgDiffers(t *testing.T) {
	for name, net := range map[string]string{"another": "verify-alg sha1;", "none": ""} {
		t.Run(name, func(t *testing.T) {
			c := New(t, Options{DiskMB: 4, Net: "verify-alg sha256;", Down: true})
			a, b := c.Nodes[0], c.Nodes[1]
			other := c.o
			other.Net = net
			c.configure(b, other)
			c.Up()
			for _, n := range c.Nodes {
				n.logged(0, "Different verify-alg settings")
				if said := n.Fails("urbdadm", "verify", Resource).Stderr; !strings.Contains(said, `"sha256"`) || !strings.Contains(said, "the same verify-alg") {
					t.Errorf("%s: the refusal does not say what differs, or what to do:\n%s", n.Name, said)
				}
			}
			c.Adjust(func(*Options) {})
			a.Run("urbdadm", "verify", Resource, "--wait")
			b.Run("urbdadm", "verify", Resource, "--wait")
		})
	}
}
