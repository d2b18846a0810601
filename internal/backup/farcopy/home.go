package farcopy

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/urbd/urbd/internal/folders"
	"github.com/urbd/urbd/internal/kept"
	"github.com/urbd/urbd/internal/stored"
)

// HomeDir has the homes.
var HomeDir = kept.Place.Folder(folders.VarLib)

var homeFile = stored.Kind{IsIndented: true, IsPrivate: true, Next: "Remove it, and name the place again with 'urbdadm snapshot --to' or 'urbdadm backup --every'"}

// A Home is the place for which the name of a resource stands.
type Home struct {
	Place string `json:"place"`        // As on the command line. A folder has its host, so that every node finds it.
	ID    string `json:"id,omitempty"` // That of the folder, so that every node misses one that has vanished.
	Keys  *Keys  `json:"keys,omitempty"`
}

// ResticPrefix begins a place that is a repository of restic.
const ResticPrefix = "restic:"

// Keys open a repository of restic. They are stored only in a home.
type Keys struct {
	Password string   `json:"password"`
	Env      []string `json:"env,omitempty"` // The keys of the store, as NAME=VALUE.
}

// KeysOf returns the keys with which a resource of this node uses a place, or nil.
func KeysOf(place string) *Keys {
	files, _ := os.ReadDir(HomeDir) // Only root can, and a node without homes has no such folder.
	for _, f := range files {
		var h Home
		if _, fits := kept.Place.Parse(f.Name()); fits && homeFile.Read(filepath.Join(HomeDir, f.Name()), &h) == nil && h.Place == place {
			return h.Keys
		}
	}
	return nil
}

// HomeOf returns the place of a resource's repeated backup, or else the one that was named for its snapshots, or nil.
func HomeOf(resource string) (h *Home, isRepeated bool, _ error) {
	h, err := ReadHome(resource)
	b := Look(resource)
	if b == nil {
		return h, false, err
	}
	scheduled := &Home{Place: b.Folder, ID: b.FolderID}
	if h != nil && h.Place == b.Folder {
		scheduled.Keys = h.Keys
	}
	return scheduled, true, b.Unreadable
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
