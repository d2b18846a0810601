package provision

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/provision/confedit"
	"github.com/urbd/urbd/internal/provision/reshape"
	"github.com/urbd/urbd/internal/witness/link"
	"github.com/urbd/urbd/replication/state"
)

// This file is what apply does about a witness. The stages of package reshape keep the witness that there is. A new one comes
// after the last stage, when the servers are connected and need no third vote. It takes the node-id of the old one, so to the
// record it is a tie-breaker that has lost its vote.

// witnessChange gives the servers another witness, or none.
type witnessChange struct {
	old, next *confedit.Witness // Either may be nil.
	servers   []*participant    // Those that can be reached.
	texts     map[string]string // Their last files.
	isForced  bool              // The servers are not connected with each other.
	outdated  *confedit.Witness // The witness with its present keys, if it stays and the servers get new ones. Otherwise it is nil.
}

// onlyWitness reports whether the command names a witness and no nodes.
func (c *change) onlyWitness() bool { return len(c.spec.Nodes) == 0 && c.spec.Witness != nil }

// witnessLink returns the connection of the machine's daemon to a witness, or nil.
func (p *participant) witnessLink() *control.Connection {
	if p.State != nil {
		if i := slices.IndexFunc(p.State.Connections, func(k control.Connection) bool { return k.Net.Witness != "" }); i >= 0 {
			return &p.State.Connections[i]
		}
	}
	return nil
}

// filedKeys returns the keys in the files of all nodes, which differ after an interrupted run.
func (c *change) filedKeys() (keys []string) {
	for _, p := range c.all {
		if p.isKnown && p.Definition != nil && p.Definition.Witness != nil {
			keys = slices.AppendSeq(keys, maps.Values(p.Definition.Witness.Keys))
		}
	}
	return keys
}

// lastingKeys returns the filed keys that these servers may keep. A server that leaves takes its key along, so the others get
// new ones. A key tells for which servers it was made, so a run that follows an interrupted one still sees that. Keys that the
// witness refuses are replaced too.
func (c *change) lastingKeys(servers []confedit.Host) []string {
	for _, p := range c.reached() {
		k := p.witnessLink()
		if k != nil && !isConnected(k) && k.Facts.Cause == state.CauseWitnessRefuses || !c.onlyWitness() && c.joins(p) {
			return nil
		}
	}
	wanted := c.spec.Witness
	mayBeApart := wanted.Force && c.onlyWitness() // Then they need the vote that there is.
	return slices.DeleteFunc(c.filedKeys(), func(text string) bool {
		key, err := link.ParseKey(text)
		return err != nil || !mayBeApart && !key.IsFor(wanted.Token, rosterOf(servers))
	})
}

// checkWitnessApart refuses to put the witness on a server, or a server on the witness's machine. A resource that has such a
// witness already may still be changed in other ways.
func (c *change) checkWitnessApart() error {
	address, isNew := "", c.spec.Witness != nil
	if isNew {
		address = c.spec.Witness.Address
	} else if filed := c.lead.Definition.Witness; filed != nil {
		address = filed.Address
	}
	servers := map[string][]netip.Addr{}
	for _, p := range c.reached() {
		k := p.witnessLink()
		changes := isNew || c.joins(p) || p.State != nil && (k == nil || k.Net.Witness != address)
		if changes && (c.onlyWitness() || c.targets[p.name].wanted != nil) {
			servers[p.name] = p.Addresses
		}
	}
	if len(servers) == 0 {
		return nil
	}
	return checkApart(address, servers)
}

// endsWithWitness reports whether the resource has a witness after the command.
func (c *change) endsWithWitness() bool {
	if w := c.spec.Witness; w != nil {
		return w.Address != ""
	}
	return c.lead.Definition.Witness != nil
}

// checkPair refuses nodes on the command line that the witness does not fit.
func (c *change) checkPair() error {
	switch {
	case c.byFile() || !c.endsWithWitness() || len(c.spec.Nodes) == 2:
		return nil
	case c.spec.Witness == nil:
		return fmt.Errorf("%s has a witness, which is the third vote of two nodes. Add '--witness none' to do without it", c.resource)
	}
	return errNoPair
}

// planOnlyWitness is makePlan for a command that leaves the nodes as they are.
func (c *change) planOnlyWitness() error {
	var servers []confedit.Host
	for _, h := range c.lead.Definition.Hosts {
		servers = append(servers, h.Host)
	}
	isClient := func(h confedit.Host) bool { return h.Disk == "" }
	switch {
	case c.endsWithWitness() && (len(servers) != 2 || slices.ContainsFunc(servers, isClient)):
		return errNoPair
	case !c.endsWithWitness() && len(servers) < 3 && c.hasService():
		return errServiceNeedsThree(c.resource)
	}
	files := map[*participant]confedit.File{}
	for _, p := range c.reached() {
		if p.own() == nil || p.State == nil {
			return fmt.Errorf("%s is not up on %s. Run 'urbdadm apply %[1]s' first, with the nodes and disks that it shall have", c.resource, p.name)
		}
		files[p] = confedit.File{Text: string(p.Text), Resource: c.resource}
	}
	if err := c.checkWitnessApart(); err != nil {
		return err
	}
	if err := c.editWitness(files, servers); err != nil {
		return err
	}
	return c.checkServersMeet()
}

// checkServersMeet refuses to change the witness while a server may be working with the old one.
func (c *change) checkServersMeet() error {
	w := c.witnessChange
	away := slices.IndexFunc(c.all, func(p *participant) bool {
		return p != c.lead && (p.session == nil || !hasName(c.lead.peerNames(isConnected), p.name))
	})
	switch {
	case away < 0:
		return nil
	case w.old == nil || w.next == nil:
		return fmt.Errorf("%s is not connected to %s, or cannot be reached through ssh. Bring it back first", c.all[away].name, c.lead.name)
	case !c.spec.Witness.Force:
		return fmt.Errorf("%s is not connected to %s, or cannot be reached through ssh. The old witness may only be cut off, and %[1]s may be writing with its vote.\n"+
			"Bring %[1]s back first. If you know that it is switched off, add --force", c.all[away].name, c.lead.name)
	}
	w.isForced = true
	return nil
}

// keptWitness returns the witness of a file as a stage with these hosts has it. A new server gets its key from the token.
func (c *change) keptWitness(now *confedit.Witness, hosts []confedit.Host) (*confedit.Witness, error) {
	if now == nil {
		return nil, nil
	}
	kept := *now
	kept.Keys = map[string]string{}
	for _, h := range hosts {
		key, err := link.ParseKey(now.Keys[h.Name])
		switch wanted := c.spec.Witness; {
		case err == nil && int(key.Node) == h.ID:
		case !c.endsWithWitness():
			return nil, nil // It goes when the node comes that takes its place.
		case wanted == nil:
			return nil, fmt.Errorf("%s needs a key for the witness. Add '--witness %s' and the token, which 'urbd witness token SITE' prints there", h.Name, now.Address)
		default:
			keys := slices.Collect(maps.Values(now.Keys))
			if key = wanted.keyAmong(keys, hosts); !slices.Contains(keys, key.String()) {
				return nil, fmt.Errorf("the token is not that of the present witness. Replace the witness first, with 'urbdadm apply %s --witness %s' and the token", c.resource, wanted.Address)
			}
			key = key.Sibling(wanted.Token, uint8(h.ID))
		}
		kept.Keys[h.Name] = key.String()
	}
	return &kept, nil
}

// withHosts is File.WithHosts for a file that may have a witness.
func withHosts(file confedit.File, hosts []confedit.Host, w *confedit.Witness) (confedit.File, error) {
	bare, err := file.WithWitness(nil)
	if err != nil {
		return file, err
	}
	edited, err := bare.WithHosts(hosts)
	if err != nil {
		return file, err
	}
	if edited == bare {
		return file.WithWitness(w)
	}
	return edited.WithWitness(w)
}

// editWitness gives the files of the servers the witness of the command line.
func (c *change) editWitness(files map[*participant]confedit.File, servers []confedit.Host) error {
	wanted := c.spec.Witness
	w := &witnessChange{old: c.lead.Definition.Witness, texts: map[string]string{}}
	if wanted.Address != "" {
		w.next = wanted.witnessFor(servers, wanted.keyAmong(c.lastingKeys(servers), servers), w.old)
		if w.dropsOldVote() {
			oldKeys := slices.Collect(maps.Values(w.old.Keys))
			if key := wanted.keyAmong(oldKeys, servers); slices.Contains(oldKeys, key.String()) {
				w.outdated = wanted.witnessFor(servers, key, w.old)
			}
		}
	}
	for _, p := range c.all {
		file, has := files[p]
		isServer := slices.ContainsFunc(servers, func(h confedit.Host) bool { return sameName(h.Name, p.name) })
		if !has || !isServer && p != c.lead { // A lead that leaves still has the file with which the others are compared.
			continue
		}
		file, err := file.WithWitness(w.next)
		if d := cmp.Or(p.Definition, c.lead.Definition); err == nil && w.next != nil && !d.SetsQuorum {
			c.addsQuorum = true
			file, err = file.WithOptions(pairOptions, clusterOptions)
		}
		if err != nil {
			return fmt.Errorf("%s: %s cannot be edited safely: %w.\n'urbdadm init --print' with --witness shows the lines of a witness. Write them into the file by hand, and run 'urbdadm apply %s'", p.name, p.File, err, c.resource)
		}
		if files[p] = file; !isServer {
			continue
		}
		if err := c.checkWitnessText(p, file.Text, w.next != nil); err != nil {
			return err
		}
		w.texts[p.name], w.servers = file.Text, append(w.servers, p)
	}
	c.witnessChange = w
	return wanted.check()
}

func (c *change) checkWitnessText(p *participant, text string, hasWitness bool) error {
	r, err := p.do(stepTry, changeRequest{Text: []byte(text)})
	if err == nil && hasWitness && r.Definition != nil && r.Definition.EndsRecord != "" {
		return fmt.Errorf("%s has %s, under which a witness gives no promise. Correct %s, and run 'urbdadm apply %s' first", p.name, r.Definition.EndsRecord, p.File, c.resource)
	}
	return err
}

// dropsOldVote reports whether the old witness's vote is of no use afterwards.
func (w *witnessChange) dropsOldVote() bool {
	if w.old == nil || w.next == nil {
		return w.old != nil
	}
	for server, key := range w.next.Keys {
		if w.old.Keys[server] == key {
			return false
		}
	}
	return true
}

func (c *change) showWitness() {
	switch w := c.witnessChange; {
	case w == nil:
	case w.next == nil && w.old == nil:
		fmt.Fprintln(c.out, "The resource has no witness.")
	case w.next == nil:
		fmt.Fprintf(c.out, "The witness at %s is removed.\n", w.old.Address)
	case w.old == nil:
		fmt.Fprintf(c.out, "The witness at %s becomes the third vote. It gets no data.\n", w.next.Address)
	case w.outdated != nil:
		fmt.Fprintf(c.out, "The servers get new keys for the witness at %s, so that no former server has one.\n", w.next.Address)
	case w.dropsOldVote():
		fmt.Fprintf(c.out, "The witness at %s takes the place of the one at %s, whose vote counts no more.\n", w.next.Address, w.old.Address)
	default:
		fmt.Fprintf(c.out, "The witness keeps its vote, and is at %s.\n", w.next.Address)
	}
}

// showOnlyWitness is show for a command that leaves the nodes as they are.
func (c *change) showOnlyWitness() {
	fmt.Fprintf(c.out, "Plan for the resource %s:\n\n", c.resource)
	c.showWitness()
	if c.addsQuorum {
		fmt.Fprintln(c.out, addsQuorumText)
	}
	switch w := c.witnessChange; {
	case w.isForced:
		fmt.Fprintln(c.out, "Warning: the nodes are apart. A node that cannot be reached keeps the old witness. If both of those run, they may be writing.")
	case w.next == nil && w.old != nil && len(c.all) == 2:
		fmt.Fprintln(c.out, twoUnderQuorumText)
	default:
		fmt.Fprintln(c.out, "The nodes and disks stay as they are, and the volume stays in use.")
	}
}

// changeWitness parts all servers from the old witness before it writes a file. A repeated run could not tell any more
// with which key a connection was made.
func (c *change) changeWitness() error {
	w := c.witnessChange
	if w == nil {
		return nil
	}
	if err := c.refresh(w.servers); err != nil {
		return err
	}
	if c.onlyWitness() { // The question may have waited for hours.
		if err := c.checkServersMeet(); err != nil {
			return err
		}
	}
	for _, s := range []step{stepPart, stepWrite, stepAdjust} {
		for _, p := range w.servers {
			if k := p.witnessLink(); s == stepPart && (k == nil || w.next != nil && k.Net.SharedSecret == w.next.Keys[p.name]) {
				continue
			}
			if _, err := p.do(s, changeRequest{Text: []byte(w.texts[p.name])}); err != nil {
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
			"Repeat this command when both nodes are connected again.\n", c.resource)
	} else if w.dropsOldVote() {
		dismiss(link.Bar, cmp.Or(w.outdated, w.old), c.out)
	}
	return nil
}

// awaitWitness returns when either server could go on with the witness alone.
func (c *change) awaitWitness() error {
	w := c.witnessChange
	lacks := func(p *participant) string {
		switch k := p.witnessLink(); {
		case k == nil:
			return c.resource + " is not up on " + p.name
		case !isConnected(k):
			return fmt.Sprintf("%s is not connected to the witness (%s)", p.name, cmp.Or(k.Facts.Reason, k.Stats.Why, "it does not answer"))
		case !w.isForced && slices.ContainsFunc(p.devices(), func(d control.Device) bool { return p.hasGoodDisk(int(d.Volume)) && !countsThreeVotes(&d) }):
			return "the vote of the witness does not count yet on " + p.name
		}
		return ""
	}
	for deadline := time.Now().Add(connectLimit); ; time.Sleep(pollPeriod) {
		if err := c.refresh(w.servers); err != nil {
			return err
		}
		i := slices.IndexFunc(w.servers, func(p *participant) bool { return lacks(p) != "" })
		if i < 0 {
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("%s after %v. 'urbdadm health --all-nodes %s' says why", lacks(w.servers[i]), connectLimit, c.resource)
		}
	}
}

func countsThreeVotes(d *control.Device) bool {
	return d.Stats.Promise == recordPromise && d.Facts.VotesPresent >= 3
}

// witnessVote returns what the planner needs to know of the witness, as a node sees it.
func witnessVote(p *participant) reshape.Witness {
	switch k := p.witnessLink(); {
	case k == nil:
		return reshape.NoWitness
	case isConnected(k):
		return reshape.PresentWitness
	}
	return reshape.AbsentWitness
}

// partFromWitness is the agent's side of stepPart. In an orderly disconnect a Primary first learns to do without that vote.
func (a *agent) partFromWitness() error {
	r, err := a.state()
	k := (&participant{State: r}).witnessLink()
	if err != nil || k == nil {
		return err
	}
	disconnect := []string{"disconnect", a.job.Resource, fmt.Sprint(k.PeerNodeID)}
	if run(a.program("urbdsetup"), disconnect...) == nil {
		return nil
	}
	return run(a.program("urbdsetup"), append(disconnect, "--force")...)
}
