package agent

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/internal/provision/confedit"
	"github.com/urbd/urbd/internal/provision/protocol"
	"github.com/urbd/urbd/replication/forecast"
)

// define returns the definition of a resource, or nil if conf lacks it.
func define(conf *config.Resources, name string) (*protocol.Definition, error) {
	r := conf.Find(name)
	if r == nil {
		return nil, nil
	}
	d := &protocol.Definition{Witness: confedit.WitnessOf(r), DerivedIDs: r.DerivedIDs, Options: inheritedOptions(conf, name)}
	for _, h := range r.Machines() {
		if h.Section.Kind != config.HostOn || len(h.Names) != 1 {
			return nil, fmt.Errorf("%v: a host that is floating, is stacked or has several names is no machine that ssh could reach. Make the change in the file of each node, and run 'urbdadm adjust %s' there", h.Section.Pos, name)
		}
		d.Hosts = append(d.Hosts, protocol.Host{Host: confedit.HostOf(h), Volumes: volumesOf(h)})
	}
	d.Quorum, d.SetsQuorum = quorumRule(r.Options, "quorum")
	d.Redundancy, _ = quorumRule(r.Options, "quorum-minimum-redundancy")
	if d.SetsQuorum && d.Quorum != forecast.Majority {
		d.RecordBlocker = "another quorum than 'majority'"
	}
	for _, c := range r.Connections {
		_, setsTLS := c.Net.Get(config.Find(config.SectionNet, "tls"))
		demand, setsDemand := c.Net.Get(config.Find(config.SectionNet, "require-encryption"))
		d.SetsEncryption, d.RequiresEncryption = d.SetsEncryption || setsTLS || setsDemand, d.RequiresEncryption || demand == "yes"
		twoPrimaries, _ := c.Net.Get(config.Find(config.SectionNet, "allow-two-primaries"))
		d.TwoPrimaries = d.TwoPrimaries || twoPrimaries == "yes"
		if protocol, _ := c.Net.Get(config.Find(config.SectionNet, "protocol")); !strings.EqualFold(cmp.Or(protocol, "C"), "C") {
			d.RecordBlocker = "protocol " + protocol
		}
	}
	return d, nil
}

func volumesOf(h *config.Host) (all []protocol.Volume) {
	for _, v := range h.Volumes {
		next := protocol.Volume{Number: v.VNR, Minor: v.Minor}
		if !v.Diskless() {
			next.Disk = v.Disk
			if v.MetaDisk != "internal" {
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
