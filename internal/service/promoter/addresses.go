package promoter

import (
	"slices"
	"time"

	"github.com/urbd/urbd/internal/service/floating"
	"github.com/urbd/urbd/internal/service/promoter/rules"
	"github.com/urbd/urbd/internal/service/servicefile"
)

// This file applies the decisions of package rules to the service's floating IP addresses. The kernel gives each
// address a lifetime of a few seconds, so the address disappears by itself from a node that stops renewing it.

// findAddresses chooses the interfaces of a service's addresses.
func findAddresses(s *servicefile.Service) (all []*floating.Address, err error) {
	for _, a := range s.Addresses {
		found, err := floating.Find(a.Prefix, a.Interface)
		if err != nil {
			return nil, err
		}
		all = append(all, found)
	}
	return all, nil
}

// stillHasAddresses reports whether the addresses that the previous promoter has set have not expired yet.
func stillHasAddresses(s *servicefile.Service) bool {
	all, err := findAddresses(s)
	return err == nil && !slices.ContainsFunc(all, func(a *floating.Address) bool { return !a.IsSet() })
}

// renewMargin is how old a decision may be when it reaches the kernel. The safety margin of the lease covers this
// delay. An older decision gets a shorter lifetime.
const renewMargin = 100 * time.Millisecond

// updateAddresses drops, renews and announces the floating addresses as d demands. d was made at decidedAt.
func (p *promoter) updateAddresses(d *rules.Decision, decidedAt time.Duration) (err error) {
	if d.DropAddress {
		p.log.Info().Msg("giving the addresses up")
		for _, a := range p.addresses {
			if err := a.Drop(); err != nil {
				p.log.Warn().Err(err).Msg("an address is left to its lifetime")
			}
		}
		p.addresses = nil
	}
	if d.Lifetime == 0 {
		return nil
	}
	if p.addresses == nil {
		p.log.Info().Msg("taking the addresses")
		if p.addresses, err = findAddresses(p.service); err != nil {
			return err
		}
	}
	for _, a := range p.addresses {
		lifetime := d.Lifetime
		if late := servicefile.Now() - decidedAt; late > renewMargin {
			lifetime = (lifetime - late).Truncate(time.Second)
		}
		if lifetime <= 0 {
			return nil
		}
		if err := a.Renew(lifetime); err != nil {
			return err
		}
	}
	if d.Announce {
		go p.announce(p.addresses) // Closing a packet socket waits for the kernel's RCU.
	}
	return nil
}

func (p *promoter) announce(all []*floating.Address) {
	for _, a := range all {
		if err := a.Announce(); err != nil {
			p.log.Warn().Err(err).Msg("the neighbours may go on sending to the former node")
		}
	}
}
