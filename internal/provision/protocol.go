package provision

import (
	"io"
	"net/netip"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/remote"
)

// step is what a node is asked to do.
type step string

const (
	stepSurvey    step = "survey"
	stepAddress   step = "address"
	stepPorts     step = "ports"
	stepConfigure step = "configure"
	stepMeta      step = "meta" // It is repeated until nothing is left to zero.
	stepStart     step = "start"
	stepConnect   step = "connect"
	stepPromote   step = "promote"
)

type request struct {
	Step step `json:"Step"`

	// For stepSurvey. The later steps of a session are about the same resource and disks.
	Resource string `json:"Resource"`
	Disk     string `json:"Disk"`
	MetaDisk string `json:"MetaDisk"`
	Slots    uint32 `json:"Slots"`

	Toward netip.Addr `json:"Toward"`          // stepAddress: the address of a peer
	Port   int        `json:"Port"`            // stepPorts: the first of portsTried
	Config string     `json:"Config"`          // stepConfigure: the text of the resource's file
	Stamp  uint64     `json:"Stamp"`           // stepMeta: the device UUID of the meta data
	Need   uint64     `json:"Need"`            // stepMeta: the bytes that the meta data have to leave for the volume
	Sums   *sumsWish  `json:"Sums,omitempty"`  // stepMeta: nil for a disk without checksums
	Zeroes bool       `json:"Zeroes,omitzero"` // stepMeta: the disk is zeroed first. stepPromote: all disks were.
	Spare  spareRoom  `json:"Spare,omitzero"`  // stepMeta

	Start  *startRequest  `json:"Start,omitempty"`  // for the steps of a new start
	Change *changeRequest `json:"Change,omitempty"` // for the steps of apply and destroy
}

// portsTried is how many ports one stepPorts looks at.
const portsTried = 1000

type reply struct {
	Survey  *survey    `json:"Survey"`
	Address netip.Addr `json:"Address"`       // stepAddress: the node's own address on the way to the peer
	Ports   []int      `json:"Ports"`         // stepPorts: those that are taken
	Socket  string     `json:"Socket"`        // stepPromote: the path of the volume, if it is an NBD socket
	Left    uint64     `json:"Left,omitzero"` // stepMeta: the bytes that are still to be zeroed

	Start  *startReply  `json:"Start,omitempty"`
	Change *changeReply `json:"Change,omitempty"`
}

// survey is what a node has before anything is changed.
type survey struct {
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

	Disk         *diskFacts `json:"Disk"`                  // nil where the node has none
	MetaDisk     *diskFacts `json:"MetaDisk"`              // nil where the node has none
	ZeroesAtOnce bool       `json:"ZeroesAtOnce,omitzero"` // Disk need not write each block to read as zeroes.
}

// diskFacts is what a block device holds.
type diskFacts struct {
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

// session is the way to the agent of one node.
type session struct{ *remote.Session }

func openSession(n *Node, stderr io.Writer) (*session, error) {
	s, err := remote.Open(n.Host, remote.Provision, stderr)
	if err != nil {
		return nil, err
	}
	return &session{s}, nil
}

// ask sends a request and waits for its reply. The error names the node.
func (s *session) ask(q request) (*reply, error) {
	r := &reply{}
	if err := s.Ask(q, r); err != nil {
		return nil, err
	}
	return r, nil
}
