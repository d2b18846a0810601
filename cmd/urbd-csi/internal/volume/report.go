package volume

import (
	"net/netip"

	"github.com/urbd/urbd/internal/health"
	"github.com/urbd/urbd/internal/release"
)

// A Report is what an agent says of its node.
type Report struct {
	Level     release.Level `json:"-"` // The protocol level of the agent's release, from the HTTP header.
	Host      string        `json:"host"`
	Addresses []netip.Addr  `json:"addresses,omitempty"` // Those that float between nodes come last.
	Daemon    Daemon        `json:"daemon"`
	// Unfit says why the node takes no further volume, and what to do. It is empty if the node does.
	Unfit string `json:"unfit,omitempty"`
	// Free is how many bytes further disks may take.
	Free   int64            `json:"free"`
	Groups map[string]int64 `json:"groups,omitempty"` // The same for each volume group that the node has and may use.
	Sector int              `json:"sector,omitempty"` // The sector size of a file in the pool, or 0 if it is not known.
	Copies map[string]*Copy `json:"copies"`           // By the volumes' ids.

	GroupSectors map[string]int `json:"groupSectors,omitempty"` // The largest sectors among the disks of each volume group.
}

// SectorOf returns the sector size of a volume group, or with "" that of the pool. It returns 0 if that is not known.
func (r *Report) SectorOf(group string) int {
	if group == "" {
		return r.Sector
	}
	return r.GroupSectors[group]
}

// Daemon is the state of a node's urbd.
type Daemon string

// The states.
const (
	Running Daemon = "running"
	Absent  Daemon = "absent" // No daemon runs, as while its pod is replaced.
	Stuck   Daemon = "stuck"  // The daemon runs, and does not answer.
)

// A Copy is all that a node has of a volume, also without a disk.
type Copy struct {
	Record       *Volume `json:"record,omitempty"` // The volume's definition as this node has stored it, or nil if that is lost.
	DiskSize     int64   `json:"diskSize"`         // It is 0 without a file.
	IsConfigured bool    `json:"configured"`
	IsZeroing    bool    `json:"zeroing,omitempty"` // A logical volume is being filled with zeroes.
	IsFilling    bool    `json:"filling,omitempty"` // The volume is getting the data of its source.

	// The rest is what the daemon says.
	IsUp         bool            `json:"up"`
	IsPrimary    bool            `json:"primary"`
	HasQuorum    bool            `json:"quorum"`
	MayPromote   bool            `json:"mayPromote"`
	IsGood       bool            `json:"good"`           // The disk is UpToDate.
	HasData      bool            `json:"data,omitempty"` // The disk has all data of some moment, which may be old.
	IsTieBreaker bool            `json:"tieBreaker"`     // It is meant to have no disk.
	HasFailed    bool            `json:"failed"`         // It is meant to have a disk, and has none.
	Size         int64           `json:"size"`
	Sector       int             `json:"sector,omitempty"` // The option block-size.
	Peers        map[string]Peer `json:"peers,omitempty"`  // By their hosts.
	Witness      *Peer           `json:"witness,omitempty"`
}

// A Peer is another member, as a node sees it.
type Peer struct {
	IsConnected bool `json:"connected"`
	IsPrimary   bool `json:"primary"`
	IsGood      bool `json:"good"`
}

// IsReady reports whether the node has recorded that the volume is formatted. c may be nil.
func (c *Copy) IsReady() bool { return c != nil && c.Record != nil && c.Record.Phase != Creating }

// IsQuorate reports whether the volume is up on the node, and has quorum there. c may be nil.
func (c *Copy) IsQuorate() bool { return c != nil && c.IsUp && c.HasQuorum }

// Findings are what "urbdadm health" finds on a node, and what the agent adds about the file systems.
type Findings struct {
	Problems []string             `json:"problems,omitempty"` // They concern the whole node.
	Volumes  map[string][]Finding `json:"volumes,omitempty"`  // By the volumes' ids.
	// Harms say for some volumes why "urbdadm may-stop" refuses.
	Harms map[string]string `json:"harms,omitempty"`
	// Unknown says why the node could not be checked. It is empty if it could.
	Unknown string `json:"unknown,omitempty"`
}

// A Finding is one trouble of a volume, as one node sees it.
type Finding struct {
	Kind   health.Kind  `json:"kind"`
	Level  health.Level `json:"level"`
	Reason string       `json:"reason"`
	Lately bool         `json:"lately,omitempty"` // It tells of the last minutes, and its cause may be over.
}

// The kinds that the agent adds to urbd's.
const (
	NotMounted    health.Kind = "not-mounted" // The last try to give a pod the volume has failed.
	BadFileSystem health.Kind = "bad-file-system"
	PoolFull      health.Kind = "pool-full"
)

// Of returns the findings of a volume. f may be nil.
func (f *Findings) Of(id string) []Finding {
	switch {
	case f == nil:
		return nil
	case f.Unknown != "":
		return []Finding{{Kind: health.NotChecked, Level: health.Warning, Reason: f.Unknown}}
	}
	return f.Volumes[id]
}
