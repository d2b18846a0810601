package config

import (
	"net/netip"
	"slices"
)

// WitnessAddress returns the option witness of a connection, or "" if the connection has none.
func (c *Connection) WitnessAddress() string {
	address, _ := c.Net.Get(Find(SectionNet, "witness"))
	return address
}

// IsWitness reports whether a host only stands for a witness. It is no machine that has this configuration, and its address
// is a placeholder.
func (r *Resource) IsWitness(h *Host) bool {
	addr, _ := netip.ParseAddr(h.Address.Addr)
	hasDisk := slices.ContainsFunc(h.Volumes, func(v *Volume) bool { return !v.Diskless() })
	return addr.IsUnspecified() && !hasDisk && slices.ContainsFunc(r.Connections, func(c *Connection) bool {
		return slices.Contains(c.Hosts[:], h) && c.WitnessAddress() != ""
	})
}

// Machines returns the hosts without a witness.
func (r *Resource) Machines() []*Host { return slices.DeleteFunc(slices.Clone(r.Hosts), r.IsWitness) }
