// Package journal stores what the next daemon has to know of each resource: one JSON file per resource in the run
// directory.
//
// Older and newer daemons read these files during an upgrade or a downgrade, and so does urbdsetup. Keys may therefore
// be added, but never renamed or given another meaning. A record with a right checksum is used even if it has keys of a
// later release, so a new key must be safe to ignore.
package journal

import (
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/replication/unit"
)

// Record is what the next daemon has to know of a resource: everything that an administrator has configured, the role,
// and the identity of its block devices.
type Record struct {
	BootID     string               `json:"BootID"`
	Name       string               `json:"Name"`
	Becomes    string               `json:"Becomes,omitempty"` // The new name during a rename. It counts once the file has that name.
	Opts       control.ResourceOpts `json:"Opts"`
	Primary    bool                 `json:"Primary"`
	Opened     bool                 `json:"Opened,omitempty"`     // The node is Primary through auto-promote.
	Forced     bool                 `json:"Forced,omitempty"`     // The node is Secondary through secondary --force.
	Staleness  uint8                `json:"Staleness,omitempty"`  // The replication.Staleness of the users of a Secondary.
	Suspend    bool                 `json:"Suspend,omitempty"`    // suspend-io is in force.
	Votes      bool                 `json:"Votes,omitempty"`      // The daemon keeps votes.
	KnowsPeers bool                 `json:"KnowsPeers,omitempty"` // It is always true. Without it release 0.6 would forget the keys of the peers.
	// TellsUnset is in the records of releases 0.5 and 0.6, and has no effect.
	TellsUnset bool         `json:"TellsUnset,omitempty"`
	Volumes    []Volume     `json:"Volumes"`
	Conns      []Connection `json:"Conns"`

	Raw map[string][]byte `json:"Raw,omitempty"` // The texts that are not valid UTF-8; see rawtext.go.
}

// Volume is what a record has of one volume.
type Volume struct {
	Number   uint32             `json:"Number"`
	Minor    uint32             `json:"Minor"`
	Conf     control.DeviceConf `json:"Conf"`
	Disk     *control.DiskConf  `json:"Disk,omitempty"`
	Tag      uint64             `json:"Tag,omitempty"`     // The tag of the block device, or 0 if there is no device.
	Exposed  uint64             `json:"Exposed,omitempty"` // The generation of the data that applications have seen.
	Geometry Geometry           `json:"Shape,omitzero"`    // The size and limits of the block device.
	Dropped  bool               `json:"Dropped,omitempty"` // The device is to be removed, although it has users.

	// HungDisk is a disk that was detached because it hung, and is to be attached again. Disk is nil meanwhile, so an
	// older daemon goes on without that disk.
	HungDisk *control.DiskConf `json:"LeftBehind,omitempty"`
	Hangs    int               `json:"Hangs,omitempty"`  // How often the disk has hung lately.
	HungAt   time.Duration     `json:"HungAt,omitempty"` // When, since boot, the disk was last known to hang.

	FormatGuardUntil time.Duration `json:"BlindUntil,omitempty"` // Until when, since boot, a refused read keeps programs from promoting the node.
}

// Geometry is the size and the limits that the kernel was told for a block device. It is zero in the record of an older
// daemon.
type Geometry struct {
	Size          unit.Sector `json:"Size"`
	LogicalBlock  uint32      `json:"LogicalBlock"`
	PhysicalBlock uint32      `json:"PhysicalBlock"`
	MaxIO         uint32      `json:"MaxIO"`
	MaxDiscard    uint64      `json:"MaxDiscard"`
}

// Connection is what a record has of the connection to one peer.
type Connection struct {
	Peer        uint32                            `json:"Peer"`
	Net         control.NetConf                   `json:"Net"`
	Paths       []control.Path                    `json:"Paths"`
	PeerDevices map[uint32]control.PeerDeviceConf `json:"PDs"`
	Connect     bool                              `json:"Connect"`
	Absent      time.Duration                     `json:"Absent,omitempty"` // When, since boot, the daemon ended as planned without this peer.

	TLSPaths []control.Path `json:"TLSPaths,omitempty"` // A connection with TLS has its paths here, and none in Paths.
	// EncryptedPaths is the same for a witness, and for 'require-encryption yes' without certificates.
	EncryptedPaths []control.Path `json:"EncryptedPaths,omitempty"`
	AnySecret      bool           `json:"AnySecret,omitempty"` // The peer need not have the same secret, because an earlier daemon of this boot never checked it.
}
