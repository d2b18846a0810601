package farcopy

import (
	"os"
	"time"

	"github.com/urbd/urbd/internal/folders"
	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/internal/stored"
)

// This file has the part of the inventory that health reads. The inventory is where package restic records which
// backups a resource's repositories should have.

// InventoryKind is that of an InventoryFile.
var InventoryKind = stored.Kind{Next: "Remove it. The next listing of the repository writes it again"}

// An InventoryFile has an inventory for each destination. The type Inventory includes Findings.
type InventoryFile[Inventory any] struct {
	Destinations map[string]Inventory `json:"places"`
}

// Findings say what was wrong with a repository when this node last listed it.
type Findings struct {
	Vanished   []string `json:"vanished,omitempty"`   // These backups are gone, and urbd has not removed them.
	Unreadable string   `json:"unreadable,omitempty"` // It names the snapshot files that restic cannot load.
	Corruption string   `json:"doubt,omitempty"`      // The corruption for which the repository refuses new backups.
	OpenError  string   `json:"open-error,omitempty"` // Why the keys of this node do not open the repository, although the store answers.
}

// ReadFindings returns the findings for each destination of a resource.
func ReadFindings(resource string) (map[string]Findings, error) {
	var file InventoryFile[Findings]
	if err := InventoryKind.ReadPart(statefile.Inventory.Path(folders.VarLib, resource), &file); err != nil {
		return nil, err
	}
	return file.Destinations, nil
}

// LastInventory returns when this node last listed a repository of a resource, or the zero time.
func LastInventory(resource string) time.Time {
	info, err := os.Stat(statefile.Inventory.Path(folders.VarLib, resource))
	if err != nil {
		return time.Time{}
	}
	return info.ModTime()
}
