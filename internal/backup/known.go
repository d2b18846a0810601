package backup

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/urbd/urbd/internal/stored"
)

// A sender remembers each folder that it has used, so that it can tell one that has vanished from one that is new.

var knownKind = stored.Kind{Next: "Make sure that the folder of the backups is there, and add --anew once"}

type knownFolder struct {
	Resource string `json:"resource"`
	Folder   string `json:"folder"`
	ID       string `json:"id"`
}

// known returns the file that remembers the folder, and its content without the ID.
func (o *Options) known() (path string, _ knownFolder) {
	place := Place{o.Place.Host, filepath.Clean(o.Place.Path)}
	if whole, err := filepath.Abs(place.Path); err == nil && place.Host == "" {
		place.Path = whole
	}
	sum := sha256.Sum256([]byte(o.Resource + "\x00" + place.String()))
	return fmt.Sprintf("%s/%x.json", o.Memory, sum[:8]), knownFolder{Resource: o.Resource, Folder: place.String()}
}

// expectedID returns the ID that the folder had, or "" if a new one may be begun.
func (o *Options) expectedID() (string, error) {
	switch {
	case o.Anew:
		return "", nil
	case o.FolderID != "" || o.Memory == "":
		return o.FolderID, nil
	}
	path, k := o.known()
	if err := knownKind.Read(path, &k); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}
	return k.ID, nil
}

// remember does not fail, because a backup is worth more than this memory.
func (o *Options) remember(id string) {
	if o.Memory == "" {
		return
	}
	path, k := o.known()
	k.ID = id
	text, err := knownKind.Encode(k)
	if err == nil && !knownKind.Has(path, text) {
		err = knownKind.WriteBytes(path, text)
	}
	if err != nil && o.Stderr != nil {
		fmt.Fprintf(o.Stderr, "This node cannot remember the folder, and would not miss it: %v\n", err)
	}
}
