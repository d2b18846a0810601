package lab

import (
	"errors"
	"fmt"
	"os"
)

// newRootNode makes node number i without namespaces: an address on the switch and
// disks. Kernel DRBD is a node of this kind, as many as it has resources: it opens its
// sockets in the root namespace whoever configures it.
func (l *Lab) newRootNode(i int, name string) *Node {
	n := &Node{Name: name, Addr: fmt.Sprintf("10.77.0.%d", i+1), lab: l, index: i, root: true}
	if err := os.MkdirAll(n.private("/"), 0o755); err != nil {
		l.t.Fatalf("lab: %v", err)
	}
	n.makeDisks()
	if err := errors.Join(addAddress(bridge, n.Addr+"/24"), addAddress(bridge, n.Addr6()+"/64")); err != nil {
		l.t.Fatalf("lab: %v", err)
	}
	return n
}
