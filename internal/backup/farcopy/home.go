package farcopy

import (
	"errors"
	"io/fs"

	"github.com/urbd/urbd/internal/folders"
	"github.com/urbd/urbd/internal/kept"
	"github.com/urbd/urbd/internal/stored"
)

// HomeDir has the homes. Only tests change it.
var HomeDir = kept.Place.Folder(folders.VarLib)

var homeFile = stored.Kind{IsIndented: true, IsPrivate: true, Next: "Remove it, and name the place again with 'urbdadm snapshot --to'"}

// A Home is the place for which the name of a resource stands.
type Home struct {
	Place string `json:"place"`        // As on the command line. A folder has its host, so that every node finds it.
	ID    string `json:"id,omitempty"` // That of the folder, so that every node misses one that has vanished.
}

// HomeOf returns the place of a resource's repeated backup, or else the one that was named for its snapshots, or nil.
func HomeOf(resource string) (h *Home, isRepeated bool, _ error) {
	if b := Look(resource); b != nil {
		return &Home{Place: b.Folder, ID: b.FolderID}, true, b.Unreadable
	}
	h, err := ReadHome(resource)
	return h, false, err
}

// ReadHome returns what WriteHome has stored, or nil.
func ReadHome(resource string) (*Home, error) {
	h := &Home{}
	if err := homeFile.Read(kept.Place.In(HomeDir, resource), h); errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return h, nil
}

// WriteHome has this node remember a place for a resource.
func WriteHome(resource string, h *Home) error {
	path := kept.Place.In(HomeDir, resource)
	text, err := homeFile.Encode(h)
	if err != nil || homeFile.Has(path, text) {
		return err
	}
	return homeFile.WriteBytes(path, text)
}
