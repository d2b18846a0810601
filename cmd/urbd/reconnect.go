package main

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/client"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/netlink"
	"github.com/urbd/urbd/transport/ktls"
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

// beyondSuccessor names the connections that the program which said hello cannot make. The first
// release has no TLS and speaks only DRBD 8.4's protocol; it is the one that takes no admin socket.
func beyondSuccessor(h *hello, all []control.Resource) error {
	return eachConnected(all, func(r *control.Resource, c *control.Connection) error {
		switch {
		case c.Net.RequireEncryption && !c.Net.TLS && !h.Encrypts:
			return fmt.Errorf("urbd %s does not know 'require-encryption yes'. Remove that line on all nodes, and run 'urbdadm adjust %s' on each", h.Version, r.Name)
		case h.Port:
		case c.Net.TLS:
			return fmt.Errorf("urbd %s has no TLS", h.Version)
		case len(r.Connections) > 1:
			return fmt.Errorf("urbd %s connects a resource to one peer only", h.Version)
		}
		return nil
	})
}

// checkForOlderDaemon is what the command "urbd upgrade" checks itself, for a running daemon of a
// version that does not. Such a daemon does not tell what its peers have shown.
func checkForOlderDaemon() error {
	daemon, err := netlink.Dial()
	if err != nil {
		return nil // the daemon may be out of reach, and still hand over
	}
	defer daemon.Close()
	t, err := client.Load(daemon, "")
	if err != nil {
		return nil // likewise
	}
	err = wouldLose(ownCertificates(t.Resources, ktls.ConfigFiles...))
	if isFromOlderDaemon(t.Resources) {
		err = errors.Join(err, refuseTwoPrimaries("the running daemon", t.Resources))
	}
	return err
}

// ownCertificates checks this node's certificates for those connections of which the daemon says
// nothing about certificates.
func ownCertificates(all []control.Resource, files ...string) error {
	verdicts := map[ktls.Keys]error{}
	return eachConnected(all, func(_ *control.Resource, c *control.Connection) error {
		if !c.Net.TLS || c.Stats.CertificateExpires != 0 || c.Stats.TLSWarning != "" {
			return nil
		}
		keys := ktls.Keys{Ring: c.Net.TLSKeyring, Certificate: c.Net.TLSCertificate, Private: c.Net.TLSPrivkey}
		err, known := verdicts[keys]
		if !known {
			var credentials *ktls.Credentials
			if credentials, err = ktls.Load(keys, files...); err == nil {
				err = credentials.Foresee(nil, c.Net.Name, time.Now())
			}
			verdicts[keys] = err
		}
		return err
	})
}
