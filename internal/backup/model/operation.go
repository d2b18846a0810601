package model

import ()

// A Task is something that is done to a folder without a volume.
type Task string

// These are all tasks. Only Tend and Repair need the folder for themselves.
const (
	Look    Task = ""        // It changes nothing.
	Watch   Task = "watch"   // It is Look, where IsBusy costs so much that Look leaves it out. A folder is never asked for it.
	Create  Task = "create"  // It makes the folder and its catalog, if they are missing.
	Hold    Task = "hold"    // The state stays until Holder releases it.
	Release Task = "release" // It ends the hold of Holder, or all holds if that is empty.
	Suspect Task = "suspect" // A check of the state has failed. The next backup reads all states, and heals.
	Tend    Task = "tend"    // It reads states back and prunes, as Care says.
	Repair  Task = "repair"  // It makes a damaged or missing catalog again.
)

// Care says how a folder is tended.
type Care struct {
	Keep     *Keep `json:"keep"`     // If it is not nil, it is the folder's rule from now on.
	ReadBack int64 `json:"readBack"` // About so many bytes of the states are read, from where that has stopped.
	Frees    bool  `json:"frees"`    // An interrupted first copy is given up, and merges that were put off are tried.
}

// An Order is a task with its arguments.
type Order struct {
	Task     Task   `json:"task"`
	State    string `json:"state"` // It is as for Choose.
	Holder   string `json:"holder"`
	Resource string `json:"resource"` // Repair gives this name to the states that 0.4 has stored.
	Care     Care   `json:"care"`
}

// An Outcome is the folder after an order.
type Outcome struct {
	Listing
	State State `json:"state,omitzero"` // It is the state that the order has named, as it was before.
}
