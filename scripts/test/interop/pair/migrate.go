package pair

import "github.com/urbd/urbd/scripts/lab"

// Migrate hands n's lower disk, with all that is on it, to a node of the other kind, which runs on host. The peer goes
// on meanwhile. If it is Primary, its application notices nothing.
func (n *Node) Migrate(host *lab.Node) error {
	peer := n.peer
	if err := peer.Do("disconnect"); err != nil {
		return err
	}
	if peer.Kind == Urbd { // kernel DRBD is told the addresses with connect
		if err := peer.Do("del-path"); err != nil {
			return err
		}
	}
	if err := n.Do("down"); err != nil {
		return err
	}
	n.Node = host
	if n.Kind == Kernel {
		n.runBy('u')
	} else {
		n.runBy('k')
	}
	if n.Kind == Urbd && n.daemon == nil {
		n.StartDaemon()
	}
	if peer.Kind == Urbd {
		if err := peer.Do("new-path"); err != nil {
			return err
		}
	}
	for _, verb := range []string{"new", "attach", "connect"} {
		if err := n.Do(verb); err != nil {
			return err
		}
	}
	return peer.Do("connect")
}
