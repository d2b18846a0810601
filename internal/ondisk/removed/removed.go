// Package removed has the two files by which a node that was removed in its absence learns of that.
//
//	apply --Add--> removed/NAME.json on each node that stays. Its daemon answers these nodes at its port.
//	that answer --> removed-by/NAME.json on the removed node, which then connects to no other node.
//
// control/node/removal.go has the rules.
package removed

import (
	"errors"
	"io/fs"
	"net/netip"
	"slices"
	"syscall"

	"github.com/urbd/urbd/internal/atomicfile"
	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/internal/stored"
)

var (
	listFile = stored.Kind{Next: "Remove it, and make sure that the nodes which 'urbdadm apply' has removed stay off"}
	byFile   = stored.Kind{Next: "Remove it. If this node has been removed from the resource, run 'urbdadm destroy' here"}
)

// A Node is a former peer that does not know of its removal.
type Node struct {
	Name   string `json:"name"`
	NodeID uint32 `json:"node_id"`
	Paths  []Path `json:"paths"`
}

// A Path is a way by which a Node was connected.
type Path struct {
	Local  netip.AddrPort `json:"local"`
	Remote netip.AddrPort `json:"remote"`
}

type list struct {
	Nodes []Node `json:"nodes"`
}

type removal struct {
	By string `json:"by"`
}

// read takes a missing file for an empty one.
func read(home *statefile.Home, row *statefile.Row, kind stored.Kind, into any) error {
	if !home.Stores() {
		return nil
	}
	err := home.Use(row, func(path string) error { return kind.Read(path, into) })
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return nil
	}
	return err
}

func write(home *statefile.Home, row *statefile.Row, kind stored.Kind, value any, isEmpty bool) error {
	if !home.Stores() {
		return nil
	}
	return home.Use(row, func(path string) error {
		if isEmpty {
			return atomicfile.Remove(path)
		}
		return kind.Write(path, value)
	})
}

// Nodes returns the nodes that were removed from a resource in their absence.
func Nodes(home *statefile.Home) ([]Node, error) {
	var l list
	if err := read(home, statefile.RemovedNodes, listFile, &l); err != nil {
		return nil, err
	}
	return l.Nodes, nil
}

// Add notes a node that is about to be removed. It replaces a file that cannot be read.
func Add(home *statefile.Home, n Node) error {
	nodes, _ := Nodes(home)
	nodes = slices.DeleteFunc(nodes, func(o Node) bool { return o.Name == n.Name })
	return write(home, statefile.RemovedNodes, listFile, list{append(nodes, n)}, false)
}

// Readmit is for a peer that is being configured. A removed node of its name is a member again, and one that had its
// address is no longer answered there.
func Readmit(home *statefile.Home, name string, address netip.Addr) error {
	nodes, err := Nodes(home)
	isAtAddress := func(p Path) bool { return p.Remote.Addr() == address }
	if !slices.ContainsFunc(nodes, func(n Node) bool { return n.Name == name || slices.ContainsFunc(n.Paths, isAtAddress) }) {
		return err
	}
	nodes = slices.DeleteFunc(nodes, func(n Node) bool { return n.Name == name })
	for i := range nodes {
		nodes[i].Paths = slices.DeleteFunc(nodes[i].Paths, isAtAddress)
	}
	return write(home, statefile.RemovedNodes, listFile, list{nodes}, len(nodes) == 0)
}

// By returns the peer that has told this node of its removal, or "".
func By(home *statefile.Home) (peer string, _ error) {
	var r removal
	if err := read(home, statefile.RemovedBy, byFile, &r); err != nil {
		return "", err
	}
	return r.By, nil
}

// SetBy stores what By returns.
func SetBy(home *statefile.Home, peer string) error {
	return write(home, statefile.RemovedBy, byFile, removal{peer}, peer == "")
}
