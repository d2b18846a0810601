package controller

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/decide"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/internal/health"
	"github.com/urbd/urbd/internal/prose"
)

// This file prints the output of "urbd-csi health". It combines the agents' findings with what decide.Condition says of
// each volume.

// PrintHealth prints a line for each volume and for each unfit node, and returns the worst level. It changes nothing.
func (c *Controller) PrintHealth(ctx context.Context, out io.Writer) (worst health.Level) {
	w, all := c.examine(ctx), c.cluster.Volumes()
	u := c.usage(all)
	say := func(level health.Level, subject, text string) {
		worst = max(worst, level)
		fmt.Fprintf(out, "%-8v %s: %s\n", level, subject, text)
	}
	for _, n := range w.Sorted() {
		if trouble := n.Trouble(); trouble != "" && n.Topology != "" {
			say(health.Warning, "node "+n.Name, trouble)
		} else if n.Findings != nil && len(n.Findings.Problems) > 0 {
			say(health.Warning, "node "+n.Name, strings.Join(n.Findings.Problems, " "))
		}
	}
	if !slices.ContainsFunc(w.Sorted(), func(n *decide.Node) bool { return n.Topology != "" }) {
		say(health.Warning, "nodes", "No kubelet knows an agent, so no claim gets a volume. Look at the pods urbd-csi-agent, and set the chart's csi.kubeletDir to the kubelet's --root-dir.")
	}
	all = slices.SortedFunc(slices.Values(all), func(a, b *volume.Volume) int { return a.Number - b.Number })
	for _, v := range all {
		level, text := u.condition(v, w)
		claim, isBound := u.claims[v.ID]
		if !isBound && v.Phase == volume.Ready {
			level, text = max(level, health.Warning), text+" It has no PersistentVolume. If it is left over, 'urbd-csi remove "+v.ID+"' deletes its data."
		}
		say(level, titleOf(v, w, claim), text)
		for _, node := range w.Holders(v.ID) {
			if w.IsForeign(v, node) && w.Overtaken(v) == nil {
				say(health.Warning, "node "+node, "Its "+volume.RecordOf(v.ID)+" is not from the controller, and is ignored. Find out who has written it, and remove it.")
			}
		}
		if node, worst, _ := w.WorstFindings(v, u.pods(v)); worst != health.OK && v.Phase == volume.Ready {
			c.printDetails(ctx, out, w[node], v.ID)
		}
	}
	for _, id := range w.Unowned(all) {
		text := "It has no Secret, and nothing of it is deleted. A PersistentVolume with this volumeHandle adopts it, and 'urbd-csi remove " + id + "' deletes its data."
		if r := w.Recorded(id); r != nil && slices.ContainsFunc(all, func(v *volume.Volume) bool { return v.Number == r.Number }) {
			text += fmt.Sprintf(" Its adoption has to wait while another volume has the Secret volume-%d.", r.Number)
		}
		say(health.Warning, id+" on "+prose.List(w.Holders(id), "and"), text)
	}
	for _, a := range c.cluster.Archives() {
		isGone := !slices.ContainsFunc(all, func(v *volume.Volume) bool { return v.ID == a.Volume })
		switch {
		case a.Trouble == "":
		case slices.ContainsFunc(a.Snapshots, func(s volume.Snapshot) bool { return s.IsDeleted || s.IsPending() }):
			say(health.Warning, "snapshots of "+a.Volume, "Some wait to be stored or deleted. The last try has failed: "+a.Trouble+".")
		case isGone && u.chores(a, nil).Close:
			say(health.Warning, "repository of "+a.Volume, "Its volume is gone, and it may still have data. The last try to clean it has failed: "+a.Trouble+". To give that up, delete the Secret archive-"+a.Volume+".")
		}
	}
	if len(all) == 0 && worst == health.OK {
		say(health.OK, "volumes", "There are none.")
	}
	return worst
}

func titleOf(v *volume.Volume, w decide.World, claim Claim) string {
	facts := []string{"no claim", prose.Size(uint64(v.Size))}
	if claim.Name != "" {
		facts[0] = claim.String()
	}
	primary := w.Primary(v)
	for _, m := range v.Members {
		fact := m.Node
		if !m.Disk {
			fact += " without a disk"
		}
		if m.Node == primary {
			fact += " in use"
		}
		facts = append(facts, fact)
	}
	return fmt.Sprintf("%s (%s)", cmp.Or(v.ID, fmt.Sprintf("volume-%d", v.Number)), strings.Join(facts, ", "))
}

func (c *Controller) printDetails(ctx context.Context, out io.Writer, n *decide.Node, id string) {
	ctx, cancel := context.WithTimeout(ctx, 2*apiLimit)
	defer cancel()
	text, err := c.agents.Health(ctx, c.target(n), id)
	if err != nil {
		text = err.Error()
	}
	fmt.Fprintf(out, "    'urbdadm health' in the agent's pod on %s says:\n      %s\n", n.Name, strings.ReplaceAll(text, "\n", "\n      "))
}
