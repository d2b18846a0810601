package backup

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/urbd/urbd/internal/folders"
	"github.com/urbd/urbd/internal/statefile"
)

// A sender records the ID of each folder that it has used, so that it can tell a folder that has vanished from a new
// one.

// known returns this node's record of the destination, with the given ID.
func (o *Options) known(id string) statefile.FolderNote {
	destination := o.Destination
	destination.Path = filepath.Clean(destination.Path)
	if whole, err := filepath.Abs(destination.Path); err == nil && destination.IsLocalFolder() {
		destination.Path = whole
	}
	return statefile.FolderNote{Resource: o.Resource, Folder: destination.String(), ID: id}
}

// expectedID returns the ID that the folder had, or "" if a new one may be begun.
func (o *Options) expectedID() (string, error) {
	switch {
	case o.Anew:
		return "", nil
	case o.FolderID != "" || o.Memory == "":
		return o.FolderID, nil
	}
	id, err := o.known("").StoredID(o.Memory)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return id, err
}

// remember records the folder's ID. A failure is only a warning, because the backup matters more than the record.
func (o *Options) remember(id string) {
	if o.Memory == "" {
		return
	}
	if err := o.known(id).Write(o.Memory); err != nil && o.Stderr != nil {
		fmt.Fprintf(o.Stderr, "This node cannot remember the folder, and would not miss it: %v\n", err)
	}
}

// IsNameOf reports whether a name in a folder is that of a resource, or one that it has had on this node.
func IsNameOf(resource, name string) bool {
	return name == resource || slices.Contains(statefile.FormerNames(folders.VarLib, resource), name)
}
