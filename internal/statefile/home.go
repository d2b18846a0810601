package statefile

import (
	"sync"
	"sync/atomic"
)

// A Home has the current name of a resource that is up. It serialises the use of the resource's files with its rename.
type Home struct {
	roots  Roots
	name   atomic.Pointer[string]
	moving sync.RWMutex
}

// NewHome returns the home of a resource. It looks at no file.
func NewHome(roots Roots, name string) *Home {
	h := &Home{roots: roots}
	h.name.Store(&name)
	return h
}

// Name returns the present name of the resource. It never waits. h may be nil.
func (h *Home) Name() string {
	if h == nil {
		return ""
	}
	return *h.name.Load()
}

// Stores reports whether the daemon has a folder for files that outlast a reboot. h may be nil.
func (h *Home) Stores() bool { return h != nil && h.roots[VarLib] != "" }

// Path returns where the file of a row is at the moment, for a message. The row's only word is NAME.
func (h *Home) Path(r *Row) string { return r.Path(h.roots[r.Root], h.Name()) }

// Use calls do with the path of a row's file, which stays there until do returns. do must not call Use.
func (h *Home) Use(r *Row, do func(path string) error) error {
	h.moving.RLock()
	defer h.moving.RUnlock()
	return do(h.Path(r))
}

// Rename is Roots.Rename. If commit succeeds, it has called takeName, at the moment from which the new name counts.
func (h *Home) Rename(to string, commit func(takeName func()) error) error {
	h.moving.Lock()
	defer h.moving.Unlock()
	return h.roots.Rename(h.Name(), to, func() error { return commit(func() { h.name.Store(&to) }) })
}
