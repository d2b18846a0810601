package apply

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/urbd/urbd/internal/provision"
	"github.com/urbd/urbd/internal/provision/confedit"
	"github.com/urbd/urbd/internal/provision/nodeset"
	"github.com/urbd/urbd/internal/provision/protocol"
	"github.com/urbd/urbd/internal/provision/reshape"
	"github.com/urbd/urbd/internal/witness/link"
	"github.com/urbd/urbd/replication/state"
)

// This file plans what "urbdadm apply" does about a witness, the small service that gives two servers a third vote. The
// stages of package reshape keep the present witness. A new one comes after the last stage, when the servers are
// connected and need no third vote. It takes the old one's node-id, so the servers see a tie-breaker that has lost its
// stored vote. Each server reaches the witness with its own key, which is derived from the witness's token.

// witnessChange gives the servers another witness, or none.
type witnessChange struct {
	old, next *confedit.Witness // Either may be nil.
	servers   []*nodeset.Node   // Those that can be reached.
	texts     map[string]string // Their last files.
	isForced  bool              // The servers are not connected with each other.
	outdated  *confedit.Witness // The witness with its present keys, if it stays and the servers get new ones. Otherwise it is nil.
}

// onlyWitness reports whether the command names a witness and no nodes.
func (c *change) onlyWitness() bool { return len(c.spec.Nodes) == 0 && c.spec.Witness != nil }

// configuredKeys returns the keys in the files of all nodes, which differ after an interrupted run.
func (c *change) configuredKeys() (keys []string) {
	for _, p := range c.All {
		if p.IsKnown && p.Definition != nil && p.Definition.Witness != nil {
			keys = slices.AppendSeq(keys, maps.Values(p.Definition.Witness.Keys))
		}
	}
	return keys
}

// reusableKeys returns the configured keys that these servers may keep. A server that leaves takes its key along, so
// the others get new ones. A key encodes for which servers it was made, so a run after an interrupted one still detects
// that. Keys that the witness refuses are replaced too.
func (c *change) reusableKeys(servers []confedit.Host) []string {
	for _, p := range c.Reached() {
		k := p.WitnessConnection()
		if k != nil && !nodeset.IsConnected(k) && k.Facts.Cause == state.CauseWitnessRefuses || !c.onlyWitness() && c.joins(p) {
			return nil
		}
	}
	wanted := c.spec.Witness
	// Servers that are not connected need the witness's present vote, and so its present keys.
	mayBeApart := wanted.Force && c.onlyWitness()
	return slices.DeleteFunc(c.configuredKeys(), func(text string) bool {
		key, err := link.ParseKey(text)
		return err != nil || !mayBeApart && !key.IsFor(wanted.Token, provision.ServerListText(servers))
	})
}

// checkWitnessApart refuses to put the witness on a server, or a server on the witness's machine. A resource that has such a
// witness already may still be changed in other ways.
func (c *change) checkWitnessApart() error {
	address, isNew := "", c.spec.Witness != nil
	if isNew {
		address = c.spec.Witness.Address
	} else if configured := c.Lead.Definition.Witness; configured != nil {
		address = configured.Address
	}
	servers := map[string][]netip.Addr{}
	for _, p := range c.Reached() {
		k := p.WitnessConnection()
		changes := isNew || c.joins(p) || p.State != nil && (k == nil || k.Net.Witness != address)
		if changes && (c.onlyWitness() || c.targets[p.NodeName].wanted != nil) {
			servers[p.NodeName] = p.Addresses
		}
	}
	if len(servers) == 0 {
		return nil
	}
	return provision.CheckWitnessIsSeparate(address, servers)
}

// endsWithWitness reports whether the resource has a witness after the command.
func (c *change) endsWithWitness() bool {
	if w := c.spec.Witness; w != nil {
		return w.Address != ""
	}
	return c.Lead.Definition.Witness != nil
}

// checkPair refuses nodes on the command line that the witness does not fit.
func (c *change) checkPair() error {
	switch {
	case c.byFile() || !c.endsWithWitness() || len(c.spec.Nodes) == 2:
		return nil
	case c.spec.Witness == nil:
		return fmt.Errorf("%s has a witness, which is the third vote of two nodes. Add '--witness none' to do without it", c.Resource)
	}
	return provision.ErrNoPair
}

// planOnlyWitness is makePlan for a command that leaves the nodes as they are.
func (c *change) planOnlyWitness() error {
	var servers []confedit.Host
	for _, h := range c.Lead.Definition.Hosts {
		servers = append(servers, h.Host)
	}
	isClient := func(h confedit.Host) bool { return h.Disk == "" }
	switch {
	case c.endsWithWitness() && (len(servers) != 2 || slices.ContainsFunc(servers, isClient)):
		return provision.ErrNoPair
	case !c.endsWithWitness() && len(servers) < 3 && c.hasService():
		return errServiceNeedsThree(c.Resource)
	}
	files := map[*nodeset.Node]confedit.File{}
	for _, p := range c.Reached() {
		if p.Own() == nil || p.State == nil {
			return fmt.Errorf("%s is not up on %s. Run 'urbdadm apply %[1]s' first, with the nodes and disks that it shall have", c.Resource, p.NodeName)
		}
		files[p] = confedit.File{Text: string(p.Text), Resource: c.Resource}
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
	away := slices.IndexFunc(c.All, func(p *nodeset.Node) bool {
		return p != c.Lead && (p.Session == nil || !protocol.HasName(c.Lead.PeerNames(nodeset.IsConnected), p.NodeName))
	})
	switch {
	case away < 0:
		return nil
	case w.old == nil || w.next == nil:
		return fmt.Errorf("%s is not connected to %s, or cannot be reached through ssh. Bring it back first", c.All[away].NodeName, c.Lead.NodeName)
	case !c.spec.Witness.Force:
		return fmt.Errorf("%s is not connected to %s, or cannot be reached through ssh. The old witness may only be cut off, and %[1]s may be writing with its vote.\n"+
			"Bring %[1]s back first. If you know that it is switched off, add --force", c.All[away].NodeName, c.Lead.NodeName)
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
			if key = wanted.ReuseOrMakeKey(keys, hosts); !slices.Contains(keys, key.String()) {
				return nil, fmt.Errorf("the token is not that of the present witness. Replace the witness first, with 'urbdadm apply %s --witness %s' and the token", c.Resource, wanted.Address)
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
func (c *change) editWitness(files map[*nodeset.Node]confedit.File, servers []confedit.Host) error {
	wanted := c.spec.Witness
	w := &witnessChange{old: c.Lead.Definition.Witness, texts: map[string]string{}}
	if wanted.Address != "" {
		w.next = wanted.WitnessFor(servers, wanted.ReuseOrMakeKey(c.reusableKeys(servers), servers), w.old)
		if w.dropsOldVote() {
			oldKeys := slices.Collect(maps.Values(w.old.Keys))
			if key := wanted.ReuseOrMakeKey(oldKeys, servers); slices.Contains(oldKeys, key.String()) {
				w.outdated = wanted.WitnessFor(servers, key, w.old)
			}
		}
	}
	for _, p := range c.All {
		file, has := files[p]
		isServer := slices.ContainsFunc(servers, func(h confedit.Host) bool { return protocol.SameName(h.Name, p.NodeName) })
		if !has || !isServer && p != c.Lead { // A lead that leaves still has the file with which the others are compared.
			continue
		}
		file, err := file.WithWitness(w.next)
		if d := cmp.Or(p.Definition, c.Lead.Definition); err == nil && w.next != nil && !d.SetsQuorum {
			c.addsQuorum = true
			file, err = file.WithOptions(provision.PairOptions, provision.ClusterOptions)
		}
		if err != nil {
			return fmt.Errorf("%s: %s cannot be edited safely: %w.\n'urbdadm init --print' with --witness shows the lines of a witness. Write them into the file by hand, and run 'urbdadm apply %s'", p.NodeName, p.File, err, c.Resource)
		}
		files[p] = file
		if !isServer {
			continue
		}
		if err := c.checkWitnessText(p, file.Text, w.next != nil); err != nil {
			return err
		}
		w.texts[p.NodeName], w.servers = file.Text, append(w.servers, p)
	}
	c.witnessChange = w
	return wanted.Check()
}

func (c *change) checkWitnessText(p *nodeset.Node, text string, hasWitness bool) error {
	r, err := p.Do(protocol.StepValidate, protocol.ChangeRequest{Text: []byte(text)})
	if err == nil && hasWitness && r.Definition != nil && r.Definition.RecordBlocker != "" {
		return fmt.Errorf("%s has %s, under which a witness gives no promise. Correct %s, and run 'urbdadm apply %s' first", p.NodeName, r.Definition.RecordBlocker, p.File, c.Resource)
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

// witnessVote returns what the planner needs to know of the witness, as a node sees it.
func witnessVote(p *nodeset.Node) reshape.Witness {
	switch k := p.WitnessConnection(); {
	case k == nil:
		return reshape.NoWitness
	case nodeset.IsConnected(k):
		return reshape.PresentWitness
	}
	return reshape.AbsentWitness
}
