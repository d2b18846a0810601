package farcopy

import (
	"cmp"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/urbd/urbd/internal/folders"
	"github.com/urbd/urbd/internal/kept"
	"github.com/urbd/urbd/internal/stored"
)

// HomeDir has the homes.
var HomeDir = kept.Place.Folder(folders.VarLib)

var homeFile = stored.Kind{IsIndented: true, IsPrivate: true, Next: "Remove it, and name the destination again with 'urbdadm snapshot --to' or 'urbdadm backup --every'"}

// A Home is the place for which the name of a resource stands.
type Home struct {
	Place string `json:"place"`        // As on the command line. A folder has its host, so that every node finds it.
	ID    string `json:"id,omitempty"` // That of the folder, so that every node misses one that has vanished.
	Keys  *Keys  `json:"keys,omitempty"`
	Turn  int64  `json:"turn,omitzero"` // It grows with each change of the place, so that a node which has missed one does not undo it.

	Earlier map[string]*Keys `json:"earlier,omitempty"` // The keys of the repositories that were the home before, by their places.
	Damaged []string         `json:"damaged,omitempty"` // These snapshots were damaged when this node last listed the place.
}

// ResticPrefix begins a place that is a repository of restic.
const ResticPrefix = "restic:"

// Keys open a repository of restic. They are stored only in a home.
type Keys struct {
	Password string   `json:"password"`
	Env      []string `json:"env,omitempty"` // The keys of the store, as NAME=VALUE.
	// Host is the node on which a repository without a scheme lies. A node that does not have the repository reaches it through SFTP.
	Host string `json:"host,omitempty"`
}

// homes returns those of this node that can be read, by the paths of their files.
func homes() map[string]*Home {
	all := map[string]*Home{}
	files, _ := os.ReadDir(HomeDir) // Only root can, and a node without homes has no such folder.
	for _, f := range files {
		path, h := filepath.Join(HomeDir, f.Name()), &Home{}
		if _, fits := kept.Place.Parse(f.Name()); fits && homeFile.Read(path, h) == nil {
			all[path] = h
		}
	}
	return all
}

// KeysOf returns the keys with which a resource of this node uses a place or has used it, or nil.
func KeysOf(place string) (earlier *Keys) {
	for _, h := range homes() {
		if h.Place == place {
			return h.Keys
		}
		earlier = cmp.Or(earlier, h.Earlier[place])
	}
	return earlier
}

// ResourceAt returns a resource of this node whose home is a place, or "".
func ResourceAt(place string) string {
	all := homes()
	for _, path := range slices.Sorted(maps.Keys(all)) {
		if f, _ := kept.Place.Parse(path); all[path].Place == place {
			return f.Resource
		}
	}
	return ""
}

// NoteDamage has this node remember which snapshots are damaged in the place with an ID, if that is a home.
func NoteDamage(id string, snapshots []string) (err error) {
	for path, h := range homes() {
		if h.ID == id && !slices.Equal(h.Damaged, snapshots) {
			h.Damaged = snapshots
			err = errors.Join(err, h.write(path))
		}
	}
	return err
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

// WriteHome has this node remember a place for a resource. The node forgets no keys, because they may be the last copy.
func WriteHome(resource string, h *Home) error {
	next := &Home{Place: h.Place, ID: h.ID, Keys: h.Keys, Turn: h.Turn, Earlier: map[string]*Keys{}}
	maps.Copy(next.Earlier, h.Earlier)
	if old, _ := ReadHome(resource); old != nil { // A damaged file is replaced.
		if maps.Copy(next.Earlier, old.Earlier); old.Keys != nil {
			next.Earlier[old.Place] = old.Keys
		}
		if next.Turn = max(h.Turn, old.Turn); old.ID == h.ID {
			next.Damaged = old.Damaged
		}
	}
	delete(next.Earlier, h.Place)
	return next.write(kept.Place.In(HomeDir, resource))
}

func (h *Home) write(path string) error {
	text, err := homeFile.Encode(h)
	if err != nil || homeFile.Has(path, text) {
		return err
	}
	return homeFile.WriteBytes(path, text)
}
