package volume

import (
	"net/netip"

	"github.com/urbd/urbd/internal/health"
	"github.com/urbd/urbd/internal/release"
)

// A Report is what an agent says of its node.
type Report struct {
	Level     release.Level `json:"-"` // It is that of the agent. The link has carried it.
	Host      string        `json:"host"`
	Addresses []netip.Addr  `json:"addresses,omitempty"` // Those that float between nodes come last.
	Daemon    Daemon        `json:"daemon"`
	// Unfit says why the node takes no further volume, and what to do. It is empty if the node does.
	Unfit string `json:"unfit,omitempty"`
	// Free is how many bytes further disks may take.
	Free   int64            `json:"free"`
	Groups map[string]int64 `json:"groups,omitempty"` // The same for each volume group that the node has and may use.
	Sector int              `json:"sector,omitempty"` // That of a file in the pool, in bytes. It is 0 if it is not known.
	Copies map[string]*Copy `json:"copies"`           // By the volumes' ids.
}

// Daemon is the state of a node's urbd.
type Daemon string

// The states.
const (
	Running Daemon = "running"
	Absent  Daemon = "absent" // That is so while its pod is replaced.
	Stuck   Daemon = "stuck"
)

// A Copy is all that a node has of a volume, also without a disk.
type Copy struct {
	Record       *Volume `json:"record,omitempty"` // It is nil if it is lost or damaged.
	DiskSize     int64   `json:"diskSize"`         // It is 0 without a file.
	IsConfigured bool    `json:"configured"`
	IsZeroing    bool    `json:"zeroing,omitempty"` // A logical volume is being filled with zeroes.

	// The rest is what the daemon says.
	IsUp         bool            `json:"up"`
	IsPrimary    bool            `json:"primary"`
	HasQuorum    bool            `json:"quorum"`
	MayPromote   bool            `json:"mayPromote"`
	IsGood       bool            `json:"good"`       // The disk is UpToDate.
	IsTieBreaker bool            `json:"tieBreaker"` // It is meant to have no disk.
	HasFailed    bool            `json:"failed"`     // It is meant to have a disk, and has none.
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

// IsQuorate reports whether the node is among most of the members. c may be nil.
func (c *Copy) IsQuorate() bool { return c != nil && c.IsUp && c.HasQuorum }

// Condition says how the volume is, as this node sees it. c may be nil.
func (c *Copy) Condition() (health.Level, string) {
	switch {
	case c == nil || !c.IsUp:
		return health.Critical, "The volume is not up on this node, so its I/O waits."
	case !c.HasQuorum:
		return health.Critical, "This node does not reach most of the volume's nodes, so its I/O waits."
	case !c.IsPrimary:
		return health.Critical, "Another node has taken the volume over, so its I/O fails here."
	case c.HasFailed:
		return health.Warning, "The disk of this node has failed, so the data come over the network."
	}
	good := 0
	if c.IsGood {
		good++
	}
	for _, p := range c.Peers {
		if !p.IsConnected {
			return health.Warning, "One of the volume's nodes is away, and the loss of another one would stop its I/O."
		}
		if p.IsGood {
			good++
		}
	}
	if c.Witness != nil && !c.Witness.IsConnected {
		return health.Warning, "The witness is away, and the loss of one of the volume's nodes would stop its I/O."
	}
	if c.Record != nil && good < c.Record.Copies {
		return health.Warning, "One of the volume's copies is not current."
	}
	return health.OK, ""
}
