package node

import (
	"sync"

	"github.com/urbd/urbd/ublk"
)

// inUse are the minors of some resources whose block device or socket somebody uses.
func (n *Node) inUse(all []*resource) map[uint32]bool {
	used := map[uint32]bool{}
	for minor, use := range n.uses(all) {
		used[minor] = use.Open
	}
	return used
}

// uses says how, by minor.
func (n *Node) uses(all []*resource) map[uint32]ublk.Use {
	n.mu.Lock()
	ctl := n.ublk
	n.mu.Unlock()
	if ctl == nil {
		return nil
	}
	var ids []int
	for _, r := range all {
		ids = append(ids, r.deviceIDs()...)
	}
	used := map[uint32]ublk.Use{}
	for id, use := range ctl.Uses(ids) {
		used[uint32(id)] = use
	}
	return used
}

func (r *resource) deviceIDs() (ids []int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, v := range r.volumes {
		if v.dev != nil {
			ids = append(ids, v.dev.id)
		}
	}
	return ids
}

// openings counts how often a block device may have been opened or closed, as far as that
// is known: nobody tells us.
func (n *Node) openings() uint64 {
	n.mu.Lock()
	ctl, ok := n.ublk.(interface{ Openings() uint64 })
	n.mu.Unlock()
	if !ok {
		return 0
	}
	return ctl.Openings()
}

// Openings counts how often a device may have been opened or closed.
func (k *kernel) Openings() uint64 { return openers().Changes() }

// openers is this machine's.
var openers = sync.OnceValue(ublk.NewOpeners)

func (k *kernel) Uses(ids []int) map[int]ublk.Use {
	paths := make([]string, len(ids))
	for i, id := range ids {
		paths[i] = ublk.BlockPath(id)
	}
	found, used := openers().Uses(paths), map[int]ublk.Use{}
	for i, id := range ids {
		used[id] = found[paths[i]]
	}
	return used
}
