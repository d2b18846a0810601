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
	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/internal/stored"
)

// DestinationDir is the folder of the saved destinations.
var DestinationDir = statefile.Destination.Folder(folders.VarLib)

var destinationFile = stored.Kind{IsIndented: true, IsPrivate: true, Next: "Remove it, and name the destination again with 'urbdadm snapshot --to' or 'urbdadm backup --every'"}

// A SavedDestination is the destination that the name of a resource stands for in commands.
type SavedDestination struct {
	Location string `json:"place"`        // As on the command line. A folder has its host, so that every node finds it.
	ID       string `json:"id,omitempty"` // The destination's ID, by which every node detects that it has vanished.
	Keys     *Keys  `json:"keys,omitempty"`
	Version  int64  `json:"turn,omitzero"` // It grows with each change of Location, so that a node which has missed a change does not undo it.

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
func savedDestinations() map[string]*SavedDestination {
	all := map[string]*SavedDestination{}
	files, _ := os.ReadDir(DestinationDir) // Only root can read it, and it may not exist.
	for _, f := range files {
		path, h := filepath.Join(DestinationDir, f.Name()), &SavedDestination{}
		if _, fits := statefile.Destination.Parse(f.Name()); fits && destinationFile.Read(path, h) == nil {
			all[path] = h
		}
	}
	return all
}

// KeysOf returns the keys with which a resource of this node uses or has used a destination, or nil.
func KeysOf(destination string) (earlier *Keys) {
	for _, h := range savedDestinations() {
		if h.Location == destination {
			return h.Keys
		}
		earlier = cmp.Or(earlier, h.Earlier[destination])
	}
	return earlier
}

// ResourceAt returns a resource of this node that has the given saved destination, or "".
func ResourceAt(destination string) string {
	all := savedDestinations()
	for _, path := range slices.Sorted(maps.Keys(all)) {
		if f, _ := statefile.Destination.Parse(path); all[path].Location == destination {
			return f.Resource
		}
	}
	return ""
}

// NoteDamage records which snapshots are corrupt, in each saved destination that has the given ID.
func NoteDamage(id string, snapshots []string) (err error) {
	for path, h := range savedDestinations() {
		if h.ID == id && !slices.Equal(h.Damaged, snapshots) {
			h.Damaged = snapshots
			err = errors.Join(err, h.write(path))
		}
	}
	return err
}

// DestinationOf returns the destination of a resource's schedule, or else the one saved for its snapshots, or nil.
func DestinationOf(resource string) (h *SavedDestination, isRepeated bool, _ error) {
	h, err := ReadDestination(resource)
	b := Read(resource)
	if b == nil {
		return h, false, err
	}
	scheduled := &SavedDestination{Location: b.Folder, ID: b.FolderID}
	if h != nil && h.Location == b.Folder {
		scheduled.Keys = h.Keys
	}
	return scheduled, true, b.Unreadable
}

// ReadDestination returns what WriteDestination has stored, or nil.
func ReadDestination(resource string) (*SavedDestination, error) {
	h := &SavedDestination{}
	if err := destinationFile.Read(statefile.Destination.In(DestinationDir, resource), h); errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return h, nil
}

// WriteDestination saves the destination of a resource on this node. It keeps the keys of earlier destinations, because
// they may be the last copy.
func WriteDestination(resource string, h *SavedDestination) error {
	next := &SavedDestination{Location: h.Location, ID: h.ID, Keys: h.Keys, Version: h.Version, Earlier: map[string]*Keys{}}
	maps.Copy(next.Earlier, h.Earlier)
	if old, _ := ReadDestination(resource); old != nil { // A damaged file is replaced.
		maps.Copy(next.Earlier, old.Earlier)
		if old.Keys != nil {
			next.Earlier[old.Location] = old.Keys
		}
		next.Version = max(h.Version, old.Version)
		if old.ID == h.ID {
			next.Damaged = old.Damaged
		}
	}
	delete(next.Earlier, h.Location)
	return next.write(statefile.Destination.In(DestinationDir, resource))
}

func (h *SavedDestination) write(path string) error {
	text, err := destinationFile.Encode(h)
	if err != nil || destinationFile.Has(path, text) {
		return err
	}
	return destinationFile.WriteBytes(path, text)
}
