package model

import ()

// A Task is a kind of Operation.
type Task string

// Only Maintain and Repair need exclusive use of the destination.
const (
	List        Task = ""        // Change nothing.
	Watch       Task = "watch"   // Like List, but also set IsBusy where that is expensive. It is never sent to a folder.
	Create      Task = "create"  // Create the destination, if it is missing.
	AddPin      Task = "hold"    // Keep the backup until Holder removes its pin.
	RemovePin   Task = "release" // Remove the pin of Holder, or all pins if that is empty.
	MarkSuspect Task = "suspect" // Record a failed check, so that the next backup verifies all backups.
	Maintain    Task = "tend"    // Verify and prune, as Maintenance says.
	Repair      Task = "repair"  // Rebuild the catalog of a folder, or the index of a repository.
)

// Maintenance has the arguments of the task Maintain.
type Maintenance struct {
	Retention *Retention `json:"keep"`     // If not nil, it replaces the retention policy.
	ReadBack  int64      `json:"readBack"` // About this many bytes are verified, from where the last verification stopped.
	FreeSpace bool       `json:"frees"`    // Discard an interrupted first backup, and retry postponed merges.
}

// An Operation is a task with its arguments. It acts on a destination, and needs no volume.
type Operation struct {
	Task        Task        `json:"task"`
	Backup      string      `json:"state"` // It selects a backup, as for Choose.
	Holder      string      `json:"holder"`
	Resource    string      `json:"resource"` // Repair gives this name to the backups that 0.4 has stored.
	Maintenance Maintenance `json:"care"`
}

// An Outcome describes the destination after an operation.
type Outcome struct {
	Listing
	Backup Backup `json:"state,omitzero"` // The backup that the operation has selected, as it was before.
}
