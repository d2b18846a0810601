package apply

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/provision"
	"github.com/urbd/urbd/internal/provision/nodeset"
	"github.com/urbd/urbd/internal/provision/protocol"
	"github.com/urbd/urbd/internal/witness/link"
)

// changeWitness disconnects all servers from the old witness before it writes any file. Otherwise a repeated run could
// not tell with which key a connection was made.
func (c *change) changeWitness() error {
	w := c.witnessChange
	if w == nil {
		return nil
	}
	if err := c.Refresh(w.servers); err != nil {
		return err
	}
	if c.onlyWitness() { // The question may have waited for hours.
		if err := c.checkServersMeet(); err != nil {
			return err
		}
	}
	for _, s := range []protocol.Step{protocol.StepDisconnectWitness, protocol.StepWrite, protocol.StepAdjust} {
		for _, p := range w.servers {
			if k := p.WitnessConnection(); s == protocol.StepDisconnectWitness && (k == nil || w.next != nil && k.Net.SharedSecret == w.next.Keys[p.NodeName]) {
				continue
			}
			if _, err := p.Do(s, protocol.ChangeRequest{Text: []byte(w.texts[p.NodeName])}); err != nil {
				return err
			}
		}
	}
	if w.next != nil {
		if err := c.awaitWitness(); err != nil {
			return err
		}
	}
	if w.isForced {
		fmt.Fprintf(c.out, "The new witness is connected. Its vote counts once the nodes that have quorum have admitted it; 'urbdadm health %s' says what is missing.\n"+
			"Repeat this command when both nodes are connected again.\n", c.Resource)
	} else if w.dropsOldVote() {
		provision.DeregisterWitness(link.Bar, cmp.Or(w.outdated, w.old), c.out)
	}
	return nil
}

// awaitWitness returns when either server could go on with the witness alone.
func (c *change) awaitWitness() error {
	w := c.witnessChange
	lacks := func(p *nodeset.Node) string {
		switch k := p.WitnessConnection(); {
		case k == nil:
			return c.Resource + " is not up on " + p.NodeName
		case !nodeset.IsConnected(k):
			return fmt.Sprintf("%s is not connected to the witness (%s)", p.NodeName, cmp.Or(k.Facts.Reason, k.Stats.Why, "it does not answer"))
		case !w.isForced && slices.ContainsFunc(p.Devices(), func(d control.Device) bool { return p.HasGoodDisk(int(d.Volume)) && !countsThreeVotes(&d) }):
			return "the vote of the witness does not count yet on " + p.NodeName
		}
		return ""
	}
	for deadline := time.Now().Add(protocol.ConnectTimeout); ; time.Sleep(protocol.PollPeriod) {
		if err := c.Refresh(w.servers); err != nil {
			return err
		}
		i := slices.IndexFunc(w.servers, func(p *nodeset.Node) bool { return lacks(p) != "" })
		if i < 0 {
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("%s after %v. 'urbdadm health --all-nodes %s' says why", lacks(w.servers[i]), protocol.ConnectTimeout, c.Resource)
		}
	}
}

func countsThreeVotes(d *control.Device) bool {
	return d.Stats.Guarantee == protocol.RecordPromise && d.Facts.VotesPresent >= 3
}
