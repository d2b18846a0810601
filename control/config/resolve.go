package config

import (
	"hash/crc32"
	"slices"
	"strings"

	"github.com/urbd/urbd/internal/cli/refusal"
)

// This file turns a Tree, the configuration as it is written, into Resources, which say what it means. Options are
// inherited from the common section to the resource, and from there to its volumes. Each host gets its complete volumes
// and a node id, and connect.go adds the connections. As in the parser, a mistake ends the work with a panic that
// Resolve turns into an error.

// Resolve works out what t means: inheritance, volumes, node ids, connections.
//
// Node ids that follow from the addresses are written into t, so that Dump
// shows them, as drbdadm does.
func (t *Tree) Resolve() (r *Resources, err error) {
	defer catch(&err)
	r = &Resources{Tree: t, Warnings: slices.Clone(t.Warnings), warned: map[Warning]bool{}}
	for _, section := range t.Resources {
		r.List = append(r.List, r.resource(section))
	}
	r.checkUnique()
	return r, nil
}

func (r *Resources) warn(pos Pos, text string) {
	r.Warnings = append(r.Warnings, Warning{pos, text})
}

func (r *Resources) resource(s *ResourceSection) *Resource {
	res := &Resource{Section: s, Name: s.Name}
	common := r.commonOf(s)
	list := func(section Section, g Group) List {
		return inherit(s.Name, s.Sections[section].group(g)).from(common[section].group(g)).all
	}
	res.Options = list(SectionOptions, GroupResource)
	res.Handlers = list(SectionHandlers, GroupHandler)
	res.Startup = list(SectionStartup, GroupStartup)
	disk := map[Group]List{}
	for _, g := range []Group{GroupDisk, GroupDevice, GroupPeerDevice} {
		disk[g] = list(SectionDisk, g)
	}
	res.DerivedIDs = assignNodeIDs(s)
	for _, h := range s.Hosts {
		res.Hosts = append(res.Hosts, r.host(res, h, disk))
	}
	checkHosts(res)
	r.connections(res, list(SectionNet, GroupNet))
	r.warnOfUnused(res)
	return res
}

// commonOf returns the sections that s inherits from: those of its template, if
// it has one, instead of the common ones.
func (r *Resources) commonOf(s *ResourceSection) *Sections {
	switch {
	case s.Template != nil:
		return &s.Template.Sections
	case r.Tree.Common != nil:
		return &r.Tree.Common.Sections
	}
	return &Sections{}
}

func (r *Resources) host(res *Resource, s *HostSection, disk map[Group]List) *Host {
	h := &Host{Section: s, NodeID: s.NodeID, Address: s.Address, Names: s.Names}
	switch s.Kind {
	case HostStacked:
		res.Stacked = true
		h.Lower = r.lower(res, s)
		for _, below := range h.Lower.Hosts {
			h.Names = append(h.Names, below.Names...)
		}
	case HostFloating:
		h.Name = floatingName(s.Address)
	}
	if h.Name == "" {
		h.Name = strings.Join(h.Names, "_")
	}
	for _, vnr := range volumeNumbers(s.Volumes, res.Section.Volumes) {
		h.Volumes = append(h.Volumes, volume(res, h, vnr, disk))
	}
	return h
}

func (r *Resources) lower(res *Resource, s *HostSection) *Resource {
	lower := r.Find(s.Lower)
	if lower == nil {
		fail(s.Pos, refusal.Because("in resource %s, referenced resource '%s' not defined before it.", res.Name, s.Lower).
			Then("Move the resource %s before this one, or correct the name behind 'stacked-on-top-of'.", s.Lower))
	}
	return lower
}

// floatingName is what a host is called that has only an address.
func floatingName(a Address) string {
	clean := strings.NewReplacer(":", "_", "%", "_").Replace(a.Addr)
	return clean + "_" + itoa(a.Port)
}

// volumeNumbers returns the numbers of all volumes in the lists, sorted.
func volumeNumbers(lists ...[]*VolumeSection) []int {
	var all []int
	for _, list := range lists {
		for _, v := range list {
			all = append(all, v.VNR)
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

func findVolume(list []*VolumeSection, vnr int) *VolumeSection {
	for _, v := range list {
		if v.VNR == vnr {
			return v
		}
	}
	return nil
}

// volume merges what the host says about a volume with what the resource says.
func volume(res *Resource, h *Host, vnr int, disk map[Group]List) *Volume {
	own, above := findVolume(h.Section.Volumes, vnr), findVolume(res.Section.Volumes, vnr)
	if own == nil {
		own = newVolume(above.Pos, vnr)
		own.Implicit = above.Implicit
	}
	if above == nil {
		above = newVolume(own.Pos, vnr)
		above.Implicit = own.Implicit
	}
	if own.Implicit != above.Implicit {
		fail(own.Pos, refusal.Because("in resource %s: you must not mix implicit and explicit volumes", res.Name).
			Then("Put the 'device', 'disk' and 'meta-disk' of each volume into a section 'volume NUMBER { ... }', for all hosts. A volume without such a section is volume 0."))
	}
	v := &Volume{Section: own, VNR: vnr, Implicit: own.Implicit}
	v.place(own, above)
	if h.Lower != nil {
		v.stack(own.Pos, h.Lower)
	}
	v.complete(own.Pos, res, h)
	owner := res.Name
	merge := func(g Group) List {
		return inherit(owner, own.Options.group(g)).from(disk[g]).from(above.Options.group(g)).all
	}
	v.DiskOptions, v.DeviceOptions = merge(GroupDisk), merge(GroupDevice)
	v.PeerDeviceOptions = merge(GroupPeerDevice)
	return v
}

// place sets device, disk and meta-disk, each from the host or else the resource.
func (v *Volume) place(own, above *VolumeSection) {
	v.Minor, v.Device = own.Minor, own.Device
	if own.Minor < 0 {
		v.Minor, v.Device = above.Minor, above.Device
	}
	v.Disk = own.Disk
	v.hostsDisk = own.Disk != ""
	if !v.hostsDisk {
		v.Disk = above.Disk
	}
	v.MetaDisk, v.MetaIndex = own.MetaDisk, own.MetaIndex
	if own.MetaDisk == "" {
		v.MetaDisk, v.MetaIndex = above.MetaDisk, above.MetaIndex
	}
	v.named, v.noMeta = v.Device != "", v.MetaDisk == "" && v.Disk != ""
	v.NoTieBreaker = own.TieBreaker == "no" || own.TieBreaker == "" && above.TieBreaker == "no"
}

// stack puts v on the device of the same volume of the resource below.
func (v *Volume) stack(pos Pos, lower *Resource) {
	for _, h := range lower.Hosts {
		if below := h.Volume(v.VNR); below != nil {
			v.Disk = below.Device
			return
		}
	}
	fail(pos, refusal.Because("volume %d missing in resource %s, which this one is stacked on", v.VNR, lower.Name).
		Then("Add volume %d to %s, or remove it here.", v.VNR, lower.Name))
}

// complete fills in the defaults of a volume, and fails if a required statement is missing.
func (v *Volume) complete(pos Pos, res *Resource, h *Host) {
	if v.Minor < 0 {
		fail(pos, refusal.Because("in resource %s, on %s { ... }: 'device' keyword missing.", res.Name, h.Name).
			Then("Add a line such as 'device minor 1;', with a number that no other volume of that host has."))
	}
	if v.Disk == "" {
		v.Disk = "none" // As in drbdadm, a volume without a disk statement is diskless.
	}
	if v.MetaDisk == "" {
		v.MetaDisk, v.MetaIndex = "internal", -1
	}
	if v.Device == "" {
		v.Device = "/dev/drbd" + itoa(v.Minor)
	}
}

// nodeHashStart is what drbdadm starts its CRC-32C of an address with.
const nodeHashStart = 0x1a656f21

// assignNodeIDs gives the two hosts of an 8.4 configuration the node ids 0 and 1
// by hashing their addresses, so that both ends agree without being told.
//
// The hash is CRC-32C over the text of the address, without port and without
// final inversion, compared as a signed number; the larger one is node 0.
func assignNodeIDs(s *ResourceSection) (derived bool) {
	if len(s.Hosts) != 2 || len(s.Connections)+len(s.Meshes) > 0 {
		return false
	}
	a, b := s.Hosts[0], s.Hosts[1]
	if a.NodeID >= 0 || b.NodeID >= 0 || a.Address.IsZero() || b.Address.IsZero() {
		return false
	}
	hashA, hashB := nodeHash(a.outside().Addr), nodeHash(b.outside().Addr)
	switch {
	case hashA == hashB:
		fail(a.Pos, refusal.Because("in resource %s: both hosts have the address %s, so their node ids can't be derived from it.\n\tGive each host section a 'node-id'.", s.Name, a.outside().Addr).
			Then("Write 'node-id 0;' into one host section and 'node-id 1;' into the other, the same on both nodes."))
	case hashA > hashB:
		a.NodeID, b.NodeID = 0, 1
	default:
		a.NodeID, b.NodeID = 1, 0
	}
	return true
}

// SwapNodeIDs gives each of two hosts the node id of the other one.
func (r *Resource) SwapNodeIDs() {
	a, b := r.Hosts[0], r.Hosts[1]
	a.NodeID, b.NodeID = b.NodeID, a.NodeID
	a.Section.NodeID, b.Section.NodeID = a.NodeID, b.NodeID
}

// outside returns the address by which other machines know h.
func (h *HostSection) outside() Address {
	if h.Proxy != nil {
		return h.Proxy.Outside
	}
	return h.Address
}

func nodeHash(addr string) int32 {
	start := uint32(nodeHashStart)
	sum := crc32.Update(^start, crc32.MakeTable(crc32.Castagnoli), []byte(addr))
	return int32(^sum)
}

// checkHosts makes sure that the hosts of a resource fit together.
func checkHosts(res *Resource) {
	ids := map[int]Pos{}
	for _, h := range res.Hosts {
		if h.Section.Kind == HostThis {
			continue
		}
		if h.NodeID < 0 {
			fail(h.Section.Pos, refusal.Because("in resource %s, on %s { ... }: 'node-id' keyword missing.", res.Name, h.Name).
				Then("Add 'node-id NUMBER;' to the section of %s, with a number from 0 to %d that no other host of %s has.", h.Name, maxNodeID, res.Name))
		}
		if first, used := ids[h.NodeID]; used {
			fail(h.Section.Pos, refusal.Because("conflicting use of node-id '%s:%d' ...\n%s: node-id '%s:%d' first used here.", res.Name, h.NodeID, first, res.Name, h.NodeID).
				Then("Give the host that is new a number from 0 to %d that no other host of %s has.", maxNodeID, res.Name))
		}
		ids[h.NodeID] = h.Section.Pos
		checkSameVolumes(res, res.Hosts[0], h)
	}
}

func checkSameVolumes(res *Resource, a, b *Host) {
	for _, pair := range [2][2]*Host{{a, b}, {b, a}} {
		for _, v := range pair[0].Volumes {
			other := pair[1].Volume(v.VNR)
			if other == nil {
				fail(pair[1].Section.Pos, refusal.Because("in resource %s, on %s { ... }: volume %d missing (present on %s)", res.Name, pair[1].Name, v.VNR, pair[0].Name).
					Then("Add 'volume %d { ... }' to the section of %s. If that host shall store none of it, write 'disk none;' in it.", v.VNR, pair[1].Name))
			}
			if other.Implicit != v.Implicit {
				fail(v.Section.Pos, refusal.Because("in resource %s, on %s resp. %s: volume %d must not be implicit on one but not the other", res.Name, a.Name, b.Name, v.VNR).
					Then("Put the 'device', 'disk' and 'meta-disk' of each volume into a section 'volume NUMBER { ... }', for all hosts. A volume without such a section is volume 0."))
			}
		}
	}
}
