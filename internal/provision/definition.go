package provision

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/internal/provision/confedit"
	"github.com/urbd/urbd/replication/forecast"
)

// definition is what a node's configuration says of the resource, with all that it inherits.
type definition struct {
	Hosts      []host            `json:"Hosts"` // The witness is none of them.
	Witness    *confedit.Witness `json:"Witness"`
	DerivedIDs bool              `json:"DerivedIDs"`

	Quorum         forecast.Rule `json:"Quorum"`
	Redundancy     forecast.Rule `json:"Redundancy"`
	SetsQuorum     bool          `json:"SetsQuorum"`            // The option quorum is written, perhaps as "off".
	EndsRecord     string        `json:"EndsRecord"`            // It names an option that allows no record, if there is one.
	TwoPrimaries   bool          `json:"TwoPrimaries,omitzero"` // A connection allows two Primaries.
	SetsEncryption bool          `json:"SetsEncryption"`        // A connection has the option tls or require-encryption written.
	Demands        bool          `json:"Demands"`               // A connection has 'require-encryption yes'.
	Options        string        `json:"Options"`               // All options outside of the hosts, as a dump.
}

// host is a node of a definition.
type host struct {
	confedit.Host
	Volumes []volume `json:"Volumes"`
}

// volume has the disks of a volume on one node.
type volume struct {
	Number    int    `json:"Number"`
	Minor     int    `json:"Minor"`
	Disk      string `json:"Disk"`      // It is empty for a node without a disk.
	MetaDisk  string `json:"MetaDisk"`  // It is empty for internal meta data.
	IsIndexed bool   `json:"IsIndexed"` // The meta data are in a numbered place of MetaDisk.
}

func (v volume) hasSameDisks(o volume) bool { return v.Disk == o.Disk && v.MetaDisk == o.MetaDisk }

func (v volume) String() string {
	if v.MetaDisk != "" {
		return v.Disk + " with the meta disk " + v.MetaDisk
	}
	return v.Disk
}

// sameName reports whether two names are those of one machine, as the configuration compares them.
func sameName(a, b string) bool { return (&config.Host{Names: []string{a}}).Is(b) }

// host returns the host of a name, or nil. d may be nil.
func (d *definition) host(name string) *host {
	if d != nil {
		if i := slices.IndexFunc(d.Hosts, func(h host) bool { return sameName(h.Name, name) }); i >= 0 {
			return &d.Hosts[i]
		}
	}
	return nil
}

// volume returns a volume without a disk if the host lacks that number. h may be nil.
func (h *host) volume(number int) volume {
	if h != nil {
		if i := slices.IndexFunc(h.Volumes, func(v volume) bool { return v.Number == number }); i >= 0 {
			return h.Volumes[i]
		}
	}
	return volume{Number: number}
}

// define returns the definition of a resource, or nil if conf lacks it.
func define(conf *config.Resources, name string) (*definition, error) {
	r := conf.Find(name)
	if r == nil {
		return nil, nil
	}
	d := &definition{Witness: confedit.WitnessOf(r), DerivedIDs: r.DerivedIDs, Options: inheritedOptions(conf, name)}
	for _, h := range r.Machines() {
		if h.Section.Kind != config.HostOn || len(h.Names) != 1 {
			return nil, fmt.Errorf("%v: a host that is floating, is stacked or has several names is no machine that ssh could reach. Make the change in the file of each node, and run 'urbdadm adjust %s' there", h.Section.Pos, name)
		}
		d.Hosts = append(d.Hosts, host{confedit.HostOf(h), volumesOf(h)})
	}
	d.Quorum, d.SetsQuorum = quorumRule(r.Options, "quorum")
	d.Redundancy, _ = quorumRule(r.Options, "quorum-minimum-redundancy")
	if d.SetsQuorum && d.Quorum != forecast.Majority {
		d.EndsRecord = "another quorum than 'majority'"
	}
	for _, c := range r.Connections {
		_, setsTLS := c.Net.Get(config.Find(config.SectionNet, "tls"))
		demand, setsDemand := c.Net.Get(config.Find(config.SectionNet, "require-encryption"))
		d.SetsEncryption, d.Demands = d.SetsEncryption || setsTLS || setsDemand, d.Demands || demand == "yes"
		twoPrimaries, _ := c.Net.Get(config.Find(config.SectionNet, "allow-two-primaries"))
		d.TwoPrimaries = d.TwoPrimaries || twoPrimaries == "yes"
		if protocol, _ := c.Net.Get(config.Find(config.SectionNet, "protocol")); !strings.EqualFold(cmp.Or(protocol, "C"), "C") {
			d.EndsRecord = "protocol " + protocol
		}
	}
	return d, nil
}

func volumesOf(h *config.Host) (all []volume) {
	for _, v := range h.Volumes {
		next := volume{Number: v.VNR, Minor: v.Minor}
		if !v.Diskless() {
			if next.Disk = v.Disk; v.MetaDisk != "internal" {
				next.MetaDisk, next.IsIndexed = v.MetaDisk, v.MetaIndex >= 0
			}
		}
		all = append(all, next)
	}
	return all
}

func quorumRule(options config.List, name string) (rule forecast.Rule, isSet bool) {
	value, isSet := options.Get(config.Find(config.SectionOptions, name))
	if n, err := strconv.Atoi(value); err == nil {
		return forecast.Rule(n), isSet
	}
	return map[string]forecast.Rule{"majority": forecast.Majority, "all": forecast.All}[strings.ToLower(value)], isSet
}

func inheritedOptions(conf *config.Resources, name string) string {
	var b strings.Builder
	for _, s := range conf.Tree.Inherited().Resources {
		if s.Name == name {
			only := &config.Tree{Resources: []*config.ResourceSection{{Name: name, Sections: s.Sections}}}
			_ = only.Dump(&b, config.DumpStyle{}) // A Builder does not fail.
		}
	}
	return b.String()
}
