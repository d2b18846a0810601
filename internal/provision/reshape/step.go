package reshape

// Change is what a stage does to its node. Plan prefers the changes in the order of these constants.
type Change uint8

// The changes.
const (
	Settle      Change = iota // All nodes agree on the configuration, without the unwanted nodes that are down.
	RenewDisk                 // A new disk takes the place of one that is no good copy.
	Join                      // A node is added, or is set up again after it has lost its file.
	GainDisk                  // A node without a disk gets one.
	ReplaceDisk               // A new disk takes the place of a good one.
	LoseDisk                  // A node gives its disk up, and stays.
	Leave                     // A node is removed.
	Grow                      // The volume takes the room that all disks have.
	unchanged
)

// A Stage changes one node, and ends when all nodes are connected and in sync again.
type Stage struct {
	Change   Change
	Node     string   // It is empty for Settle.
	Dropped  []string // Settle removes these nodes.
	Rescues  bool     // The stage is part of a rescue; see the package comment.
	AsClient bool     // The node joins without its disk.
	Layout   Layout   // The configuration that Configure writes.
	Steps    []Step
}

// Action is the kind of a step.
type Action uint8

// The actions.
const (
	Prepare   Action = iota // makes meta data on the wanted disk, and may detach the old disk for that
	Configure               // writes the stage's layout into the node's file
	Adjust                  // brings the resource up as the file has it
	Retire                  // takes the resource down, and removes it from the node
	Forget                  // frees the votes and bitmap slots of nodes that have left
	Await                   // waits until the nodes are connected and in sync
	Resize                  // grows the volume
)

// A Step is one action on one node. Every step may be repeated.
type Step struct {
	Action Action
	Node   string // It is empty for Await.

	// SkipDisk keeps Adjust from attaching a disk that is going to be given up. That disk may be dead.
	SkipDisk bool
	// WaivesRedundancy has Adjust leave quorum-minimum-redundancy off until the next Adjust. The file keeps the option.
	WaivesRedundancy bool

	// Await waits until the nodes of Connected reach each other, and those of Good are UpToDate.
	Connected, Good []string
}
