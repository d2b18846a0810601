package confedit

import (
	"fmt"
	"net/netip"

	"github.com/urbd/urbd/control/config"
)

// WithAddresses returns the file with other IP addresses for the hosts that it has among those named. The ports stay.
func (f File) WithAddresses(addresses map[string]netip.Addr) (File, error) {
	before, err := f.decode().meaning()
	if err != nil {
		return f, err
	}
	e := &editor{decoded: f.decode(), before: before}
	owners := map[config.Address]string{}
	for _, old := range before.Hosts {
		if old.Address.IsZero() {
			continue
		}
		h := Host{Address: old.Address}
		was, _ := netip.ParseAddr(h.Address.Addr) // The parser has checked it.
		if next, isNamed := addresses[old.Name]; isNamed && next != was {
			if next.Is4() != was.Is4() {
				return f, fmt.Errorf("%s has the address %v, and %v is of another family", old.Name, was, next)
			}
			h.Address.Addr = next.String()
			e.setInHost(old.Name, "address", h.AddressValue())
		}
		if other := owners[h.Address]; other != "" {
			return f, fmt.Errorf("%s and %s would both have the address %s", other, old.Name, h.AddressValue())
		}
		owners[h.Address] = old.Name
	}
	if _, err := e.meaning(); err != nil {
		return f, fmt.Errorf("the result would not be valid (%w)", err)
	}
	return f.with(e.Text)
}

// Witness returns the witness that the file names, or nil.
func (f File) Witness() (*Witness, error) {
	r, err := f.decode().meaning()
	if err != nil {
		return nil, err
	}
	return WitnessOf(r), nil
}
