package protocol

import (
	"net/netip"

	"github.com/urbd/urbd/control"
)

// Step is what a node is asked to do.
type Step string

const (
	StepSurvey    Step = "survey"
	StepAddress   Step = "address"
	StepPorts     Step = "ports"
	StepConfigure Step = "configure"
	StepMeta      Step = "meta" // It is repeated until nothing is left to zero.
	StepStart     Step = "start"
	StepConnect   Step = "connect"
	StepPromote   Step = "promote"
)

type Request struct {
	Step Step `json:"Step"`

	// For StepSurvey. The later steps of a session are about the same resource and disks.
	Resource string `json:"Resource"`
	Disk     string `json:"Disk"`
	MetaDisk string `json:"MetaDisk"`
	Slots    uint32 `json:"Slots"`

	Toward    netip.Addr       `json:"Toward"`          // StepAddress: the address of a peer
	Port      int              `json:"Port"`            // StepPorts: the first of PortsTried
	Config    string           `json:"Config"`          // StepConfigure: the text of the resource's file
	Stamp     uint64           `json:"Stamp"`           // StepMeta: the device UUID of the meta data
	Need      uint64           `json:"Need"`            // StepMeta: the bytes that the meta data have to leave for the volume
	Checksums *ChecksumRequest `json:"Sums,omitempty"`  // StepMeta: nil for a disk without checksums
	Zeroes    bool             `json:"Zeroes,omitzero"` // StepMeta: the disk is zeroed first. StepPromote: all disks were.
	Spare     SpareRoom        `json:"Spare,omitzero"`  // StepMeta

	Restore *RestoreRequest `json:"Start,omitempty"`  // for the steps of "init --from" and of package enlarge
	Change  *ChangeRequest  `json:"Change,omitempty"` // for the steps of apply and destroy
}

// PortsTried is how many ports one StepPorts looks at.
const PortsTried = 1000

type Reply struct {
	Survey  *Survey    `json:"Survey"`
	Address netip.Addr `json:"Address"`       // StepAddress: the node's own address on the way to the peer
	Ports   []int      `json:"Ports"`         // StepPorts: those that are taken
	Socket  string     `json:"Socket"`        // StepPromote: the path of the volume, if it is an NBD socket
	Left    uint64     `json:"Left,omitzero"` // StepMeta: the bytes that are still to be zeroed

	Restore *RestoreReply `json:"Start,omitempty"`
	Change  *ChangeReply  `json:"Change,omitempty"`
}

// Survey is what a node has before anything is changed.
type Survey struct {
	Name      string       `json:"Name"`      // uname -n
	Address   netip.Addr   `json:"Address"`   // at which ssh has reached the node, if it has
	Addresses []netip.Addr `json:"Addresses"` // all of the node
	Minors    []int        `json:"Minors"`    // taken by other resources
	Systemd   bool         `json:"Systemd"`   // It runs, and has the units of urbd.
	Running   bool         `json:"Running"`   // The daemon answers.
	Warnings  []string     `json:"Warnings"`  // What "urbdadm doctor" would say against the machine.

	HasMessages bool `json:"HasMessages,omitzero"` // "urbdadm notify" has set it up.

	File     string `json:"File"`     // where the resource's configuration is or will be
	Existing string `json:"Existing"` // the text of File, if the resource is configured already
	Main     string `json:"Main"`     // the main configuration file
	Include  string `json:"Include"`  // a line that has to be added to Main, if any

	Restore control.Restore `json:"Restore"` // The last one, if the resource is up.

	Disk         *DiskFacts `json:"Disk"`                  // nil where the node has none
	MetaDisk     *DiskFacts `json:"MetaDisk"`              // nil where the node has none
	ZeroesAtOnce bool       `json:"ZeroesAtOnce,omitzero"` // Disk need not write each block to read as zeroes.
}

// DiskFacts is what a block device holds.
type DiskFacts struct {
	Size   uint64 `json:"Size"`   // bytes
	Sector uint32 `json:"Sector"` // bytes of a logical block
	Busy   bool   `json:"Busy"`   // It is mounted, or somebody else has claimed it.

	Content       string `json:"Content"`       // what its data are called; empty if none were found
	ContentSize   uint64 `json:"ContentSize"`   // bytes from its start that the data take; 0 if that is not known
	ContentSector uint32 `json:"ContentSector"` // the largest sector on which the data can be used; 0 if that is not known

	HasMeta  bool   `json:"HasMeta"`  // It has DRBD's meta data, valid or not.
	Stamp    uint64 `json:"Stamp"`    // their device UUID
	MetaUsed bool   `json:"MetaUsed"` // They have a data generation: the volume has been used.
}

// MetaDevice returns the disk that has or gets the meta data.
func (s *Survey) MetaDevice() *DiskFacts {
	if s.MetaDisk != nil {
		return s.MetaDisk
	}
	return s.Disk
}

// SpareRoom is the part of a new disk that the volume does not use. The daemon zeroes it before the volume may grow there.
type SpareRoom struct {
	From   uint64 `json:"From"`   // In bytes. It is 0 if the disk has no such part, or if that is to be used as it is.
	IsKept bool   `json:"IsKept"` // Its data stay until a growth needs the room.
}
