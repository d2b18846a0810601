package adm

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"

	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/jsonform"
	"github.com/urbd/urbd/replication/forecast"
	"github.com/urbd/urbd/replication/md"
)

// This file checks that a plan of up or adjust (plan.go) takes away neither the last good copy of a volume nor the
// quorum of a Primary. A good copy is an UpToDate disk. The checks begin with the daemon's status, called a snapshot
// here, and have package forecast count the votes at each point of the plan. A Secondary may not see all nodes, so it
// prefers what the Primary itself reports of its quorum.

// snapshot is what "status --json" says of a resource.
type snapshot struct {
	Role        string           `json:"role"`
	Devices     []deviceSnapshot `json:"devices"`
	Connections []peerSnapshot   `json:"connections"`
}

type deviceSnapshot struct {
	Volume  int    `json:"volume"`
	Minor   int    `json:"minor"`
	Size    uint64 `json:"size"`    // KiB
	Promise string `json:"promise"` // It is "urbd" while the volume has a record (see promise.go).
	Disk    string `json:"disk-state"`
	Client  bool   `json:"client"`
	Open    bool   `json:"open"`
	Quorum  bool   `json:"quorum"`
}

type peerSnapshot struct {
	ID      int                  `json:"peer-node-id"`
	Name    string               `json:"name"`
	State   string               `json:"connection-state"`
	Role    string               `json:"peer-role"`
	Volumes []peerVolumeSnapshot `json:"peer_devices"`
}

type peerVolumeSnapshot struct {
	Volume int    `json:"volume"`
	Disk   string `json:"peer-disk-state"`
	Paused string `json:"resync-suspended"`

	// What the Primary itself says of its quorum if this node left it in order. See genl.PeerDeviceStatistics.
	QuorumWithoutUs string `json:"quorum-without-this-node"`
	// The absent disk is shown as Outdated, but its vote is missed.
	StillCounts bool `json:"still-counts-for-quorum"`

	Replication string `json:"replication-state"`
	OutOfSync   uint64 `json:"out-of-sync"` // KiB
	Total       uint64 `json:"rs-total"`    // The sectors that a resync or verify began with.
}

// snapshotOf asks the daemon for the states of a resource. Without an answer they are empty, and the
// next call says why.
func (a *app) snapshotOf(name string) *snapshot {
	var out bytes.Buffer
	c := setup(name, "status", name, "--json")
	c.timeoutClass, c.orElse = short, []*call{{}}
	var all []snapshot
	if a.child(c, &out) != 0 || jsonform.Unmarshal(out.Bytes(), &all) != nil || len(all) != 1 {
		return &snapshot{}
	}
	return &all[0]
}

func (p *plan) snapshot() *snapshot {
	if p.state == nil {
		p.state = p.a.snapshotOf(p.t.res.Name)
	}
	return p.state
}

func (c *peerSnapshot) connected() bool { return c.State == "Connected" }

func (c *peerSnapshot) volume(vnr int) peerVolumeSnapshot {
	for _, v := range c.Volumes {
		if v.Volume == vnr {
			return v
		}
	}
	return peerVolumeSnapshot{}
}

// serves reports whether the peer is connected, and has an UpToDate disk of a volume.
func (c *peerSnapshot) serves(vnr int) bool { return c.connected() && c.volume(vnr).Disk == "UpToDate" }

// primaryPeer returns the peer that is Primary, or nil.
func (s *snapshot) primaryPeer() *peerSnapshot {
	if i := slices.IndexFunc(s.Connections, func(c peerSnapshot) bool { return c.Role == "Primary" }); i >= 0 {
		return &s.Connections[i]
	}
	return nil
}

// primaryReachesMore reports whether a peer is Primary and says that it keeps quorum without us, while we do not reach
// some node. Only that Primary can then tell whether our copy is its last good one, and it refuses to give that up.
func (s *snapshot) primaryReachesMore(vnr int) bool {
	isUnseen := func(c peerSnapshot) bool { return !c.connected() }
	primary := s.primaryPeer()
	return s.Role != "Primary" && primary != nil && primary.volume(vnr).QuorumWithoutUs == genl.QuorumKept && slices.ContainsFunc(s.Connections, isUnseen)
}

// removes reports whether the plan takes a peer away for good.
func (p *plan) removes(id int) bool { return p.onPeer("del-peer", id) && !p.onPeer("new-peer", id) }

// absentSets returns each set of peers that is disconnected at the same time during the plan. Interrupted connections
// take turns, so each is a set of its own. The last set has all peers that are removed.
func (p *plan) absentSets() (all [][]int) {
	var removed []int
	for _, c := range p.snapshot().Connections {
		switch {
		case p.renumbers, p.removes(c.ID):
			removed = append(removed, c.ID)
		case p.onPeer("disconnect", c.ID), p.onPeer("del-peer", c.ID):
			all = append(all, []int{c.ID})
		}
	}
	return append(all, removed)
}

// checkCopies refuses to detach the last good copy within reach, and to cut a Primary off from it.
func (p *plan) checkCopies() error {
	if !p.has("detach", "disconnect", "del-peer") {
		return nil
	}
	s := p.snapshot()
	for _, d := range s.Devices {
		v := p.t.host.Volume(d.Volume)
		good, detaches := d.Disk == "UpToDate", p.onMinor("detach", d.Minor)
		served := func(away []int) bool {
			return slices.ContainsFunc(s.Connections, func(c peerSnapshot) bool { return c.serves(d.Volume) && !slices.Contains(away, c.ID) })
		}
		atStake := good && detaches || !good && s.Role == "Primary" && served(nil)
		atRest := s.Role != "Primary" && s.primaryPeer() == nil
		switch {
		case !atStake, atRest && (v == nil || p.renumbers || mayHaveData(v)):
			continue
		case v == nil:
			if err := p.checkRemoval(d, served(nil)); err != nil {
				return err
			}
			continue
		}
		for _, away := range p.absentSets() {
			if p.renumbers {
				away = nil // The peers stay connected to each other.
			}
			if !served(away) && !s.primaryReachesMore(d.Volume) {
				return p.refusal(fmt.Sprintf("that would leave volume %d without a good copy of its data", d.Volume),
					"Wait until another node is connected and UpToDate. '%s status %s' shows the nodes.", p.a.name, p.t.res.Name)
			}
		}
	}
	return nil
}

// checkRemoval refuses to begin the removal of a volume on the node with the last good disk, while there is a Primary.
// The Primary lets that disk go only after another peer has removed the volume.
func (p *plan) checkRemoval(d deviceSnapshot, otherServes bool) error {
	lacksVolume := func(c peerSnapshot) bool { return c.connected() && c.volume(d.Volume).Replication == "Off" }
	if d.Disk != "UpToDate" || otherServes || slices.ContainsFunc(p.snapshot().Connections, lacksVolume) {
		return nil
	}
	return p.refusal(fmt.Sprintf("volume %d is to go, but this node has the last good copy of its data beside a Primary", d.Volume),
		"Remove the volume from another node first, or demote the Primary. '%s status %s' shows the nodes.", p.a.name, p.t.res.Name)
}

// mayHaveData reports whether the configured disk of v can be a good copy, as it is when the disk in
// use gets another name or minor.
func mayHaveData(v *config.Volume) bool {
	if v.Diskless() {
		return false
	}
	sb, err := readSuperblock(v, false)
	return err != nil || sb.Flags&md.Consistent != 0
}

// checkQuorum refuses a plan after which, or during which, the Primary has no quorum.
func (p *plan) checkQuorum() error {
	needed, redundancy := p.quorumRules(p.t.res.Options)
	if needed == forecast.Off || !p.mayChangeVoters() {
		return nil
	}
	s := p.snapshot()
	primary := s.primaryPeer()
	if s.Role != "Primary" && primary == nil {
		return nil
	}
	neededNow, redundancyNow := p.quorumRules(listOf(p.before.Sections[config.SectionOptions]))
	for _, d := range s.Devices {
		if p.t.host.Volume(d.Volume) == nil {
			continue
		}
		// If the forecast finds no quorum even now, either there is none to lose, or the status lacks facts that the
		// daemon has. The forecast is not used then.
		foresees := d.Quorum && forecast.KeepsQuorum(p.votes(d, nil, false), neededNow, redundancyNow)
		for _, away := range p.absentSets() {
			loses := foresees && !forecast.KeepsQuorum(p.votes(d, away, p.onMinor("detach", d.Minor)), needed, redundancy)
			if s.Role != "Primary" && slices.Contains(away, primary.ID) && primary.volume(d.Volume).QuorumWithoutUs != "" {
				loses = primary.volume(d.Volume).QuorumWithoutUs == genl.QuorumLost // It may reach other nodes than we do.
			}
			if foresees && !loses && s.Role == "Primary" && p.lacksCopiesBesideNewcomers(d, away, redundancy) {
				return p.refusal("the Primary would have fewer good disks than quorum-minimum-redundancy asks for, and its I/O would stop",
					"Add the new node first, and remove the old one when the new disk is UpToDate. '%s status %s' shows the nodes.", p.a.name, p.t.res.Name)
			}
			if loses || p.takesCopyThatPrimaryNeeds(d, redundancy) {
				return p.refusal("the Primary would lose quorum, and its I/O would stop",
					"Bring the missing nodes back first; '%s status %s' shows them. Or demote the Primary.", p.a.name, p.t.res.Name)
			}
		}
	}
	return nil
}

// takesCopyThatPrimaryNeeds reports whether the plan detaches a good disk that the Primary's minimum redundancy may
// need. It is for a Secondary without quorum, which reaches too few nodes for a forecast and goes by the Primary's word.
func (p *plan) takesCopyThatPrimaryNeeds(d deviceSnapshot, redundancy forecast.Rule) bool {
	primary := p.snapshot().primaryPeer()
	if d.Quorum || primary == nil || redundancy == forecast.Off {
		return false
	}
	return d.Disk == "UpToDate" && p.onMinor("detach", d.Minor) && primary.volume(d.Volume).QuorumWithoutUs == genl.QuorumLost
}

// lacksCopiesBesideNewcomers reports whether the Primary falls below quorum-minimum-redundancy in the middle of a
// replacement: the old disks are disconnected but not yet forgotten, and the new ones are connected but not UpToDate.
func (p *plan) lacksCopiesBesideNewcomers(d deviceSnapshot, away []int, redundancy forecast.Rule) bool {
	s, all := p.snapshot(), p.votes(d, away, false)
	anyLeaves, anyJoins := false, false
	for _, c := range s.Connections {
		if slices.Contains(away, c.ID) && p.removes(c.ID) && c.serves(d.Volume) {
			anyLeaves = true
			if p.onPeer("forget-peer", c.ID) { // votes has left this peer out.
				all = append(all, forecast.Excluded)
			}
		}
	}
	for _, k := range p.t.local.links() {
		isKnown := func(c peerSnapshot) bool { return c.ID == k.Peer.NodeID }
		if v := k.Peer.Volume(d.Volume); v != nil && !v.Diskless() && !slices.ContainsFunc(s.Connections, isKnown) {
			all, anyJoins = append(all, forecast.Present), true
		}
	}
	return anyLeaves && anyJoins && !forecast.KeepsQuorum(all, 1, redundancy)
}

// votes returns how each node counts for the Primary's quorum while the peers in away are disconnected, and with
// detached, while our disk is detached. A Primary on another node is assumed to see the nodes as we do.
func (p *plan) votes(d deviceSnapshot, away []int, detached bool) []forecast.Node {
	s := p.snapshot()
	primary := s.primaryPeer()
	isPrimary := s.Role == "Primary"
	leaves := !isPrimary && slices.Contains(away, primary.ID)
	disk := d.Disk
	if detached {
		disk = "Diskless"
	}
	all := []forecast.Node{voteOf(d.Client, !leaves, leaves, disk)}
	for _, c := range s.Connections {
		if isPrimary && p.onPeer("forget-peer", c.ID) && slices.Contains(away, c.ID) {
			continue
		}
		disk := c.volume(d.Volume).Disk
		sentAway := isPrimary && c.connected() && slices.Contains(away, c.ID)
		excluded := sentAway || disk == "Outdated" && !c.volume(d.Volume).StillCounts || !isPrimary && p.farEndChanges(c.ID)
		client := !keepsBitmap(peerDeviceOf(p.before.connection(c.ID), d.Volume)) && disk != "UpToDate"
		all = append(all, voteOf(client, c.connected() && !sentAway, excluded, disk))
	}
	return all
}

func voteOf(client, there, excluded bool, disk string) forecast.Node {
	switch {
	case client && there:
		return forecast.Client
	case client:
		return forecast.AbsentClient
	case there && disk == "UpToDate":
		return forecast.UpToDate
	case there:
		return forecast.Present
	case excluded:
		return forecast.Excluded
	}
	return forecast.Lost
}

// farEndChanges reports whether the plan changes something that the peer has to change too. If such a
// peer is away, it has probably been adjusted before us, and has left the Primary in order.
func (p *plan) farEndChanges(id int) bool {
	c := p.before.connection(id)
	for _, k := range p.t.local.links() {
		if k.Peer.NodeID != id || c == nil {
			continue
		}
		stays := func(path *config.Path) bool {
			return slices.ContainsFunc(c.Paths, func(now *config.PathSection) bool { return plain(now.Remote) == plain(path.Remote(k.Side)) })
		}
		return !slices.ContainsFunc(k.Paths, stays) || !sameTLS(k.Net, c.Net) || !sameIn(k.Net, c.Net, "transport", "load-balance-paths", "protocol", "shared-secret")
	}
	return true
}

// quorumRules returns the rules for quorum and for quorum-minimum-redundancy that the options mean for the running
// resource. Without the option quorum, a majority is needed if the resource has a record (see promise.go).
func (p *plan) quorumRules(options config.List) (needed, redundancy forecast.Rule) {
	if _, isSet := options.Get(config.Find(config.SectionOptions, "quorum")); !isSet {
		if p.mayChangeVoters() && slices.ContainsFunc(p.snapshot().Devices, func(d deviceSnapshot) bool { return d.Promise == "urbd" }) {
			return forecast.Majority, forecast.Off
		}
		return forecast.Off, forecast.Off
	}
	rule := func(name string) forecast.Rule {
		value, _ := options.Get(config.Find(config.SectionOptions, name))
		if n, err := strconv.Atoi(value); err == nil {
			return forecast.Rule(n)
		}
		return map[string]forecast.Rule{"off": forecast.Off, "majority": forecast.Majority, "all": forecast.All}[value]
	}
	return rule("quorum"), rule("quorum-minimum-redundancy")
}

// mayChangeVoters reports whether the plan is for a running resource, and has a step that may take a vote away.
func (p *plan) mayChangeVoters() bool {
	return p.before != nil && p.has("resource-options", "detach", "disconnect", "del-peer")
}
