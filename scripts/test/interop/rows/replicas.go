package rows

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/urbd/urbd/scripts/test/interop/pair"
)

// This file reads and compares the lower disks.

// sameData compares all data of the nodes that are meant to have a disk, byte by byte.
func (r *run) sameData(args []string) (string, error) {
	var first []byte
	nodes := slices.DeleteFunc(r.nodes(labels(args)), func(n *pair.Node) bool { return n.Client })
	for i, n := range nodes {
		data, err := n.Data(span{Length: pair.WholeDisk})
		switch {
		case err != nil:
			return "", err
		case r.app != nil && !r.app.isIn(data):
			return "", fmt.Errorf("the disks differ from what was written: that of %s does", n.Label)
		case i == 0:
			first = data
		case !bytes.Equal(data, first):
			at := 0
			for at < min(len(data), len(first)) && data[at] == first[at] {
				at++
			}
			return "", fmt.Errorf("the disks differ: those of %s and %s at byte %d", nodes[0].Label, n.Label, at)
		}
	}
	return "", nil
}

// arrived waits until two nodes have the same wherever the row has written.
func (r *run) arrived(p *pair.Pair) error {
	return p.Await(settleLimit, "the same data", func(_, _ pair.State) bool {
		a, errA := p.A.Digest(r.touched)
		b, errB := p.B.Digest(r.touched)
		return errA == nil && errB == nil && a == b
	})
}

// sealed is the block that the step "seal" writes. Rows with that step leave its whole activity-log extent alone.
var sealed = span{From: 15 << 20, Length: 4096}

func sealOf(n *pair.Node) []byte {
	b := pair.Aligned(int(sealed.Length))
	copy(b, "seal of "+n.Label)
	return b
}

// seal writes a marker to a node's lower disk, bypassing DRBD. The marker differs from node to node, so a full resync
// destroys it.
func (r *run) seal(n *pair.Node, _ []string) (string, error) {
	return "", n.Poke(sealed.From, sealOf(n))
}

// unseal checks that the marker is intact, and removes it.
func (r *run) unseal(n *pair.Node, _ []string) (string, error) {
	b, err := n.Data(sealed)
	if err != nil {
		return "", err
	}
	if !bytes.Equal(b, sealOf(n)) {
		return "", fmt.Errorf("%s got a block that nobody wrote: there was a full resync", n.Label)
	}
	clear(b)
	return "", n.Poke(sealed.From, b)
}
