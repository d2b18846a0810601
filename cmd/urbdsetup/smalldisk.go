package main

import (
	"fmt"
	"slices"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/client"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/health"
)

// tellOfSmallDisks prints, once for each connection that is waited for, that a disk is too small for that
// connection. It returns true if there is such a connection: the wait cannot succeed then.
func (w *waiter) tellOfSmallDisks() (found bool) {
	isDown := func(c control.Connection) bool {
		return c.Info.State != genl.Connected && slices.ContainsFunc(c.PeerDevices, func(pd control.PeerDevice) bool { return w.inScope(&c, &pd) })
	}
	if r := w.model.find(w.filter); r == nil || !slices.ContainsFunc(r.Connections, isDown) {
		return false
	}
	examined, err := client.Examine(w.filter) // Events do not say why a connection is down.
	if err != nil {
		return false // The wait itself notices a daemon that has gone.
	}
	for _, r := range examined.Resources {
		for _, c := range r.Connections {
			if !isDown(c) || !health.IsDownForSmallDisk(&c) {
				continue
			}
			found = true
			if !w.toldOfSmallDisk[c.PeerNodeID] {
				w.toldOfSmallDisk[c.PeerNodeID] = true
				w.live.Set("")
				fmt.Fprintf(w.t.err, "%s: %s cannot be connected: %s\n", r.Name, c.Net.Name, c.Facts.Reason)
				w.t.advise(health.NextStepFor(r.Name, &c))
			}
		}
	}
	return found
}
