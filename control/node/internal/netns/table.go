package netns

import (
	"maps"
	"net/netip"
	"slices"
	"sync"

	"github.com/urbd/urbd/internal/stored"
	"github.com/urbd/urbd/transport/route"
)

// Table has the namespaces of the local addresses that are not in the daemon's own network namespace. It
// keeps them in File for the next daemon.
type Table struct {
	File string
	// OnRefusal is told of a file that cannot be used. The table is empty then.
	OnRefusal func(error)

	mu      sync.Mutex // No other mutex is taken while this one is held.
	byLocal map[netip.AddrPort]ID
}

// Lookup returns the namespace of a local address, or nil for the daemon's own.
func (t *Table) Lookup(local netip.AddrPort) route.Namespace {
	t.mu.Lock()
	defer t.mu.Unlock()
	if id, ok := t.all()[local]; ok {
		return id
	}
	return nil
}

// Of returns the ID of a local address's namespace, which is the zero ID for the daemon's own.
func (t *Table) Of(local netip.AddrPort) ID {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.all()[local]
}

// IDs returns each namespace of the table once.
func (t *Table) IDs() (ids []ID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, id := range t.all() {
		if !slices.Contains(ids, id) {
			ids = append(ids, id)
		}
	}
	return ids
}

var tableFile = stored.Kind{Limit: stored.LargeLimit, IsPrivate: true, IsVolatile: true,
	Next: "Run 'urbdadm down' and 'up' for each resource that has its addresses in another network namespace"}

// all returns the table; mu is held. The file is read at the first use, because during an upgrade this
// daemon starts while the previous one may still add paths.
func (t *Table) all() map[netip.AddrPort]ID {
	if t.byLocal == nil {
		if err := tableFile.Read(t.File, &t.byLocal); stored.IsRefused(err) {
			t.OnRefusal(err)
		}
	}
	if t.byLocal == nil {
		t.byLocal = map[netip.AddrPort]ID{}
	}
	return t.byLocal
}

// Set notes the namespace of a local address. The zero ID stands for the daemon's own.
func (t *Table) Set(local netip.AddrPort, id ID) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.all()[local] == id {
		return nil
	}
	next := maps.Clone(t.byLocal)
	next[local] = id
	if id == (ID{}) {
		delete(next, local)
	}
	return t.store(next)
}

// Forget takes all addresses of a namespace out of the table.
func (t *Table) Forget(id ID) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	next := maps.Clone(t.all())
	maps.DeleteFunc(next, func(_ netip.AddrPort, in ID) bool { return in == id })
	return t.store(next)
}

// store replaces the table; mu is held.
func (t *Table) store(next map[netip.AddrPort]ID) error {
	if err := tableFile.Write(t.File, next); err != nil {
		return err
	}
	t.byLocal = next
	return nil
}
