package protocol

import (
	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/service/servicefile"
)

// These are the steps of apply and destroy. Those before StepLock change nothing.
const (
	StepInspect           Step = "inspect" // tells all that the node has of the resource
	StepState             Step = "state"   // tells what the daemon says of it
	StepValidate          Step = "try"     // tells what the resource would be with another text of its file
	StepExamine           Step = "examine" // tells what a new disk holds
	StepLock              Step = "lock"    // waits for the end of an earlier run, and keeps later ones out
	StepEnrol             Step = "enrol"   // enables the units of a node that is about to get its file
	StepClearState        Step = "unvote"  // removes votes and other files that are left over from an earlier membership
	StepAccept            Step = "accept"  // forgets the key of a node that joins, or that has another key by now
	StepPrepare           Step = "prepare" // makes meta data on a new disk
	StepDisconnectWitness Step = "part"    // ends the connection to the witness
	StepWrite             Step = "write"   // writes the file
	StepAdjust            Step = "adjust"  // brings the resource up as the file has it
	StepForget            Step = "forget"  // forgets the nodes that have left the file
	StepScrub             Step = "scrub"   // begins a scrub
	StepChecksums         Step = "sums"    // moves the checksums to the end of the grown disks
	StepZero              Step = "zero"    // has the disks zero their new room, and tells how much is left
	StepResize            Step = "resize"  // grows the volume
	StepDown              Step = "down"    // takes the resource down, also for the next boot
	StepErase             Step = "erase"   // erases the meta data, and wipes the saved blocks or sets them aside
	StepRemove            Step = "remove"  // removes what the node keeps about the resource, and its file
)

type ChangeRequest struct {
	Resource string `json:"Resource"` // StepInspect. The later steps of a session are about the same resource.

	Volume   Volume `json:"Volume"`   // StepInspect: the disks of the command line. StepExamine, StepPrepare: the new disks.
	Slots    uint32 `json:"Slots"`    // StepExamine, StepPrepare
	Need     uint64 `json:"Need"`     // StepPrepare: the bytes that the meta data have to leave
	Stamp    uint64 `json:"Stamp"`    // StepPrepare: the device UUID of the meta data
	Text     []byte `json:"Text"`     // StepValidate, StepWrite. Comments need not be UTF-8, which a string in JSON would be.
	SkipDisk bool   `json:"SkipDisk"` // StepAdjust
	Wipe     bool   `json:"Wipe"`     // StepErase: the data go too.

	WaivesRedundancy bool   `json:"WaivesRedundancy,omitzero"` // StepAdjust
	NewClient        string `json:"NewClient,omitzero"`        // StepAdjust: the node that joins a rescue without its disk
	Leaves           bool   `json:"Leaves,omitzero"`           // StepRemove: the other nodes go on without this one.

	Removed []string `json:"Removed,omitempty"` // StepWrite: these nodes leave the file, and cannot be told.

	KeepsNewSpace bool   `json:"KeepsRoom,omitzero"`  // StepZero, StepResize: the new room is not zeroed.
	ZeroesFrom    uint64 `json:"ZeroesFrom,omitzero"` // StepPrepare: the size of the volume. The daemon zeroes the rest of the disk.

	JoiningNodeID uint32 `json:"Newcomer,omitzero"` // StepAccept: its node-id

	Checksums *ChecksumRequest `json:"Sums,omitempty"` // StepPrepare: nil for a disk without checksums

	Disk     *DiskFacts `json:"Disk"`     // StepPrepare: what the plan has shown
	MetaDisk *DiskFacts `json:"MetaDisk"` // StepPrepare: what the plan has shown
}

type ChangeReply struct {
	Inspection *Inspection       `json:"Inspection"`
	State      *control.Resource `json:"State"`               // StepState. It is nil if the resource is not up.
	Definition *Definition       `json:"Definition"`          // StepValidate
	Disk       *DiskFacts        `json:"Disk"`                // StepExamine
	MetaDisk   *DiskFacts        `json:"MetaDisk"`            // StepExamine
	Scrub      uint64            `json:"Scrub,omitempty"`     // StepScrub: its ID
	LeftToZero uint64            `json:"LeftToZero,omitzero"` // StepZero: in bytes
	Notes      []string          `json:"Notes"`               // They are for the administrator.
	Left       *Leftovers        `json:"Left,omitempty"`      // StepErase: the blocks that were set aside. StepRemove: all that stays.
}

// Inspection is what a node has of a resource.
type Inspection struct {
	Survey
	Text                   []byte            `json:"Text"`       // of survey.File
	Definition             *Definition       `json:"Definition"` // It is nil if the configuration lacks the resource.
	State                  *control.Resource `json:"State"`      // It is nil if the resource is not up.
	Leftovers              Leftovers         `json:"Kept"`
	Keys                   *Keyring          `json:"Keys,omitempty"` // It is nil if the node lacks the resource.
	HasService             bool              `json:"HasService"`
	ServiceMode            servicefile.Mode  `json:"ServiceMode"`      // It is empty without a service that can be read.
	HasBackup              bool              `json:"HasBackup"`        // It repeats a backup of the resource.
	HasSnapshotDestination bool              `json:"HasHome,omitzero"` // It has a destination for the snapshots of the resource.
	Sector                 uint32            `json:"Sector"`           // The largest sector of the disks that are attached.
	Capacity               uint64            `json:"Room"`             // The bytes that the disk of the only volume has for it. It is 0 if no disk is attached.
	Unmaps                 bool              `json:"Unmaps,omitzero"`  // That disk is known to zero new room without writing each block.

	// Named has the disks of the request, under the names of the configuration where these are the same devices.
	Named Volume `json:"Named"`
}

// Keyring has the public keys that a node has stored.
type Keyring struct {
	Own []byte `json:"Own"` // It is nil if the node has none yet.
	// Expected has the keys that the node expects of its peers, by node-id. A lost key is empty, and no machine is
	// accepted then.
	Expected map[int][]byte `json:"Demanded"`
}

// Leftovers are the paths of the data of a resource that a node has outside its disks.
type Leftovers struct {
	Blocks  []string `json:"Blocks"`  // destroy --wipe overwrites and removes these.
	Changed []string `json:"Changed"` // A command has written blocks there, and somebody has changed or replaced the file since.
	Backups []string `json:"Backups"` // Folders of backups, which belong to the user.
}
