package apply

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/urbd/urbd/internal/prose"
	"github.com/urbd/urbd/internal/provision"
	"github.com/urbd/urbd/internal/provision/nodeset"
	"github.com/urbd/urbd/internal/provision/protocol"
)

// This file zeroes the space by which "urbdadm apply" is going to grow a volume. The resize itself would wait for the
// zeroing too, but a service may have to be stopped for the whole resize. Zeroing beforehand keeps that outage short.
//
// The room of a disk is the size that the volume could have on it, and spare room is the part that the volume does not
// use yet. A daemon zeroes the space that a disk gains. It does not zero spare room that the disk already offers, which
// may hold old data, so the plan warns of that.

// keptDisks returns the nodes whose present disks grow with the volume. It leaves out the nodes that have no disk
// attached, are to have none, or get a new one.
func (c *change) keptDisks() []*nodeset.Node {
	return slices.DeleteFunc(c.Reached(), func(p *nodeset.Node) bool {
		t := c.targets[p.NodeName]
		return len(protocol.AttachedVolumes(p.State)) == 0 || c.diskText(t.wanted) == "" || len(t.newDisks) > 0
	})
}

// newSpaceDetails are the lines of the plan about what the new space holds. source is the node that resizes the volume.
func (c *change) newSpaceDetails(source string) []string {
	copied := "Only the disk of " + source + " counts as a good copy until the new space is synchronised."
	if c.spec.KeepsNewSpace {
		return []string{"The new space shows what the disk of " + source + " holds there.", copied}
	}
	disks := c.keptDisks()
	lines := []string{"All disks fill the new space with zeroes first. I/O goes on meanwhile."}
	if bytes, holders := c.unzeroedRoom(disks); bytes > 0 {
		lines = []string{fmt.Sprintf("Warning: the first %s of the new space were spare room on %s, and are not zeroed now. They may show old data if the volume "+
			"has shrunk, or was made with create-md, or with --keep-data of urbd 0.6.", prose.Size(bytes), prose.List(holders, "and")),
			"All disks fill the rest with zeroes first. I/O goes on meanwhile."}
	}
	if i := slices.IndexFunc(disks, func(p *nodeset.Node) bool { return !p.Unmaps }); i >= 0 {
		slow := provision.SlowZeroesText(protocol.AttachedVolumes(disks[i].State)[0].Disk, disks[i].NodeName, disks[i].Capacity-min(disks[i].Capacity, c.sizeOf(c.volumes[0])))
		lines = append(lines, slow+" With --keep-data the volume grows at once, and shows what a disk holds there.")
	}
	return lines
}

// unzeroedRoom returns how many bytes at the start of the new space are spare room that will not be zeroed, and the
// names of the nodes whose disks have such room.
func (c *change) unzeroedRoom(disks []*nodeset.Node) (bytes uint64, holders []string) {
	size := c.sizeOf(c.volumes[0])
	for _, p := range disks {
		facts := &p.State.Devices[0].Facts
		// UnzeroedEnd is the sector at which that spare room ends. c.room() is the new size in bytes.
		end := min(cmp.Or(facts.UnzeroedEnd, facts.Room)<<9, c.room()) // A daemon of 0.6 tells only its room.
		if end > size {
			bytes, holders = max(bytes, end-size), append(holders, p.NodeName)
		}
	}
	return bytes, holders
}

// zeroNewSpace returns when the disks of all the given nodes have zeroed their new space. They work in parallel.
func (c *change) zeroNewSpace(nodes []*nodeset.Node) error {
	nodes = slices.DeleteFunc(slices.Clone(nodes), func(p *nodeset.Node) bool { return p.State == nil })
	began := time.Now()
	// The first progress line comes after a second, and then one in each ReportPeriod. The polls slow down over time.
	for reported := began.Add(time.Second - provision.ReportPeriod); ; time.Sleep(min(protocol.PollPeriod+time.Since(began)/10, 2*time.Second)) {
		progress, errs := make([]string, len(nodes)), make([]error, len(nodes))
		var round sync.WaitGroup
		for i, p := range nodes {
			round.Go(func() {
				var r *protocol.ChangeReply
				r, errs[i] = p.Do(protocol.StepZero, protocol.ChangeRequest{KeepsNewSpace: c.spec.KeepsNewSpace})
				if errs[i] == nil && r.LeftToZero > 0 {
					progress[i] = fmt.Sprintf("%s on %s", prose.Size(r.LeftToZero), p.NodeName)
				}
			})
		}
		round.Wait()
		progress = slices.DeleteFunc(progress, func(text string) bool { return text == "" })
		if err := errors.Join(errs...); err != nil || len(progress) == 0 {
			return err
		}
		if time.Since(reported) > provision.ReportPeriod {
			reported = time.Now()
			fmt.Fprintf(c.out, "Left to zero: %s.\n", prose.List(progress, "and"))
		}
	}
}
