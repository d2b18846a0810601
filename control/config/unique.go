package config

import (
	"iter"
	"strings"

	"github.com/urbd/urbd/internal/cli/refusal"
)

// registry remembers where each minor, disk and meta-data slot of a host was first used, so that a second use can be
// refused.
type registry struct {
	first    map[string]Pos
	warnings *[]hostWarning
}

func (u registry) claim(pos Pos, kind, name string) {
	if first, used := u.first[kind+name]; used {
		fail(pos, refusal.Because("conflicting use of %s '%s' ...\n%s: %s '%s' first used here.", kind, name, first, kind, name).
			Then("Give the volume that is new a %s that no other volume of that host has.", strings.TrimPrefix(kind, "device-")))
	}
	u.first[kind+name] = pos
}

// checkUnique refuses minors, disks, meta-data slots and listening addresses
// that two resources claim on the same host.
func (r *Resources) checkUnique() {
	u := registry{map[string]Pos{}, &r.hostWarnings}
	for _, res := range r.List {
		for _, h := range res.Hosts {
			if h.Section.Kind != HostThis {
				u.host(h)
			}
		}
	}
	r.checkAddresses()
}

func (u registry) host(h *Host) {
	names := h.Names
	if len(names) == 0 {
		names = []string{h.Name}
	}
	for _, name := range names {
		for _, v := range h.Volumes {
			u.volume(name, h, v)
		}
	}
}

func (u registry) volume(name string, h *Host, v *Volume) {
	pos := v.Section.Pos
	u.claim(pos, "device-minor", "device-minor:"+name+":"+itoa(v.Minor))
	if v.Diskless() || h.Lower != nil {
		return
	}
	disk := "disk:" + name + ":" + v.Disk
	if first, used := u.first["disk"+disk]; used && v.hostsDisk { // drbdadm accepts this.
		// Only that host gets the warning, because a generated configuration may have the same placeholder as the disk
		// of all a peer's volumes.
		text := "disk " + v.Disk + " of " + name + " is used already, at " + first.String() + ": only one of the volumes can attach it at a time"
		*u.warnings = append(*u.warnings, hostWarning{Warning{pos, text}, name})
	} else {
		u.claim(pos, "disk", disk)
	}
	switch {
	case v.MetaDisk == "internal":
	case v.MetaIndex < 0:
		u.claim(pos, "meta-disk", name+":"+v.MetaDisk)
	default:
		u.claim(pos, "meta-disk", name+":"+v.MetaDisk+"["+itoa(v.MetaIndex)+"]")
	}
}

// checkAddresses refuses an address that two resources listen on. Addresses are
// compared over all hosts: a cluster doesn't give one address to two machines.
func (r *Resources) checkAddresses() {
	first := map[Address]*Resource{}
	for _, res := range r.List {
		for a := range res.addresses() {
			if other := first[a]; other != nil && other != res {
				fail(res.Section.Pos, refusal.Because("in resource %s\n\t%s is also used %s (resource %s)", res.Name, a, other.Section.Pos, other.Name).
					Then("Give the resource that is new a port of its own, on all of its hosts."))
			}
			first[a] = res
		}
	}
}

// addresses yields the address of each end of each path. It skips the ends that have a proxy: other machines never
// connect to such an address, so several machines may use the same one.
func (r *Resource) addresses() iter.Seq[Address] {
	return func(yield func(Address) bool) {
		for _, c := range r.Connections {
			for _, path := range c.Paths {
				for _, e := range path.Ends {
					if e.Proxy == nil && !yield(e.Address) {
						return
					}
				}
			}
		}
	}
}
