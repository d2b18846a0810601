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

// FindPlace is ParsePlace for a word that may also be the name of a resource. That stands for the place of the resource's
// repeated backup or of its snapshots, unless a backup in the working folder has that name too.
func FindPlace(word string) (Place, error) {
	if _, err := os.Stat(filepath.Join(word, "catalog.json")); err == nil || word == "" || strings.ContainsAny(word, "/:") {
		return ParsePlace(word)
	}
	if p, isKnown, err := PlaceOf(word); isKnown && !errors.Is(err, fs.ErrPermission) { // Only root can tell which resources have snapshots.
		return p, err
	}
	return ParsePlace(word)
}

// PlaceOf returns the place for which the name of a resource stands. isKnown is false if this node knows of none.
func PlaceOf(resource string) (_ Place, isKnown bool, _ error) {
	h, isRepeated, err := farcopy.HomeOf(resource)
	if h == nil || err != nil {
		return Place{}, err != nil, err
	}
	p, err := AtHome(h, isRepeated)
	return p, true, err
}

// AtHome returns the place that a home names. A node reaches its own folder without ssh, unless a schedule says otherwise.
func AtHome(h *farcopy.Home, isRepeated bool) (Place, error) {
	p, err := ParsePlace(h.Place)
	p.Keys = h.Keys
	p.isHere = !isRepeated && filepath.IsAbs(p.Path) && remote.IsThisMachine(p.Host)
	return p, err
}

// noteDamage lets health know of damaged snapshots, at which no unit looks unless a backup is repeated.
func noteDamage(l model.Listing) {
	var damaged []string
	for _, s := range l.States {
		if s.Damage != "" {
			damaged = append(damaged, s.Snapshots()...)
		}
	}
	if l.ID != "" {
		_ = farcopy.NoteDamage(l.ID, damaged) // The listing itself shows the damage in any case.
	}
}
