package model

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/urbd/urbd/internal/backup/block"
	"github.com/urbd/urbd/internal/view"
)

// These limits bound the memory of a receiver, whatever a sender says.
const (
	MaxVolumes   = 64
	maxNumber    = 65535 // It is that of a volume.
	maxText      = 255   // It is in bytes, for a name or a mark.
	maxAncestors = 128
)

// A Source says which data a backup is a copy of.
type Source struct {
	Resource string    `json:"resource"`
	Node     string    `json:"node"`
	Time     time.Time `json:"time"`
	Mark     string    `json:"mark"` // It is view.Info.Mark.
	Volumes  []Volume  `json:"volumes"`
}

// A Volume is one volume of a backup.
type Volume struct {
	Number      int              `json:"number"`
	Size        int64            `json:"size"` // It is in bytes.
	Generations view.Generations `json:"lineage"`

	// The folder engine sets the remaining fields.
	Layer    string     `json:"layer"`
	Checksum block.Hash `json:"sum"` // The XOR of the hashes of all blocks.
}

// A Backup has all volumes of a resource as they were at one instant. Flags and stored keys call it a "state".
type Backup struct {
	Number int64 `json:"number"` // The backups of a folder are counted from 1.
	Source
	Changed int64 `json:"changed"` // The bytes in which it differed from the backup before.

	Attached   int       `json:"attached,omitempty"` // The number of its attachments.
	VerifiedAt time.Time `json:"whole,omitzero"`     // When it was last found intact. It is zero before that, and after corruption.
	Damage     string    `json:"damage,omitempty"`   // What is known to be wrong with it.

	// A folder derives these two from its file names, and ignores the catalog's copy.
	Pins    []string `json:"holds,omitempty"`   // The holders of its pins, such as UserPin.
	Renamed string   `json:"renamed,omitempty"` // A folder of another name that has the backup's heads.
}

// UserPin is the holder of the pins that "urbdadm backup --pin" adds.
const UserPin = "pin"

// IsPinned reports whether something other than the retention policy keeps the backup.
func (s *Backup) IsPinned() bool { return len(s.Pins) > 0 || s.Renamed != "" }

func lastVerified(backups []Backup) *Backup {
	for i, s := range slices.Backward(backups) {
		if !s.VerifiedAt.IsZero() && s.Damage == "" {
			return &backups[i]
		}
	}
	return nil
}

// Name returns the backup's name, which is made of its time and its number.
func (s *Backup) Name() string {
	return fmt.Sprintf("%s-%d", s.Time.UTC().Format("2006-01-02T150405Z"), s.Number)
}

// Volume returns the volume that has a number, or nil. s may be nil.
func (s *Backup) Volume(number int) *Volume {
	for i := 0; s != nil && i < len(s.Volumes); i++ {
		if s.Volumes[i].Number == number {
			return &s.Volumes[i]
		}
	}
	return nil
}

// Choose returns the backup that has word as its name, its number or the name of its snapshot. The empty word selects
// the newest backup.
func Choose(backups []Backup, word string) (Backup, error) {
	if len(backups) == 0 {
		return Backup{}, fmt.Errorf("there is no complete backup yet: run 'urbdadm backup' to its end")
	}
	if word == "" {
		return backups[len(backups)-1], nil
	}
	for _, s := range slices.Backward(backups) { // In a repository, the backups of two senders may have one number, and even one name.
		if s.Name() == word || s.Renamed == word || strconv.FormatInt(s.Number, 10) == word || slices.Contains(s.Snapshots(), word) {
			return s, nil
		}
	}
	return Backup{}, fmt.Errorf("there is no backup or snapshot %.64q: 'urbdadm backup --list' shows the backups", word)
}

// Check returns an error if the source exceeds the limits.
func (s *Source) Check() error {
	for _, text := range []string{s.Resource, s.Node, s.Mark} {
		if len(text) > maxText || strings.ContainsFunc(text, unicode.IsControl) {
			return fmt.Errorf("the name %.64q has control characters, or more than %d bytes", text, maxText)
		}
	}
	if year := s.Time.UTC().Year(); year < 1970 || year > 9999 {
		return fmt.Errorf("a backup cannot be of the year %d: set the clock", year)
	}
	if len(s.Volumes) == 0 || len(s.Volumes) > MaxVolumes {
		return fmt.Errorf("a backup takes from 1 to %d volumes, and the resource has %d", MaxVolumes, len(s.Volumes))
	}
	last := -1
	for _, v := range s.Volumes {
		switch {
		case v.Number <= last || v.Number > maxNumber:
			return fmt.Errorf("the number of volume %d is out of order, or above %d", v.Number, maxNumber)
		case v.Size <= 0 || v.Size > block.MaxVolume || v.Size%512 != 0:
			return fmt.Errorf("volume %d has %d bytes, and a backup takes whole sectors up to 1 PiB", v.Number, v.Size)
		case len(v.Generations.Ancestors) > maxAncestors:
			return fmt.Errorf("volume %d has more than %d earlier generations", v.Number, maxAncestors)
		}
		last = v.Number
	}
	return nil
}

// follows returns nil if s may be stored as the backup after newest.
func (s *Source) follows(newest *Backup) error {
	const wayOut = "Choose another folder, or add --force if this one is to take these data as its next backup"
	isShared := false
	for _, v := range s.Volumes {
		stored := newest.Volume(v.Number)
		if stored == nil {
			continue
		}
		isShared = true
		switch v.Generations.To(stored.Generations) {
		case view.Precedes:
			return fmt.Errorf("%w: volume %d is of an earlier generation than in %s. Run the backup on a node that has the current data. If none has them any more, add --force", ErrOlder, v.Number, newest.Name())
		case view.Diverges:
			return fmt.Errorf("%w: volume %d and its copy in %s have gone different ways, as in a split brain. %s", ErrForeign, v.Number, newest.Name(), wayOut)
		case view.Unrelated:
			return fmt.Errorf("%w: volume %d has no generation in common with its copy in %s. %s", ErrForeign, v.Number, newest.Name(), wayOut)
		}
	}
	if !isShared {
		return fmt.Errorf("%w: %s has none of the resource's volumes. %s", ErrForeign, newest.Name(), wayOut)
	}
	if s.Time.Before(newest.Time) {
		return fmt.Errorf("%w: by this node's clock, %s is yet to come. Check the clocks here and on %s, and add --force if that one was wrong", ErrOlder, newest.Name(), newest.Node)
	}
	return nil
}
