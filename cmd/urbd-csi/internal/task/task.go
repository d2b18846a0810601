// Package task has the work on volumes' data and on their repositories.
//
//	controller --link--> agent --runs--> urbd-csi task: Serve --> packages backup, restore and view --> restic
//
// Each task has a process of its own, which ends with its agent. So an idle agent stays small. The password and the keys come
// with the task, and are in no file of a node.
package task

import (
	"fmt"
	"time"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/internal/backup/model"
)

// Command is the verb of urbd-csi that calls Serve.
const Command = "task"

// A Kind says what a task does. Each may be repeated.
type Kind string

// The kinds.
const (
	Flush Kind = "flush" // writes what the kernel has cached of Volume; the agent does that itself
	Store Kind = "store" // adds a backup to the repository of Volume, which is the snapshot Name unless that is empty
	Fill  Kind = "fill"  // gives Target the data of its source

	Find   Kind = "look"  // finds the backup Name, or with "" the newest one
	List   Kind = "list"  // finds all backups, without their descriptions
	Pin    Kind = "hold"  // pins the backup Name, as the snapshot that volume.Handle.PinName names
	Prune  Kind = "tidy"  // deletes the snapshots in Release, and frees the space of all that the retention policy does not keep
	Empty  Kind = "empty" // removes all backups, unless one is a snapshot whose name is not in Release
	Repair Kind = "mend"  // reads all of the repository, clears its mark as suspect if it is intact, and finds all backups

	Entries    Kind = "entries" // finds the volumes in the register
	Register   Kind = "enter"   // adds Volume to the register
	Unregister Kind = "strike"  // takes it out
)

// A Location is where the repositories are, with what opens them.
type Location struct {
	Address  string   `json:"address"` // As restic's --repo takes it.
	Password string   `json:"password"`
	Env      []string `json:"env,omitempty"`     // The keys of the store, as NAME=VALUE.
	Trusted  []byte   `json:"trusted,omitempty"` // The certificates of a private authority, in PEM.
}

// A Task is a request to an agent.
type Task struct {
	Kind Kind `json:"kind"`
	// A task with a Key outlasts its request. Each further request with that key asks how far it has come. A task without one
	// is answered when it has ended.
	Key      string `json:"key,omitempty"`
	MayBegin bool   `json:"mayBegin,omitempty"` // The task is begun if the agent knows none with its key.

	Location    Location         `json:"location"`
	Volume      string           `json:"volume,omitempty"`
	Name        string           `json:"name,omitempty"`
	Description *Description     `json:"description,omitempty"`
	Retention   *model.Retention `json:"keep,omitempty"`    // If it is not nil, it is the repository's retention policy from now on.
	Release     []string         `json:"release,omitempty"` // The snapshots to delete.
	Target      *volume.Volume   `json:"target,omitempty"`  // The record of the volume to fill.
	IsBlank     bool             `json:"blank,omitempty"`   // Nothing has been written to Target yet, so it has zeroes.

	Node string `json:"node,omitempty"` // The agent sets it.
}

// Check refuses a task that no controller has made.
func (t *Task) Check() error {
	hasTarget := t.Target != nil && t.Target.Check() == nil && t.Target.ID == t.Volume && t.Target.Source != ""
	if !volume.IsID(t.Volume) && (t.Kind != Entries || t.Volume != "") || t.Kind == Fill && !hasTarget {
		return fmt.Errorf("the task %q has a value that is impossible", t.Kind)
	}
	return nil
}

// An Outcome says how far a task has come.
type Outcome struct {
	IsKnown  bool   `json:"known"` // The agent has begun the task, and has not been restarted since.
	HasEnded bool   `json:"ended,omitempty"`
	Failure  string `json:"failure,omitempty"`
	IsUnfit  bool   `json:"unfit,omitempty"` // The cause lies with this node, so another node may succeed.

	IsDamaged bool `json:"damaged,omitempty"` // The repository is the cause, so a further try fails too.

	Done  int64     `json:"done,omitempty"` // Done and Total are the progress, in bytes.
	Total int64     `json:"total,omitempty"`
	Cut   time.Time `json:"cut,omitzero"` // The instant of the backup that Store adds.

	Repository string `json:"repository,omitempty"` // The ID of the repository that Store has added to.

	Backups []Backup `json:"states,omitempty"`
	Volumes []string `json:"volumes,omitempty"`
	IsEmpty bool     `json:"empty,omitempty"`
}

// A Backup is a backup or a snapshot in the repository of a volume.
type Backup struct {
	Name      string    `json:"name"`
	Snapshots []string  `json:"snapshots,omitempty"`
	Time      time.Time `json:"time"`
	Bytes     int64     `json:"bytes"` // A logical volume may have a little more than the size in the description.
	IsDamaged bool      `json:"damaged,omitempty"`

	Description Description `json:"description"`
}

// A Description is stored with each backup. It has all that another cluster needs to make the claim again.
type Description struct {
	Namespace  string `json:"namespace,omitempty"`
	Claim      string `json:"claim,omitempty"`
	Class      string `json:"class,omitempty"`
	AccessMode string `json:"accessMode,omitempty"`

	Size   int64  `json:"size"`
	FS     string `json:"fs,omitempty"` // It is empty for a raw block device.
	Sector int    `json:"sector"`
	Origin string `json:"origin,omitempty"` // The volume from whose data or backup this volume was filled.
}
