package create

import (
	"net/netip"

	"github.com/urbd/urbd/internal/provision"
	"github.com/urbd/urbd/internal/provision/confedit"
)

// checkWitness refuses a witness that a new resource could not use.
func (p *plan) checkWitness() error {
	if p.witness == nil {
		return nil
	}
	servers := map[string][]netip.Addr{}
	for _, m := range p.members {
		servers[m.Name] = m.Addresses
	}
	if err := provision.CheckWitnessIsSeparate(p.witness.Address, servers); err != nil {
		return err
	}
	return p.spec.Witness.Check()
}

// planWitness gives a new resource the witness of the command line.
func (p *plan) planWitness() {
	var keys []string
	var servers []confedit.Host
	for id, m := range p.members {
		servers = append(servers, confedit.Host{Name: m.Name, ID: id})
		for _, found := range secretLine().FindAllStringSubmatch(m.Existing, -1) {
			keys = append(keys, found[1])
		}
	}
	w := p.spec.Witness
	p.witness = w.WitnessFor(servers, w.ReuseOrMakeKey(keys, servers), nil)
}
