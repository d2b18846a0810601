package apply

import (
	"fmt"
	"slices"
	"strings"

	"github.com/urbd/urbd/internal/provision"
	"github.com/urbd/urbd/internal/provision/confedit"
	"github.com/urbd/urbd/internal/provision/nodeset"
	"github.com/urbd/urbd/internal/provision/protocol"
	"github.com/urbd/urbd/internal/provision/reshape"
)

// This file prepares the configuration file that each node gets in each stage of the plan. All texts are made before
// the first stage begins, so that a file which cannot be edited stops the command before anything has changed. The lead
// is the node whose file was read first, usually this machine.

func (c *change) makeTexts() error {
	c.texts = make([]map[string]string, len(c.stages))
	fill := c.editFiles
	if c.byFile() {
		fill = c.copyFile
	}
	if err := fill(); err != nil {
		return err
	}
	return c.checkFinalTexts()
}

// changesNodes reports whether a stage changes the nodes or the disks.
func changesNodes(s reshape.Stage) bool {
	return s.Change != reshape.Grow && (s.Change != reshape.Settle || len(s.Dropped) > 0)
}

// copyFile has the last stage write the lead's file to all nodes. The stage before it gets no texts, and so only waits.
// Intermediate stages would need generated files, which would overwrite the user's.
func (c *change) copyFile() (err error) {
	if len(c.stages) > 2 || len(c.stages) == 2 && changesNodes(c.stages[0]) {
		return fmt.Errorf("%s changes several nodes at once, which is safe only in this order:\n%s\n"+
			"Make these changes one at a time, and run 'urbdadm apply %s' after each. Or name the nodes and disks on the command line", c.Lead.File, c.changeList(), c.Resource)
	}
	file, err := c.fileOf(c.Lead)
	if err != nil {
		return err
	}
	texts := map[string]string{}
	for _, p := range c.Reached() {
		if c.targets[p.NodeName].wanted != nil {
			if texts[p.NodeName], err = file.CopyInto(string(p.Text)); err != nil {
				return fmt.Errorf("%s: %s: %w", p.NodeName, p.File, err)
			}
		}
	}
	c.texts[len(c.texts)-1] = texts
	return nil
}

// editFiles edits the file of each node on its own, so that each keeps its comments. A new node gets a copy of the lead's.
func (c *change) editFiles() (err error) {
	files := map[*nodeset.Node]confedit.File{}
	for _, p := range c.members() {
		if p.Own() != nil {
			if files[p], err = c.fileOf(p); err != nil {
				return err
			}
		}
	}
	var changed []string
	var hosts []confedit.Host // As the lead has them in the last stage.
	for i, stage := range c.stages {
		changed = append(changed, stage.Node)
		c.texts[i] = map[string]string{}
		for _, p := range c.All {
			if _, has := files[p]; has && (p == c.Lead || slices.ContainsFunc(stage.Layout, func(m reshape.Member) bool { return m.Name == p.NodeName })) {
				theirs := c.hostsOf(p, stage.Layout, changed)
				if p == c.Lead {
					hosts = theirs
				}
				witness, err := c.keptWitness(c.originOf(p).Witness, theirs)
				if err != nil {
					return err
				}
				if files[p], err = c.edit(p, files[p], theirs, witness); err != nil {
					return fmt.Errorf("%s: %s cannot be edited safely: %w.\nMake these changes by hand in the file of one node that stays, and run 'urbdadm apply %s' there after each of them:\n%s",
						p.NodeName, p.File, err, c.Resource, c.changeList())
				}
				c.texts[i][p.NodeName] = files[p].Text
			}
		}
		if p := c.Find(stage.Node); stage.Change == reshape.Join {
			if c.texts[i][p.NodeName], err = files[c.Lead].CopyInto(string(p.Text)); err != nil {
				return fmt.Errorf("%s: %s: %w", p.NodeName, p.File, err)
			}
			files[p] = confedit.File{Text: c.texts[i][p.NodeName], Resource: c.Resource}
		}
	}
	if c.spec.Witness != nil {
		if err := c.editWitness(files, hosts); err != nil {
			return err
		}
	}
	return c.checkSameSettings(files)
}

// originOf returns what the file of p, or the one that it is copied from, has said before the first stage.
func (c *change) originOf(p *nodeset.Node) *protocol.Definition {
	if c.joins(p) {
		return c.Lead.Definition
	}
	return p.Definition
}

// hostsOf returns the nodes of a layout for the file of p. Those that are among changed have their wanted disks.
func (c *change) hostsOf(p *nodeset.Node, layout reshape.Layout, changed []string) (hosts []confedit.Host) {
	origin := c.originOf(p)
	for _, m := range layout {
		t := c.targets[m.Name]
		h, isChanged := t.now, slices.Contains(changed, m.Name)
		if isChanged {
			h = t.wanted
		}
		next := h.Host
		if configured := origin.Host(m.Name); configured != nil && !origin.DerivedIDs && !(isChanged && c.joins(c.Find(m.Name))) {
			next = configured.Host // A node may know another one under an address of its own.
		}
		v := h.Volume(c.Lead.Own().Volumes[0].Number)
		next.Disk, next.MetaDisk = v.Disk, v.MetaDisk
		if isChanged && m.Disk == "" { // A node may join as a client first.
			next.Disk, next.MetaDisk = "", ""
		}
		hosts = append(hosts, next)
	}
	return hosts
}

// edit gives a file of p these hosts, and this witness, which may be nil.
func (c *change) edit(p *nodeset.Node, file confedit.File, hosts []confedit.Host, witness *confedit.Witness) (confedit.File, error) {
	origin := c.originOf(p)
	file, err := withHosts(file, hosts, witness)
	if err == nil && len(origin.Hosts) <= 2 && !origin.SetsQuorum && len(hosts) > 2 && len(c.spec.Nodes) > 2 {
		c.addsQuorum = true
		file, err = file.WithOptions(provision.PairOptions, provision.ClusterOptions)
	}
	if err != nil {
		return file, err
	}
	return c.withRedundancy(file, origin, hosts)
}

// checkSameSettings refuses files that differ in their options. adjust would put one node's edit into effect there alone.
func (c *change) checkSameSettings(files map[*nodeset.Node]confedit.File) error {
	want, err := files[c.Lead].Settings()
	if err != nil {
		return err
	}
	for _, p := range c.All {
		if file, has := files[p]; has && c.targets[p.NodeName].wanted != nil {
			if got, err := file.Settings(); err != nil || got != want {
				return fmt.Errorf("%s has other options for %s than %s, in %s.\nMake the files equal first: 'urbdadm apply %[2]s' takes the file of the node where you run it to all others", p.NodeName, c.Resource, c.Lead.NodeName, p.File)
			}
		}
	}
	return nil
}

// finalText returns the file that a machine has in the end.
func (c *change) finalText(p *nodeset.Node) string {
	if w := c.witnessChange; w != nil && w.texts[p.NodeName] != "" {
		return w.texts[p.NodeName]
	}
	for _, texts := range slices.Backward(c.texts) {
		if text, has := texts[p.NodeName]; has {
			return text
		}
	}
	return string(p.Text)
}

// checkFinalTexts has each node say what its last file means beside the rest of its configuration.
func (c *change) checkFinalTexts() error {
	final := map[*nodeset.Node]*protocol.Definition{}
	for _, p := range c.Reached() {
		if p != c.Lead && c.targets[p.NodeName].wanted == nil {
			continue
		}
		r, err := p.Do(protocol.StepValidate, protocol.ChangeRequest{Text: []byte(c.finalText(p))})
		if err != nil {
			return err
		}
		final[p] = r.Definition
	}
	for _, p := range c.Reached() {
		switch d := final[p]; {
		case c.targets[p.NodeName].wanted == nil:
		case d == nil:
			return fmt.Errorf("%s would not read the resource from %s. Check the include statements in %s", p.NodeName, p.File, p.Main)
		case c.joins(p) && d.Options != final[c.Lead].Options:
			return fmt.Errorf("%s would inherit other options for %s than %s does. Give it the same section 'common' first; 'urbdadm dump' shows it on each node", p.NodeName, c.Resource, c.Lead.NodeName)
		case c.cluster.HasRecord && d.RecordBlocker != "":
			return fmt.Errorf("%s would get %s, which ends the record and with it the promise 'urbd'. Correct the file. If you mean that, put it on each node by hand, and run 'urbdadm adjust %s' there", p.NodeName, d.RecordBlocker, c.Resource)
		case c.hasService() && d.ServiceBlocker() != "":
			return fmt.Errorf("%s would have %s, and with that the service of %s cannot run. Correct the file, or run 'urbdadm service %[3]s remove' first", p.NodeName, d.ServiceBlocker(), c.Resource)
		}
	}
	return nil
}

// changeList has a line for each change of a node.
func (c *change) changeList() string {
	var lines []string
	for _, s := range c.stages {
		if changesNodes(s) {
			lines = append(lines, fmt.Sprintf("  %d. %s", len(lines)+1, c.stageText(s)))
		}
	}
	return strings.Join(lines, "\n")
}
