package sim

import (
	"strings"
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// Two nodes that change other options at the same time must not swap their algorithms, after which a verify would find
// that every block differs.
func TestDifferentVerifyAlgsStayKnown(t *testing.T) {
	p := featurePair(1, nil)
	run(t, p.World, func() {
		nets := map[*Node]replication.NetConf{}
		for i, n := range p.Nodes {
			p.Conf.Net.VerifyAlg = []string{"sha1", "sha256"}[i]
			nets[n] = p.Conf.Net
			p.Up(n)
		}
		p.Wait(10*Second, "connected", func() bool { return p.A.vols[0].Repl() == state.Established && p.B.vols[0].Repl() == state.Established })
		p.Do(p.A, replication.CmdPrimary, true)
		p.Wait(60*Second, "initial sync", p.InSync)
		for _, n := range p.Nodes {
			n.Command(command{Kind: replication.CmdNetOpts, Peer: p.Other(n).ID, Net: new(nets[n])})
			n.Command(command{Kind: replication.CmdPeerDeviceOpts, Peer: p.Other(n).ID, PeerDev: new(replication.DefaultPeerDeviceConf())})
		}
		p.Run(Second)
		for _, n := range p.Nodes {
			r := n.Command(command{Kind: replication.CmdVerify, Peer: p.Other(n).ID, Stop: replication.VerifyFrom})
			p.Wait(10*Second, "the answer", func() bool { return r.Done })
			if r.Code != state.SSNoVerifyAlg || !strings.Contains(r.Text, `me="`+nets[n].VerifyAlg) {
				p.failf("node %d: verify: %v %s", n.ID, r.Code, r.Text)
			}
		}
		p.A.Command(command{Kind: replication.CmdNetOpts, Peer: p.B.ID, Net: new(nets[p.B])})
		p.Run(Second)
		for _, n := range p.Nodes {
			p.verify(n, 0, replication.VerifyFrom)
		}
		p.CheckSettled()
	})
}
