package native

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Status is what a node's events say of a resource.
type Status struct {
	Role      string
	Suspended string
	Disks     map[string]string // state by volume
	Peers     map[string]*Peer  // by host name

	MayPromote, Score string
	Quorum            map[string]string // by volume
}

// Peer is a connection of a resource, as one node sees it.
type Peer struct {
	State, Role string
	Volumes     map[string]PeerVolume
	Path        string // the peer's end of the established one
	Paths       int    // how many are
}

// PeerVolume is the state of a volume towards a peer.
type PeerVolume struct {
	Replication, Disk string
	OutOfSync         string // KiB
}

// Synced tells whether all peers are connected and all disks equal.
func (s *Status) Synced() bool {
	for _, p := range s.Peers {
		if p.State != "Connected" || len(p.Volumes) != len(s.Disks) {
			return false
		}
		for _, v := range p.Volumes {
			if v != (PeerVolume{"Established", "UpToDate", "0"}) {
				return false
			}
		}
	}
	return len(s.Peers) > 0 && s.UpToDate()
}

// UpToDate tells whether the node's own disks are.
func (s *Status) UpToDate() bool {
	for _, d := range s.Disks {
		if d != "UpToDate" {
			return false
		}
	}
	return len(s.Disks) > 0
}

// Connected tells whether all peers are.
func (s *Status) Connected() bool {
	for _, p := range s.Peers {
		if p.State != "Connected" {
			return false
		}
	}
	return len(s.Peers) > 0
}

// Met tells whether all peers are connected and have told of each volume, which comes later.
func (s *Status) Met() bool {
	for _, p := range s.Peers {
		for volume := range s.Disks {
			if r := p.Volumes[volume].Replication; r == "" || r == "Off" {
				return false
			}
		}
	}
	return s.Connected()
}

// Alone tells whether no peer is connected.
func (s *Status) Alone() bool {
	for _, p := range s.Peers {
		if p.State == "Connected" {
			return false
		}
	}
	return true
}

func (s *Status) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s, suspended:%s, may_promote:%s %s, disks %v", s.Role, s.Suspended, s.MayPromote, s.Score, s.Disks)
	for _, name := range slices.Sorted(maps.Keys(s.Peers)) {
		p := s.Peers[name]
		fmt.Fprintf(&b, "; %s %s %s %v", name, p.State, p.Role, p.Volumes)
	}
	return b.String()
}

// objects are what events2 told of, each with its latest fields.
type objects map[string]map[string]string

// take notes a line of events2. Objects are kept by kind, peer, volume and path.
func (o objects) take(line string) {
	f := strings.Fields(line)
	if len(f) < 3 || f[1] == "-" {
		return
	}
	is := map[string]string{"kind": f[1]}
	for _, word := range f[2:] {
		key, value, _ := strings.Cut(word, ":")
		is[key] = value
	}
	for _, known := range o { // A peer may have got another name.
		if name := is["conn-name"]; name != "" && known["name"] == is["name"] && known["peer-node-id"] == is["peer-node-id"] {
			known["conn-name"] = name
		}
	}
	key := strings.Join([]string{is["name"], f[1], is["peer-node-id"], is["volume"], is["local"], is["peer"]}, " ")
	switch {
	case f[0] == "destroy":
		delete(o, key)
	case f[0] == "change" && o[key] != nil:
		maps.Copy(o[key], is)
	default:
		o[key] = is
	}
}

// status puts together what is known of a resource.
func (o objects) status(resource string) *Status {
	s := &Status{Disks: map[string]string{}, Peers: map[string]*Peer{}, Quorum: map[string]string{}}
	peer := func(name string) *Peer {
		if s.Peers[name] == nil {
			s.Peers[name] = &Peer{Volumes: map[string]PeerVolume{}}
		}
		return s.Peers[name]
	}
	for _, is := range o {
		if is["name"] != resource {
			continue
		}
		switch is["kind"] {
		case "resource":
			s.Role, s.Suspended = is["role"], is["suspended"]
			s.MayPromote, s.Score = is["may_promote"], is["promotion_score"]
		case "device":
			s.Disks[is["volume"]] = is["disk"]
			s.Quorum[is["volume"]] = is["quorum"]
		case "path":
			if is["established"] == "yes" {
				peer(is["conn-name"]).Path = is["peer"]
				peer(is["conn-name"]).Paths++
			}
		case "connection":
			p := peer(is["conn-name"])
			p.State, p.Role = is["connection"], is["role"]
		case "peer-device":
			peer(is["conn-name"]).Volumes[is["volume"]] = PeerVolume{is["replication"], is["peer-disk"], is["out-of-sync"]}
		}
	}
	return s
}
