package control

import (
	"slices"

	"github.com/urbd/urbd/control/genl"
)

// Quorum returns the quorum that is in force, as a value of that option. Where the option is left out, that is a majority
// for as long as the daemon counts votes.
func (r *Resource) Quorum() int32 {
	countsVotes := func(d Device) bool { return d.Stats.Guarantee == "urbd" || d.Stats.Guarantee == "drbd" }
	if r.Opts.QuorumIsUnset() && slices.ContainsFunc(r.Devices, countsVotes) {
		return genl.QuorumMajority
	}
	return r.Opts.Quorum
}

// ObeysPairRule reports whether this node is promoted only if it knows that no absent peer has gone on without it.
func (r *Resource) ObeysPairRule() bool {
	return r.Quorum() == genl.QuorumOff && (r.Opts.QuorumIsUnset() || r.Fences())
}

// Fences reports whether the resource has peers, and a fencing policy toward each of them.
func (r *Resource) Fences() bool {
	const dontCare = 0
	return len(r.Connections) > 0 && !slices.ContainsFunc(r.Connections, func(c Connection) bool { return c.Net.FencingPolicy == dontCare })
}
