package provision

import (
	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/service/servicefile"
)

// These are the steps of apply and destroy. Those before stepLock change nothing.
const (
	stepInspect step = "inspect" // tells all that the node has of the resource
	stepState   step = "state"   // tells what the daemon says of it
	stepTry     step = "try"     // tells what the resource would be with another text of its file
	stepExamine step = "examine" // tells what a new disk holds
	stepLock    step = "lock"    // waits for the end of an earlier run, and keeps later ones out
	stepEnrol   step = "enrol"   // enables the units of a node that is about to get its file
	stepUnvote  step = "unvote"  // removes votes and other files that are left over from an earlier membership
	stepAccept  step = "accept"  // forgets the key of a node that joins, or that has another key by now
	stepPrepare step = "prepare" // makes meta data on a new disk
	stepPart    step = "part"    // ends the connection to the witness
	stepWrite   step = "write"   // writes the file
	stepAdjust  step = "adjust"  // brings the resource up as the file has it
	stepForget  step = "forget"  // forgets the nodes that have left the file
	stepScrub   step = "scrub"   // begins a scrub
	stepSums    step = "sums"    // gives the new room of the disks to their checksums first
	stepZero    step = "zero"    // has the disks zero their new room, and tells how much is left
	stepResize  step = "resize"  // grows the volume
	stepDown    step = "down"    // takes the resource down, also for the next boot
	stepErase   step = "erase"   // erases the meta data, and wipes the saved blocks or sets them aside
	stepRemove  step = "remove"  // removes what the node keeps about the resource, and its file
)

type changeRequest struct {
	Resource string `json:"Resource"` // stepInspect. The later steps of a session are about the same resource.

	Volume   volume `json:"Volume"`   // stepInspect: the disks of the command line. stepExamine, stepPrepare: the new disks.
	Slots    uint32 `json:"Slots"`    // stepExamine, stepPrepare
	Need     uint64 `json:"Need"`     // stepPrepare: the bytes that the meta data have to leave
	Stamp    uint64 `json:"Stamp"`    // stepPrepare: the device UUID of the meta data
	Text     []byte `json:"Text"`     // stepTry, stepWrite. Comments need not be UTF-8, which a string in JSON would be.
	SkipDisk bool   `json:"SkipDisk"` // stepAdjust
	Wipe     bool   `json:"Wipe"`     // stepErase: the data go too.

	WaivesRedundancy bool   `json:"WaivesRedundancy,omitzero"` // stepAdjust
	NewClient        string `json:"NewClient,omitzero"`        // stepAdjust: the node that joins a rescue without its disk
	Leaves           bool   `json:"Leaves,omitzero"`           // stepRemove: the other nodes go on without this one.

	Removed []string `json:"Removed,omitempty"` // stepWrite: these nodes leave the file, and cannot be told.

	KeepsRoom  bool   `json:"KeepsRoom,omitzero"`  // stepZero, stepResize: the new room is not zeroed.
	ZeroesFrom uint64 `json:"ZeroesFrom,omitzero"` // stepPrepare: the size of the volume. The daemon zeroes the rest of the disk.

	Newcomer uint32 `json:"Newcomer,omitzero"` // stepAccept: its node-id

	Sums *sumsWish `json:"Sums,omitempty"` // stepPrepare: nil for a disk without checksums

	Disk     *diskFacts `json:"Disk"`     // stepPrepare: what the plan has shown
	MetaDisk *diskFacts `json:"MetaDisk"` // stepPrepare: what the plan has shown
}

type changeReply struct {
	Inspection *inspection       `json:"Inspection"`
	State      *control.Resource `json:"State"`               // stepState. It is nil if the resource is not up.
	Definition *definition       `json:"Definition"`          // stepTry
	Disk       *diskFacts        `json:"Disk"`                // stepExamine
	MetaDisk   *diskFacts        `json:"MetaDisk"`            // stepExamine
	Scrub      uint64            `json:"Scrub,omitempty"`     // stepScrub: its ID
	LeftToZero uint64            `json:"LeftToZero,omitzero"` // stepZero: in bytes
	Notes      []string          `json:"Notes"`               // They are for the administrator.
	Left       *leftovers        `json:"Left,omitempty"`      // stepErase: the blocks that were set aside. stepRemove: all that stays.
}

// inspection is what a node has of a resource.
type inspection struct {
	survey
	Text        []byte            `json:"Text"`       // of survey.File
	Definition  *definition       `json:"Definition"` // It is nil if the configuration lacks the resource.
	State       *control.Resource `json:"State"`      // It is nil if the resource is not up.
	Kept        leftovers         `json:"Kept"`
	Keys        *keyring          `json:"Keys,omitempty"` // It is nil if the node lacks the resource.
	HasService  bool              `json:"HasService"`
	ServiceMode servicefile.Mode  `json:"ServiceMode"`      // It is empty without a service that can be read.
	HasBackup   bool              `json:"HasBackup"`        // It repeats a backup of the resource.
	HasHome     bool              `json:"HasHome,omitzero"` // It knows a place for the snapshots of the resource.
	Sector      uint32            `json:"Sector"`           // The largest sector of the disks that are attached.
	Room        uint64            `json:"Room"`             // The bytes that the disk of the only volume has for it. It is 0 if no disk is attached.
	Unmaps      bool              `json:"Unmaps,omitzero"`  // That disk is known to zero new room without writing each block.

	// Named has the disks of the request, under the names of the configuration where these are the same devices.
	Named volume `json:"Named"`
}
