package repeater

import (
	"fmt"
	"slices"
)

// This file copies an existing schedule to the nodes that "urbdadm apply" adds.

// Spread finds a schedule on any of j.Hosts, and copies it to each host in staying that has none. It asks for no
// confirmation.
func (j *Job) Spread(staying []string) error {
	defer j.close()
	for _, host := range j.Hosts {
		if err := j.reach(host); err != nil {
			return err
		}
	}
	hasSchedule := func(n *node) bool { return n.Schedule != nil && n.Unreadable == "" }
	all := append(j.senders(), j.nodes...) // Nodes with disks come first, because they send the backups and have the folder's ID.
	i := slices.IndexFunc(all, hasSchedule)
	if i < 0 {
		if i = slices.IndexFunc(all, func(n *node) bool { return n.Unreadable != "" }); i >= 0 {
			return fmt.Errorf("%s: %s. Repeat 'urbdadm backup' with --every first", all[i].Host, all[i].Unreadable)
		}
		return nil
	}
	s := all[i].Schedule
	for _, n := range all {
		if s.IsRestic && j.Keys == nil && hasSchedule(n) && n.Schedule.Equal(s) {
			if err := j.ask(n, request{Step: stepKeys}); err != nil {
				return err
			}
			j.Keys = n.Keys
		}
	}
	// The nodes have separate folders if the path is local and their folder IDs differ. A new node with a disk then
	// tries to create a folder of its own. If that fails, it gets the schedule as it is, below.
	hasOwnFolders := isLocal(s) && slices.ContainsFunc(j.senders(), func(n *node) bool {
		return hasSchedule(n) && n.Schedule.FolderID != "" && n.Schedule.FolderID != s.FolderID
	})
	for _, n := range j.nodes {
		if hasSchedule(n) || !slices.Contains(staying, n.Host) {
			continue
		}
		if hasOwnFolders && !n.isDiskless && j.ask(n, request{Step: stepInstall, Schedule: s}) == nil {
			fmt.Fprintf(j.Out, "%s has got the repeated backup, and begins a folder %s of its own, as the other nodes have.\n", n.Host, s.Folder)
			continue
		}
		// IsCarried installs the schedule without touching the destination. That works even if the node cannot reach
		// the destination yet, for example for lack of an ssh key, and its health then reports the problem.
		if err := j.ask(n, request{Step: stepInstall, Schedule: s, IsCarried: true}); err != nil {
			return fmt.Errorf("the repeated backup cannot be carried along: %w", err)
		}
		fmt.Fprintf(j.Out, "%s has got the repeated backup.\n", n.Host)
		if n.isDiskless {
			continue
		}
		if err := j.ask(n, request{Step: stepCheck, Schedule: s}); err != nil {
			fmt.Fprintf(j.Out, "Warning: that node cannot send it yet. %v.\n", err)
		}
	}
	return nil
}
