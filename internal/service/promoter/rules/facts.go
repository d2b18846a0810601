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
	DefersUnits   bool // The service is paused, so a start stops short of the units.

	Resource  *Resource // It is nil while the daemon does not answer, does not have the resource, or is taking it over.
	Condition Condition

	IsSettled bool // No fact has changed recently, and none will change without an event.
}

// Intent is what the administrator wants this node to do with the service.
type Intent uint8

// The values of Intent.
const (
	Compete Intent = iota // Run the service if no other node does.
	Take                  // Like Compete, but without delay, because the service is being moved here.
	Leave                 // Do not run the service.
	Freeze                // Neither start nor stop anything.
)

// Resource is what the daemon says of the resource.
type Resource struct {
	IsPrimary  bool
	IsReplaced bool // This node is still Primary, and another one has been promoted since.
	HasRival   bool // Another node has been Primary at the same time, and no majority has decided between the two.
	HasQuorum  bool
	// ConfirmedAt is a time at or before the last lease request that a majority has confirmed for all volumes, or 0. A
	// lease guarantees that no other node is promoted for leaseTime. For a Primary that needs no lease, because no
	// promoter would replace it, ConfirmedAt is the time of the query.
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
	Cancel bool // Cancel the job that is under way. Done still has to be called for it.
	Kill   bool // Kill the programs of the service, beside the job that stops its units.
	Force  bool // Demote by force, beside the job. That fails the I/O for which the job may be waiting.
	Evict  bool // Kill every holder of a volume, even outside the units. Always set with Force.
	Reboot bool

	Lifetime    time.Duration // If it is not 0, the addresses get this lifetime. It has whole seconds, as the kernel's has.
	Announce    bool          // Tell the neighbours that the addresses are here.
	DropAddress bool

	Idle time.Duration // How long the next Step may wait, unless a fact changes. With 0 it is due after the usual period.
}
