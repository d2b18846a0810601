package decide

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/internal/prose"
)

// This file chooses the members of a volume: the nodes that get its disks, and the tie-breaker, which only votes.
// objection rules a node out, and drawbacks ranks the remaining ones. CreateVolume calls Place for a new volume, and
// the repairs call best for a single replacement.

// membersOf returns how many nodes a volume should have.
func membersOf(v *volume.Volume) int {
	if v.HasWitness() {
		return 2
	}
	return 3
}

// FitsWitness reports whether a volume has the witness that it should have. wanted is the cluster's witness, or nil. A
// volume with three disks needs none.
func FitsWitness(v *volume.Volume, wanted *volume.Witness) bool {
	if wanted == nil || v.Copies > 2 {
		return !v.HasWitness()
	}
	return v.HasWitness() && *v.Witness == *wanted
}

// Wishes are the constraints and preferences for the placement of a volume.
type Wishes struct {
	Allowed []string // The first disks go to nodes with these topologies, and all disks if there are enough of them.
	First   string   // The topology of the pod's node.
	// Siblings are the volumes of the same pod. After a fail-over the pod needs a node that has all of them.
	Siblings []*volume.Volume
	Pods     []Pod    // Those that use the volume.
	Readers  []string // These nodes can read the source of a new clone, so one of them has to be a member.

	Witness          *volume.Witness // The cluster's witness, or nil.
	WitnessAddresses []netip.Addr
	KeepsWitness     bool // The cluster's witness is not known, so each volume keeps the one that it has.
}

// FreeNumber returns a number that no Secret and no node has.
func FreeNumber(w World, all []*volume.Volume) (int, error) {
	taken := map[int]bool{}
	for _, v := range all {
		taken[v.Number] = true
	}
	for _, id := range w.Unowned(nil) {
		for _, name := range w.Holders(id) {
			if r := w.Copy(name, id).Record; r != nil {
				taken[r.Number] = true
			}
		}
	}
	for number := range volume.Numbers {
		if !taken[number] {
			return number, nil
		}
	}
	return 0, fmt.Errorf("the cluster has %d volumes, which is the most. Delete some", volume.Numbers)
}

// Place chooses the members of a new volume. all are the volumes that have a Secret.
func Place(v *volume.Volume, w World, all []*volume.Volume, wishes Wishes) ([]volume.Member, error) {
	p := &placement{v: v, w: w, all: all, wishes: wishes}
	for i := range membersOf(v) {
		m, isFound := p.best(i < v.Copies)
		isAwaited := func(n *Node) bool { return n.Topology != "" && !w.Serves(n.Name) }
		if !isFound && i == 2 && !p.lacksReader() && slices.ContainsFunc(w.Sorted(), isAwaited) { // The third member joins when a node is back.
			break
		} else if !isFound {
			return nil, p.refusal(i < v.Copies)
		}
		p.chosen = append(p.chosen, m)
	}
	return p.chosen, nil
}

// lacksReader reports whether the volume is a clone, and none of the members chosen so far can read its source.
func (p *placement) lacksReader() bool {
	return len(p.wishes.Readers) > 0 && !slices.ContainsFunc(p.chosen, func(m volume.Member) bool { return slices.Contains(p.wishes.Readers, m.Node) })
}

// A placement has all that is needed to choose members for the volume v.
type placement struct {
	v      *volume.Volume
	w      World
	all    []*volume.Volume // The volumes that have a Secret.
	wishes Wishes
	chosen []volume.Member // The members so far, which best does not choose again.
}

// Free returns the bytes that a node which answers has left, when the disks that the Secrets want have been made. The group
// is "" for files.
func Free(n *Node, all []*volume.Volume, group string) int64 {
	free := n.Report.Free
	if group != "" {
		free = n.Report.Groups[group]
	}
	for _, v := range all {
		if v.HasDisk(n.Name) && v.Group == group && v.Phase != volume.Deleting {
			var has int64
			if c := n.Report.Copies[v.ID]; c != nil {
				has = c.DiskSize
			}
			free -= max(0, volume.DiskSize(v.Size)-has)
		}
	}
	return free
}

// Lack explains why a node lacks room for that many bytes, or returns "" if it has the room.
func Lack(n *Node, all []*volume.Volume, group string, bytes int64) string {
	if _, exists := n.Report.Groups[group]; group != "" && !exists {
		return "It has no volume group " + group + " that it may use. Make that there, and name it in the chart's csi.volumeGroups."
	}
	if free := Free(n, all, group); free < bytes {
		return fmt.Sprintf("It has %s left in %s, and needs %s. Free some space there, or ask for less.", prose.Size(uint64(max(free, 0))), cmp.Or(group, volume.Pool), prose.Size(uint64(bytes)))
	}
	return ""
}

// Trouble says why a node takes no volume at all, or returns "".
func (n *Node) Trouble() string {
	switch {
	case n.Topology == "":
		return "It has no agent. Let the chart's DaemonSets run there."
	case n.Report == nil && n.Declines:
		return "Its agent says: " + n.Silence + "."
	case n.Report == nil:
		return "Its agent does not answer (" + n.Silence + "). Bring the node back."
	case n.Report.Daemon != volume.Running:
		return "Its daemon does not answer. Look at the pod of urbd there."
	case !n.Peering().IsValid():
		return "It has no address in " + n.Network.String() + ". Give it one, or correct the chart's csi.replicationNetwork."
	}
	return n.Report.Unfit
}

// objection says why a node cannot become a member, or returns "".
func (p *placement) objection(n *Node, withDisk bool) string {
	switch {
	case n.Trouble() != "":
		return n.Trouble()
	case n.IsEvacuated:
		return "It is being emptied."
	case p.v.HasWitness() && p.hostsWitness(n):
		return "The witness runs there, so it would have two votes. Run the witness on another machine."
	case len(p.chosen) == membersOf(p.v)-1 && p.lacksReader() && !slices.Contains(p.wishes.Readers, n.Name):
		return "A clone needs one node with a good copy of its source, and it has none."
	case n.Report.Copies[p.v.ID] != nil:
		return "It has not been cleaned of this volume yet."
	case slices.ContainsFunc(p.chosen, func(m volume.Member) bool { return strings.EqualFold(m.Host, n.Report.Host) }):
		return "Another node calls itself " + n.Report.Host + " too. Give it a host name of its own."
	}
	for _, c := range n.Report.Copies {
		if c.Record != nil && c.Record.Number == p.v.Number {
			return "It has " + c.Record.ID + " under the same number."
		}
	}
	switch {
	case !withDisk:
		return ""
	case len(p.chosen) < len(p.wishes.Allowed) && !slices.Contains(p.wishes.Allowed, n.Topology):
		return "The class's allowedTopologies leave it out."
	}
	return p.objectionToDisk(n)
}

// objectionToDisk says why a node that answers cannot get a disk, or returns "".
func (p *placement) objectionToDisk(n *Node) string {
	hasSector := p.v.Phase == volume.Ready || p.v.Sector > 0
	if hasSector && n.Report.SectorOf(p.v.Group) > p.w.SectorOf(p.v) {
		return "Its pool has larger sectors than the volume."
	}
	return Lack(n, p.all, p.v.Group, volume.DiskSize(p.v.Size))
}

// SectorOf returns the sector size that a volume shows to its pods.
func (w World) SectorOf(v *volume.Volume) int {
	sector := max(volume.SmallSector, v.Sector)
	for _, m := range v.Members {
		if c := w.Copy(m.Node, v.ID); c != nil {
			sector = max(sector, c.Sector)
			if c.IsGood {
				sector = max(sector, w[m.Node].Report.SectorOf(v.Group))
			}
		}
	}
	return sector
}

// NewSector returns the sector size of a new volume. Our file systems work with large sectors, and then any disk will do. What
// a pod puts on a raw device may need small ones.
func NewSector(v *volume.Volume, w World) int {
	if v.Sector > 0 { // The volume is filled from a source that has this sector size.
		return v.Sector
	}
	isLarge := func(m volume.Member) bool {
		return m.Disk && w.Answers(m.Node) && w[m.Node].Report.SectorOf(v.Group) > volume.SmallSector
	}
	if v.FS != "" || slices.ContainsFunc(v.Members, isLarge) {
		return volume.LargeSector
	}
	return volume.SmallSector
}

// hostsWitness reports whether the witness of the cluster runs on a node that answers.
func (p *placement) hostsWitness(n *Node) bool {
	return slices.ContainsFunc(p.wishes.WitnessAddresses, func(a netip.Addr) bool { return a == n.Address || slices.Contains(n.Report.Addresses, a) })
}

func memberOn(n *Node, withDisk bool) volume.Member {
	return volume.Member{Node: n.Name, Host: n.Report.Host, Address: n.Peering(), Disk: withDisk}
}

func (p *placement) isChosen(n *Node) bool {
	return slices.ContainsFunc(p.chosen, func(m volume.Member) bool { return m.Node == n.Name })
}

// best returns the most suitable node that is not chosen yet.
func (p *placement) best(withDisk bool) (m volume.Member, isFound bool) {
	nodes := slices.DeleteFunc(p.w.Sorted(), func(n *Node) bool { return p.isChosen(n) || p.objection(n, withDisk) != "" })
	if len(nodes) == 0 {
		return m, false
	}
	n := slices.MinFunc(nodes, func(a, b *Node) int { return slices.Compare(p.drawbacks(a, withDisk), p.drawbacks(b, withDisk)) })
	return memberOn(n, withDisk), true
}

// drawbacks returns the penalties of a node, the most important first.
func (p *placement) drawbacks(n *Node, withDisk bool) []int64 {
	var apart, sameZone int64
	for _, s := range p.wishes.Siblings {
		apart += count(s.Member(n.Name) == nil) + count(withDisk && !s.HasDisk(n.Name))
	}
	for _, m := range p.chosen {
		sameZone += count(p.w[m.Node] != nil && p.w[m.Node].Zone == n.Zone)
	}
	load := int64(len(n.Report.Copies))
	if withDisk {
		load = -Free(n, p.all, p.v.Group)
	}
	return []int64{count(!firstPod(p.wishes.Pods).fits(n)), apart, count(n.Topology != p.wishes.First), count(n.IsCordoned), sameZone, load}
}

func count(holds bool) int64 {
	if holds {
		return 1
	}
	return 0
}

// refusal explains why the first few nodes were not chosen. It names no more, because an event is short.
func (p *placement) refusal(withDisk bool) error {
	members := membersOf(p.v)
	text := fmt.Sprintf("a volume needs %d nodes, %d of them with room for a disk, and only %d could be chosen.", members, p.v.Copies, len(p.chosen))
	if len(p.w) < members {
		text += fmt.Sprintf(" Add a node: the cluster has only %d.", len(p.w))
	}
	if len(p.chosen) == 2 && p.v.Copies == 2 {
		text += " Two nodes will do if the chart's csi.witness names a witness."
	}
	others := slices.DeleteFunc(p.w.Sorted(), p.isChosen)
	slices.SortStableFunc(others, func(a, b *Node) int { return cmp.Compare(count(a.Topology == ""), count(b.Topology == "")) })
	for _, n := range others[:min(len(others), members)] {
		text += " " + n.Name + ": " + p.objection(n, withDisk)
	}
	return errors.New(text)
}
