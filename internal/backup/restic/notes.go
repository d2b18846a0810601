package restic

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/backup/folder"
	"github.com/urbd/urbd/internal/jsonform"
	"github.com/urbd/urbd/internal/stored"
)

// This file reads and writes the notes, which take the place of a folder's catalog.

// These are the tags of our snapshots. All have ownTag, and either dataTag or noteTag with a value.
const (
	ownTag   = "urbd"
	dataTag  = "urbd-data="  // The value is a random key.
	noteTag  = "urbd-note="  // The value is a note, in base64.
	stateTag = "urbd-state=" // It tells a person the name and the key of a state. No program reads it.

	noteFile = "note" // It is the one file in the snapshot of a note.
)

var noteKind = stored.Kind{Next: "Remove that snapshot with 'restic forget'"}

// A note is the tag of a small snapshot. So one run of restic reads all notes, and needs no index for that.
type note struct {
	Turn int64 `json:"turn"` // It orders the notes, whatever the clocks say.

	Settings *settings `json:"settings,omitempty"` // They replace the earlier ones.
	IsMended bool      `json:"mended,omitempty"`   // The whole repository has passed a check, so no earlier Damage counts.

	// Data is the key of the snapshot that the rest is about.
	Data    string        `json:"data,omitempty"`
	Tree    string        `json:"tree,omitempty"`    // With State. A snapshot that somebody has rewritten has another tree.
	State   *folder.State `json:"state,omitempty"`   // The data are this state. The note's file has their table.
	Hold    string        `json:"hold,omitempty"`    // This holder needs the state.
	Release []string      `json:"release,omitempty"` // These holders no longer do.
	Damage  string        `json:"damage,omitempty"`  // A read has failed. States share their data, so all are in doubt.

	of snapshot
}

type settings struct {
	ID      string      `json:"id"` // It is as that of a folder.
	Keep    folder.Keep `json:"keep"`
	Tended  time.Time   `json:"tended"`           // When a part was last read back, and the repository pruned.
	Part    int         `json:"part"`             // So many parts have been read back.
	Checked time.Time   `json:"checked,omitzero"` // When the last part was last read back.
}

// snapshot is what restic lists of one.
type snapshot struct {
	ID   string    `json:"id"`
	Time time.Time `json:"time"`
	Tree string    `json:"tree"`
	Tags []string  `json:"tags"`
}

func (s *snapshot) tag(prefix string) string {
	for _, tag := range s.Tags {
		if value, has := strings.CutPrefix(tag, prefix); has && slices.Contains(s.Tags, ownTag) {
			return value
		}
	}
	return ""
}

// state is a folder.State with its snapshots.
type state struct {
	folder.State
	key        string
	data, note snapshot

	isRewritten bool // The data are no longer as they were noted, as after "restic repair snapshots". That puts no other state in doubt.
}

// A catalog is what the snapshots of a repository say together.
type catalog struct {
	settings
	settingsTurn int64 // That of their note.

	snapshots []snapshot
	notes     []note  // They are sorted by their turns.
	states    []state // The oldest is first.
	damage    string  // It is empty unless the repository is in doubt.
}

// readCatalog takes no lock, and so writes nothing. It returns errMissing only if there is no repository.
func (r *Repository) readCatalog(ctx context.Context) (*catalog, error) {
	for tries := 1; ; tries++ {
		var out bytes.Buffer
		listing := &run{args: []string{"snapshots", "--json", "--no-lock"}, out: &out, patience: firstPatience}
		if err := r.do(ctx, listing); err != nil {
			return nil, err
		}
		if words := listing.said.all(); saysSkipped().MatchString(words) { // It may be one that is being forgotten.
			if tries < 3 {
				continue
			}
			return nil, fmt.Errorf("restic cannot read all snapshots: %s. Check the store", listing.said.gist())
		}
		var all []snapshot
		if err := jsonform.Unmarshal(out.Bytes(), &all); err != nil {
			return nil, fmt.Errorf("restic's list of snapshots is not understood: %.200w", err)
		}
		return catalogOf(all)
	}
}

func catalogOf(all []snapshot) (*catalog, error) {
	c := &catalog{snapshots: all, settings: settings{Keep: folder.DefaultKeep}}
	for _, s := range all {
		if text := s.tag(noteTag); text != "" {
			n, err := decodeNote(s, text)
			if err != nil {
				return nil, err
			}
			c.notes = append(c.notes, n)
		}
	}
	slices.SortFunc(c.notes, func(a, b note) int {
		return cmp.Or(cmp.Compare(a.Turn, b.Turn), a.of.Time.Compare(b.of.Time), cmp.Compare(a.of.ID, b.of.ID))
	})
	for _, n := range c.notes {
		c.apply(n)
	}
	slices.SortStableFunc(c.states, func(a, b state) int { return cmp.Or(cmp.Compare(a.Number, b.Number), a.Time.Compare(b.Time)) })
	return c, nil
}

func decodeNote(s snapshot, text string) (n note, _ error) {
	name := fmt.Sprintf("the tag of the snapshot %.8s", s.ID)
	file, _ := base64.RawURLEncoding.DecodeString(text) // What is cut short fails its checksum.
	err := noteKind.Decode(name, file, &n)
	if refused, is := errors.AsType[*stored.Error](err); is && refused.IsOfLaterRelease {
		refused.Next = "Install that release"
		return n, err
	}
	switch {
	case err != nil:
	case n.State != nil && n.State.Check() != nil:
		err = noteKind.Refuse(name, n.State.Check())
	case n.Settings != nil && n.Settings.Keep.Check() != nil:
		err = noteKind.Refuse(name, n.Settings.Keep.Check())
	}
	if n.of = s; err != nil {
		return n, fmt.Errorf("%w: %w", folder.ErrDamaged, err)
	}
	return n, nil
}

func (c *catalog) apply(n note) {
	if n.Settings != nil {
		c.settings, c.settingsTurn = *n.Settings, n.Turn
	}
	if c.damage = cmp.Or(n.Damage, c.damage); n.IsMended {
		c.damage = ""
		for i := range c.states {
			if !c.states[i].isRewritten {
				c.states[i].Damage = ""
			}
		}
	}
	if data := c.dataOf(n.Data); n.State != nil && data != nil && c.state(n.Data) == nil {
		s := state{State: *n.State, key: n.Data, data: *data, note: n.of}
		if i := slices.IndexFunc(c.snapshots, func(d snapshot) bool { return d.Tree == n.Tree && d.tag(dataTag) == n.Data }); i >= 0 {
			s.data = c.snapshots[i]
		} else {
			s.isRewritten, s.Whole, s.Damage = true, time.Time{}, "restic has rewritten its data, as it does when a part is lost"
		}
		c.states = append(c.states, s)
	}
	if s := c.state(n.Data); s != nil {
		s.Holds = slices.DeleteFunc(slices.Clone(s.Holds), func(h string) bool { return h == n.Hold || slices.Contains(n.Release, h) })
		if s.Damage = cmp.Or(n.Damage, s.Damage); n.Hold != "" {
			s.Holds = append(s.Holds, n.Hold)
		}
	}
}

// dataOf returns the snapshot that has the data with a key, or nil.
func (c *catalog) dataOf(key string) *snapshot {
	if i := slices.IndexFunc(c.snapshots, func(s snapshot) bool { return key != "" && s.tag(dataTag) == key }); i >= 0 {
		return &c.snapshots[i]
	}
	return nil
}

// snapshotsOf returns the IDs of the data with some keys, and of the notes about them.
func (c *catalog) snapshotsOf(keys []string) (ids []string) {
	for _, key := range keys {
		if data := c.dataOf(key); data != nil {
			ids = append(ids, data.ID)
		}
	}
	for _, n := range c.notes {
		if slices.Contains(keys, n.Data) {
			ids = append(ids, n.of.ID)
		}
	}
	return ids
}

// state returns the state whose data have a key, or nil.
func (c *catalog) state(key string) *state {
	if i := slices.IndexFunc(c.states, func(s state) bool { return s.key == key }); i >= 0 {
		return &c.states[i]
	}
	return nil
}

func (c *catalog) newest() *state {
	if len(c.states) == 0 {
		return nil
	}
	return &c.states[len(c.states)-1]
}

// choose is folder.Choose.
func (c *catalog) choose(word string) (*state, error) {
	chosen, err := folder.Choose(c.listing().States, word)
	if err != nil {
		return nil, err
	}
	return &c.states[slices.IndexFunc(c.states, func(s state) bool { return s.Number == chosen.Number && s.Time.Equal(chosen.Time) })], nil
}

func (c *catalog) listing() folder.Listing {
	l := folder.Listing{ID: c.ID, Keep: c.Keep, ReadsBack: true, ReadBack: c.Checked, TakesSeveral: true, IsInDoubt: c.damage != ""}
	for _, s := range c.states {
		if c.damage != "" {
			s.Whole = time.Time{}
		}
		l.States = append(l.States, s.State)
	}
	return l
}

// addNote stores a note, and applies it to c. file writes the content of its file, and may be nil.
func (r *Repository) addNote(ctx context.Context, c *catalog, n note, file func(io.Writer) error, tags ...string) error {
	if n.Turn = 1; len(c.notes) > 0 {
		n.Turn += c.notes[len(c.notes)-1].Turn
	}
	text, err := noteKind.Encode(n)
	if err != nil {
		return err
	}
	if file == nil {
		file = func(w io.Writer) error {
			_, err := w.Write(text)
			return err
		}
	}
	if err := r.addFile(ctx, file, append(tags, noteTag+base64.RawURLEncoding.EncodeToString(text))...); err != nil {
		return err
	}
	c.notes = append(c.notes, n)
	c.apply(n)
	return nil
}

// addFile stores a snapshot with one small file, whose content file writes.
func (r *Repository) addFile(ctx context.Context, file func(io.Writer) error, tags ...string) error {
	// The content is whole before restic starts. A pipe would end early if this process were killed, and restic would store that.
	fd, err := unix.MemfdCreate("note", unix.MFD_CLOEXEC)
	if err != nil {
		return err
	}
	content := os.NewFile(uintptr(fd), "note")
	defer content.Close()
	if err := file(content); err != nil {
		return err
	}
	return r.do(ctx, &run{args: append(backupArgs(tags...), "--force", "--stdin", "--stdin-filename", noteFile), in: content, lockPatience: backupPatience})
}

func backupArgs(tags ...string) []string {
	args := []string{"backup", "--quiet", "--host", ownTag, "--tag", ownTag}
	for _, tag := range tags {
		args = append(args, "--tag", tag)
	}
	return args
}
