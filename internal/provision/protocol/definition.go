package protocol

import (
	"slices"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/provision/confedit"
	"github.com/urbd/urbd/replication/forecast"
)

// Definition is what a node's configuration says of the resource, with all that it inherits.
type Definition struct {
	Hosts      []Host            `json:"Hosts"` // The witness is none of them.
	Witness    *confedit.Witness `json:"Witness"`
	DerivedIDs bool              `json:"DerivedIDs"`

	Quorum             forecast.Rule `json:"Quorum"`
	Redundancy         forecast.Rule `json:"Redundancy"`
	SetsQuorum         bool          `json:"SetsQuorum"`            // The option quorum is written, perhaps as "off".
	RecordBlocker      string        `json:"EndsRecord"`            // It names an option that allows no record, if there is one.
	TwoPrimaries       bool          `json:"TwoPrimaries,omitzero"` // A connection allows two Primaries.
	SetsEncryption     bool          `json:"SetsEncryption"`        // A connection has the option tls or require-encryption written.
	RequiresEncryption bool          `json:"Demands"`               // A connection has 'require-encryption yes'.
	Options            string        `json:"Options"`               // All options outside of the hosts, as a dump.
}

// Host is a node of a definition.
type Host struct {
	confedit.Host
	Volumes []Volume `json:"Volumes"`
}

// Volume has the disks of a volume on one node.
type Volume struct {
	Number    int    `json:"Number"`
	Minor     int    `json:"Minor"`
	Disk      string `json:"Disk"`      // It is empty for a node without a disk.
	MetaDisk  string `json:"MetaDisk"`  // It is empty for internal meta data.
	IsIndexed bool   `json:"IsIndexed"` // The meta data are in a numbered place of MetaDisk.
}

func (v Volume) HasSameDisks(o Volume) bool { return v.Disk == o.Disk && v.MetaDisk == o.MetaDisk }

func (v Volume) String() string {
	if v.MetaDisk != "" {
		return v.Disk + " with the meta disk " + v.MetaDisk
	}
	return v.Disk
}

// SameName reports whether two names are those of one machine, as the configuration compares them.
func SameName(a, b string) bool { return (&config.Host{Names: []string{a}}).Is(b) }

// Host returns the host of a name, or nil. d may be nil.
func (d *Definition) Host(name string) *Host {
	if d != nil {
		if i := slices.IndexFunc(d.Hosts, func(h Host) bool { return SameName(h.Name, name) }); i >= 0 {
			return &d.Hosts[i]
		}
	}
	return nil
}

// Volume returns a volume without a disk if the host lacks that number. h may be nil.
func (h *Host) Volume(number int) Volume {
	if h != nil {
		if i := slices.IndexFunc(h.Volumes, func(v Volume) bool { return v.Number == number }); i >= 0 {
			return h.Volumes[i]
		}
	}
	return Volume{Number: number}
}

// AttachedVolumes returns the volumes of r that have a disk. r may be nil.
func AttachedVolumes(r *control.Resource) (all []Volume) {
	if r == nil {
		return nil
	}
	for _, d := range r.Devices {
		if d.Disk != nil {
			v := Volume{Number: int(d.Volume), Minor: int(d.Minor), Disk: d.Disk.BackingDev}
			if d.Disk.MetaDevIdx >= 0 || d.Disk.MetaDevIdx == genl.MetaFlexExternal {
				v.MetaDisk, v.IsIndexed = d.Disk.MetaDev, d.Disk.MetaDevIdx >= 0
			}
			all = append(all, v)
		}
	}
	return all
}

// WitnessConnection returns the connection of r to its witness, or nil. r may be nil.
func WitnessConnection(r *control.Resource) *control.Connection {
	if r != nil {
		if i := slices.IndexFunc(r.Connections, func(k control.Connection) bool { return k.Net.Witness != "" }); i >= 0 {
			return &r.Connections[i]
		}
	}
	return nil
}

// HasName reports whether one of names is the same machine as name.
func HasName(names []string, name string) bool {
	return slices.ContainsFunc(names, func(n string) bool { return SameName(n, name) })
}

// ServiceBlocker names an option with which no promoter starts the service, or returns "".
func (d *Definition) ServiceBlocker() string {
	switch {
	case len(d.Hosts) == 1:
		return ""
	case d.TwoPrimaries:
		return "allow-two-primaries"
	}
	return d.RecordBlocker
}
