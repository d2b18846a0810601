package model

import ()

// A Task is a kind of Operation.
type Task string

// Only Maintain and Repair need exclusive use of the destination.
const (
	Look    Task = ""        // Change nothing.
	Watch   Task = "watch"   // Like List, but also set IsBusy where that is expensive. It is never sent to a folder.
	Create  Task = "create"  // Create the destination, if it is missing.
	Hold    Task = "hold"    // Keep the backup until Holder removes its pin.
	Release Task = "release" // Remove the pin of Holder, or all pins if that is empty.
	Suspect Task = "suspect" // Record a failed check, so that the next backup verifies all backups.
	Tend    Task = "tend"    // Verify and prune, as Maintenance says.
	Repair  Task = "repair"  // Rebuild the catalog of a folder, or the index of a repository.
)

// Maintenance has the arguments of the task Maintain.
type Care struct {
	Keep     *Keep `json:"keep"`     // If not nil, it replaces the retention policy.
	ReadBack int64 `json:"readBack"` // About this many bytes are verified, from where the last verification stopped.
	Frees    bool  `json:"frees"`    // Discard an interrupted first backup, and retry postponed merges.
}

// An Operation is a task with its arguments. It acts on a destination, and needs no volume.
type Order struct {
	Task     Task   `json:"task"`
	State    string `json:"state"` // It selects a backup, as for Choose.
	Holder   string `json:"holder"`
	Resource string `json:"resource"` // Repair gives this name to the backups that 0.4 has stored.
	Care     Care   `json:"care"`
}

// An Outcome describes the destination after an operation.
type Outcome struct {
	Listing
	State State `json:"state,omitzero"` // The backup that the operation has selected, as it was before.
}
