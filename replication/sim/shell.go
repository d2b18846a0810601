package sim

import "github.com/urbd/urbd/replication"

// This file answers the questions that a core asks its daemon. Only the cores of aimed runs ask them.

// askShell starts all cores anew, so that they ask about openers and about the size of their disks as those of a
// daemon do. It has to be called before they are configured.
func (s *clusterRun) askShell(seed uint64) {
	for _, n := range s.Nodes {
		n.shell, n.Core = &Rand{seed ^ 0x5e11 + uint64(n.ID)}, nil
		n.Start(s.Conf.Res)
	}
}

// answerQuestions answers the core's questions after a short delay. It says that no volume has an opener that the core
// does not know of, and how much room a disk has.
func (n *Node) answerQuestions(fx *replication.Effects) {
	for _, k := range fx.AccessQuery {
		if k.Disconnect {
			continue // No run promotes by an open. A story that does gives the answer itself.
		}
		if !k.Promotion { // The core cannot serve a request on a Secondary, and no run promotes a node for that.
			n.w.after(0, func() { n.Command(replication.Command{Kind: replication.CmdAdmit, Vol: k.Vol, Refused: &k}) })
			continue
		}
		n.answerLater(replication.Command{Kind: replication.CmdOpeners, Peer: k.Peer, Openers: replication.OpenersAdmitted})
	}
	for _, r := range fx.Resize {
		n.answerLater(replication.Command{Kind: replication.CmdResize, Vol: r.Vol, Asked: true})
	}
}

func (n *Node) answerLater(cmd replication.Command) {
	incarnation := n.incarnation
	n.w.after(n.shell.Between(1e4, 1e5<<n.shell.Intn(12)), func() {
		if n.incarnation == incarnation {
			if cmd.Asked {
				cmd.Capacity = n.volume(uint16(cmd.Vol)).capacity()
			}
			n.Command(cmd)
		}
	})
}
