package backup

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/urbd/urbd/internal/backup/farcopy"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/remote"
)

// FindDestination is like ParseDestination, but word may also be the name of a resource. That stands for the
// destination of the resource's schedule or snapshots, unless the working directory has a backup folder of the same
// name.
func FindDestination(word string) (Destination, error) {
	if _, err := os.Stat(filepath.Join(word, "catalog.json")); err == nil || word == "" || strings.ContainsAny(word, "/:") {
		return ParseDestination(word)
	}
	if p, isKnown, err := DestinationOf(word); isKnown && !errors.Is(err, fs.ErrPermission) { // Only root can tell which resources have snapshots.
		return p, err
	}
	return ParseDestination(word)
}

// DestinationOf returns the destination that the name of a resource stands for. isKnown is false if this node knows of
// none.
func DestinationOf(resource string) (_ Destination, isKnown bool, _ error) {
	h, isRepeated, err := farcopy.DestinationOf(resource)
	if h == nil || err != nil {
		return Destination{}, err != nil, err
	}
	p, err := FromSaved(h, isRepeated)
	return p, true, err
}

// FromSaved converts a saved destination. A node reaches its own folder without ssh, unless a schedule names it with a
// host.
func FromSaved(h *farcopy.SavedDestination, isRepeated bool) (Destination, error) {
	p, err := ParseDestination(h.Location)
	p.Keys = h.Keys
	p.isHere = !isRepeated && filepath.IsAbs(p.Path) && remote.IsThisMachine(p.Host)
	return p, err
}

// noteDamage records corrupt snapshots for health, because without a schedule no unit polls the destination.
func noteDamage(l model.Listing) {
	var damaged []string
	for _, s := range l.Backups {
		if s.Damage != "" {
			damaged = append(damaged, s.Snapshots()...)
		}
	}
	if l.ID != "" {
		_ = farcopy.NoteDamage(l.ID, damaged) // The listing itself shows the damage in any case.
	}
}
