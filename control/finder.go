package control

import (
	"slices"

	"github.com/urbd/urbd/control/genl"
)

// Finder is an optional interface of a Backend with many resources. It answers for one resource without asking the
// others. Without it, Control takes a whole Snapshot for each request.
type Finder interface {
	// Find is what Snapshot has of one resource, nil if there is none of that name.
	Find(name string) *Resource
	// OwnerOf returns the resource that has a minor, and the device with its numbers and options but without states. It
	// returns "" and nil if no resource has the minor.
	OwnerOf(minor uint32) (resource string, d *Device)
	// Listening returns the resources with a path from a local address, in the order of
	// Snapshot: their names, and their connections with peers and paths.
	Listening(at genl.Addr) []Resource
}

// finderOf returns the backend's own Finder, or else one that searches snapshots.
func finderOf(b Backend) Finder {
	if f, ok := b.(Finder); ok {
		return f
	}
	return snapshots{b}
}

type snapshots struct{ b Backend }

func (s snapshots) Find(name string) *Resource { return FindResource(s.b.Snapshot(), name) }

func (s snapshots) OwnerOf(minor uint32) (string, *Device) {
	r, d := FindMinor(s.b.Snapshot(), minor)
	if r == nil {
		return "", nil
	}
	return r.Name, d
}

func (s snapshots) Listening(at genl.Addr) []Resource {
	return slices.DeleteFunc(s.b.Snapshot(), func(r Resource) bool {
		return !slices.ContainsFunc(r.Connections, func(c Connection) bool { return c.from(at) })
	})
}

// from tells whether a path of the connection begins at a local address.
func (c *Connection) from(at genl.Addr) bool {
	return slices.ContainsFunc(c.Paths, func(p PathState) bool { return p.MyAddr == at })
}
