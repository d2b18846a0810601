package agent

import (
	"fmt"
	"slices"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/transport/ktls"
)

// checkOptions refuses a resource that this node could parse but not bring up, so that no file is written for it. r may
// be nil.
func checkOptions(r *config.Resource, node string) error {
	if r == nil {
		return nil
	}
	for _, c := range r.Connections {
		if !slices.ContainsFunc(c.Hosts[:], func(h *config.Host) bool { return h.Is(node) }) {
			continue
		}
		options := map[string]string{}
		for _, s := range c.Net {
			options[s.Option.Name] = s.Value
		}
		if err := control.CheckNetOptions(options); err != nil {
			return fmt.Errorf("the daemon would refuse the options of %s: %w", r.Name, err)
		}
		if options["tls"] == "yes" {
			if err := ktls.Available(); err != nil {
				return fmt.Errorf("'tls yes' needs the kernel's TLS: %w. Run 'modprobe tls' there, or leave the option out: two nodes with urbd encrypt without it", err)
			}
		}
	}
	return nil
}
