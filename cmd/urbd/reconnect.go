package main

import (
	"errors"
	"fmt"
	"strings"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
)

// An upgrade ends all connections, and the new daemon makes them again. This file refuses an
// upgrade after which a connection that is up now would stay down. A daemon that is started in any
// other way never asks: it has no connections to lose.

// wouldLose turns the reasons why connections could not be made again, a line each, into the
// refusal of an upgrade.
func wouldLose(why error) error {
	if why == nil {
		return nil
	}
	return fmt.Errorf("connections that are up now could not be made again:\n  %s\n"+
		"Mend that and try again. To upgrade all the same, for example because a peer has renewed its certificate since: urbd upgrade --force",
		listed(why))
}

// listed returns the first lines of an error for an indented list, and says how many more there are.
func listed(why error) string {
	const most = 5
	lines := strings.Split(why.Error(), "\n")
	if more := len(lines) - most; more > 0 {
		lines = append(lines[:most], fmt.Sprintf("and %d more", more))
	}
	return strings.Join(lines, "\n  ")
}

// eachConnected collects what check has to say of the connections that are up.
func eachConnected(all []control.Resource, check func(*control.Resource, *control.Connection) error) error {
	var errs []error
	for i := range all {
		r := &all[i]
		for j := range r.Connections {
			c := &r.Connections[j]
			if c.Info.State != genl.Connected {
				continue
			}
			if err := check(r, c); err != nil {
				errs = append(errs, fmt.Errorf("%s:%s: %w", r.Name, c.Net.Name, err))
			}
		}
	}
	return errors.Join(errs...)
}

// unmetDemands names the connections whose demand for encryption the program which said hello does not know.
func unmetDemands(h *hello, all []control.Resource) error {
	return eachConnected(all, func(r *control.Resource, c *control.Connection) error {
		if c.Net.Witness != "" && !h.Encrypts { // Both came with the same release.
			return fmt.Errorf("urbd %s knows no witness. Take the witness out of the resource with 'urbdadm apply %s'", h.Version, r.Name)
		}
		if c.Net.RequireEncryption && !c.Net.TLS && !h.Encrypts {
			return fmt.Errorf("urbd %s does not know 'require-encryption yes'. Remove that line on all nodes, and run 'urbdadm adjust %s' on each", h.Version, r.Name)
		}
		return nil
	})
}
