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

// DestinationDir is the folder of the saved destinations.
var HomeDir = kept.Place.Folder(folders.VarLib)

var homeFile = stored.Kind{IsIndented: true, IsPrivate: true, Next: "Remove it, and name the destination again with 'urbdadm snapshot --to' or 'urbdadm backup --every'"}

// A SavedDestination is the destination that the name of a resource stands for in commands.
type Home struct {
	Place string `json:"place"`        // As on the command line. A folder has its host, so that every node finds it.
	ID    string `json:"id,omitempty"` // The destination's ID, by which every node detects that it has vanished.
	Keys  *Keys  `json:"keys,omitempty"`
	Turn  int64  `json:"turn,omitzero"` // It grows with each change of Location, so that a node which has missed a change does not undo it.

	Earlier map[string]*Keys `json:"earlier,omitempty"` // The keys of the repositories that were used before, by their locations.
	Damaged []string         `json:"damaged,omitempty"` // These snapshots were corrupt when this node last listed the destination.
}

// ResticPrefix begins a destination that is a restic repository.
const ResticPrefix = "restic:"

// Keys are the credentials of a restic repository. They are stored only in a SavedDestination.
type Keys struct {
	Password string   `json:"password"`
	Env      []string `json:"env,omitempty"` // The keys of the store, as NAME=VALUE.
	// Host is the node on which a repository without a scheme lies. A node that does not have the repository reaches it through SFTP.
	Host string `json:"host,omitempty"`
}

// savedDestinations returns the readable ones of this node, by the paths of their files.
func homes() map[string]*Home {
	all := map[string]*Home{}
	files, _ := os.ReadDir(HomeDir) // Only root can read it, and it may not exist.
	for _, f := range files {
		path, h := filepath.Join(HomeDir, f.Name()), &Home{}
		if _, fits := kept.Place.Parse(f.Name()); fits && homeFile.Read(path, h) == nil {
			all[path] = h
		}
	}
	return all
}

// KeysOf returns the keys with which a resource of this node uses or has used a destination, or nil.
func KeysOf(place string) (earlier *Keys) {
	for _, h := range homes() {
		if h.Place == place {
			return h.Keys
		}
		earlier = cmp.Or(earlier, h.Earlier[place])
	}
	return earlier
}

// ResourceAt returns a resource of this node that has the given saved destination, or "".
func ResourceAt(place string) string {
	all := homes()
	for _, path := range slices.Sorted(maps.Keys(all)) {
		if f, _ := kept.Place.Parse(path); all[path].Place == place {
			return f.Resource
		}
	}
	return ""
}

// NoteDamage records which snapshots are corrupt, in each saved destination that has the given ID.
func NoteDamage(id string, snapshots []string) (err error) {
	for path, h := range homes() {
		if h.ID == id && !slices.Equal(h.Damaged, snapshots) {
			h.Damaged = snapshots
			err = errors.Join(err, h.write(path))
		}
	}
	return err
}

// DestinationOf returns the destination of a resource's schedule, or else the one saved for its snapshots, or nil.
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

// ReadDestination returns what WriteDestination has stored, or nil.
func ReadHome(resource string) (*Home, error) {
	h := &Home{}
	if err := homeFile.Read(kept.Place.In(HomeDir, resource), h); errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return h, nil
}

// WriteDestination saves the destination of a resource on this node. It keeps the keys of earlier destinations, because
// they may be the last copy.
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
