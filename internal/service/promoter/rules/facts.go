package rules

import "time"

// Facts are all that a promoter knows at one moment. Times count from the boot.
type Facts struct {
	Now    time.Duration
	Intent Intent

	HasAddresses  bool
	HasMounts     bool
	StopTimeout   time.Duration
	RebootIfStuck bool
	DefersUnits   bool // A start ends before the units, because the service is paused.

	Resource  *Resource // It is nil while the daemon does not answer, does not have the resource, or is taking it over.
	Condition Condition

	IsSettled bool // No fact has changed lately, and none is going to change without an event.
}

// Intent is what the administrator wants of this node.
type Intent uint8

// The wishes.
const (
	Compete Intent = iota // Run the service if no other node does.
	Take                  // The same without a pause, because the service is being moved here.
	Leave                 // Do not run the service.
	Freeze                // Neither start nor stop anything.
)

// Resource is what the daemon says of the resource.
type Resource struct {
	IsPrimary  bool
	IsReplaced bool // This node is still Primary, and another one has been promoted since.
	HasRival   bool // Another node has been Primary beside this one, and no record says which of them is right.
	HasQuorum  bool
	// ConfirmedAt is a time at or before the last question that a majority has confirmed for all volumes, or 0. For a
	// Primary that no promoter would replace, it is the time of the look.
	ConfirmedAt time.Duration

	IsFit      bool // The service may begin here: no other node may have it, and this node is a candidate.
	MayPromote bool
	HasDisk    bool // All volumes have an UpToDate disk here.
	FitPeers   int  // How many connected nodes have such disks.
	Rank       int  // How many of those have a lower node-id.

	HasUnmetDisk bool // A peer with a disk has not been connected since the resource came up.

	Primary        string // The connected peer that is Primary, or "".
	PrimaryIsLost  bool   // A peer that is not connected was Primary when it was last heard.
	PeerHasFailed  bool   // The service has lately failed on a connected peer.
	PrimaryReturns bool   // The Primary's daemon is being upgraded.
}

// A Job is work that takes time. At most one is under way, and Machine.Done gets its result.
type Job uint8

// The jobs.
const (
	NoJob Job = iota
	Promote
	Mount
	StartUnits
	StopUnits
	Unmount
	Demote
)

// A Decision is what the promoter has to do now.
type Decision struct {
	Begin  Job
	Cancel bool // The job that is under way is of no use any more. Done still has to be called for it.
	Kill   bool // Kill the programs of the service, beside the job that stops its units.
	Force  bool // Demote by force, beside the job. That fails the I/O for which the job may be waiting.
	Evict  bool // Kill all that holds a volume, also outside of the units. Force always comes with it.
	Reboot bool

	Lifetime    time.Duration // If it is not 0, the addresses get this lifetime. It has whole seconds, as the kernel's has.
	Announce    bool          // Tell the neighbours that the addresses are here.
	DropAddress bool

	Idle time.Duration // The next Step may wait so long, unless a fact changes. With 0 it is due as usual.
}
