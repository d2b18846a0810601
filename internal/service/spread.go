package service

import (
	"context"
	"fmt"
	"slices"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/release"
	"github.com/urbd/urbd/internal/service/promoter"
	"github.com/urbd/urbd/internal/service/servicefile"
)

// This file installs a service on the nodes that "urbdadm apply" adds or changes.

// A PlannedVolume is a volume as a node has it when apply has ended.
type PlannedVolume struct {
	Number  uint32 `json:"Number"`
	Minor   uint32 `json:"Minor"`
	HasDisk bool   `json:"HasDisk"`
}

// CheckSpread is the dry run of Spread. It returns the error with which Spread would fail, or else the lines for
// apply's plan. planned has the volumes of each host.
func (j *Job) CheckSpread(planned map[string][]PlannedVolume) (lines []string, _ error) {
	defer j.close()
	s, receivers, err := j.reachReceivers()
	if err != nil {
		return nil, err
	}
	var able []*node
	for _, n := range receivers {
		if n.session.Level >= release.Level07 {
			able = append(able, n)
		} else if !n.HasFile {
			lines = append(lines, fmt.Sprintf("Warning: %s has urbd %v, which checks the service only after it has joined.", n.name, n.session.Level))
		}
	}
	if err := checkWith(able, s, planned); err != nil {
		return nil, err
	}
	for _, n := range able {
		for _, line := range n.Plan {
			if !n.HasFile || n.IsClient && slices.ContainsFunc(planned[n.name], func(v PlannedVolume) bool { return v.HasDisk }) {
				lines = append(lines, n.name+": "+line)
			}
		}
	}
	return lines, nil
}

// Spread installs the service on the nodes that lack it or its unit files. A running service is not moved.
func (j *Job) Spread(planned map[string][]PlannedVolume) error {
	defer j.close()
	s, receivers, err := j.reachReceivers()
	if err != nil {
		return err
	}
	if err := checkWith(receivers, s, planned); err != nil { // A resync may have taken hours since CheckSpread.
		return err
	}
	for _, n := range receivers {
		isNew := !n.HasFile
		if err := n.askAndAwaitMode(request{Step: stepInstall, Service: s}); err != nil {
			return err
		}
		if isNew {
			fmt.Fprintf(j.Out, "%s has got the service.\n", n.name)
		}
	}
	return nil
}

// reachReceivers returns the service, and the nodes on which it has to be installed. Without a service there are none.
func (j *Job) reachReceivers() (*servicefile.Service, []*node, error) {
	for _, host := range j.Hosts {
		if _, err := j.reach(host); err != nil {
			return nil, nil, err
		}
	}
	s := j.service()
	return s, slices.DeleteFunc(slices.Clone(j.nodes), func(n *node) bool { return s == nil || n.IsHere || n.IsPrimary && n.HasFile }), nil
}

// checkPlanned is the agent's check for a resource that is going to have these volumes, and need not be up yet. The options
// of the resource may change too, so apply checks those itself.
func (s *nodeState) checkPlanned(ctx context.Context, name string, want *servicefile.Service, volumes []PlannedVolume) error {
	now, err := promoter.LoadResource(name)
	if err != nil {
		now = &control.Resource{Name: name}
	}
	planned := *now
	planned.Devices = nil
	for _, v := range volumes {
		d := control.Device{Volume: v.Number, Minor: v.Minor}
		if present := now.Device(v.Number); present != nil {
			d = *present
		}
		d.Info.IntentionalDiskless = !v.HasDisk
		planned.Devices = append(planned.Devices, d)
	}
	return s.checkNode(ctx, &planned, want)
}
