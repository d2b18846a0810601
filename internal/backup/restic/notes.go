package restic

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/stored"
)

// This file reads and writes urbd's metadata in a repository. A note is one record, such as "these data form a backup",
// "pin that backup" or "the repository is corrupt". Each note is stored in a tag of a small restic snapshot, and is
// never changed. Replaying all notes in order gives the catalog. A backup's data are in another snapshot, which the
// notes refer to by a random key.

// These are the tags of our snapshots. All have ownTag, and either dataTag or noteTag with a value.
const (
	ownTag    = "urbd"
	dataTag   = "urbd-data="  // The value is a random key.
	noteTag   = "urbd-note="  // The value is a note, in base64.
	backupTag = "urbd-state=" // It tells a person the name and the key of a backup. No program reads it.

	// A note may have these beside its noteTag. They are no keys of the note, because 0.6 would refuse those.
	settingsTag = "urbd-settings=" // With Backup. The value is a copy of the note of the settings, in base64.
	lostTag     = "urbd-lost="     // With Damage. All backups were read, and only those with these keys have failed. Dots end the keys.

	noteFile = "note" // It is the one file in the snapshot of a note.

	hostPrefix = "urbd-" // It begins the host name of a snapshot. All snapshots of 0.6 have the host name "urbd".
)

var noteKind = stored.Kind{Next: "Remove that snapshot with 'restic forget'"}

// A note is a metadata record that is stored as the tag of a small snapshot. So one run of restic reads all notes, and
// needs no index for that.
type note struct {
	Sequence int64 `json:"turn"` // It orders the notes, whatever the clocks say.

	Settings   *settings `json:"settings,omitempty"` // They replace the earlier ones.
	IsRepaired bool      `json:"mended,omitempty"`   // The whole repository has passed a check, so no earlier Damage counts.

	// Data is the key of the snapshot that the rest is about.
	Data   string        `json:"data,omitempty"`
	Tree   string        `json:"tree,omitempty"`    // With Backup. A snapshot that somebody has rewritten has another tree.
	Backup *model.Backup `json:"state,omitempty"`   // The data form this backup. The note's file has their table.
	Pin    string        `json:"hold,omitempty"`    // This holder pins the backup.
	Unpin  []string      `json:"release,omitempty"` // These holders remove their pins.
	Damage string        `json:"damage,omitempty"`  // A read has failed. Backups share their data, so all are suspect.

	// The snapshot that stores the note.
	of snapshot
}

type settings struct {
	ID         string          `json:"id"` // It identifies the repository.
	Retention  model.Retention `json:"keep"`
	Maintained time.Time       `json:"tended"`           // When a part was last verified, and the repository pruned.
	Part       int             `json:"part"`             // The number of parts that have been verified so far.
	Checked    time.Time       `json:"checked,omitzero"` // When a verification of all parts last completed.
}

// snapshot is what restic lists of one.
type snapshot struct {
	ID   string    `json:"id"`
	Time time.Time `json:"time"`
	Tree string    `json:"tree"`
	Tags []string  `json:"tags"`
	Host string    `json:"hostname"`
}

func (s *snapshot) tag(prefix string) string {
	for _, tag := range s.Tags {
		if value, has := strings.CutPrefix(tag, prefix); has && slices.Contains(s.Tags, ownTag) {
			return value
		}
	}
	return ""
}

func (s *snapshot) hasOwnHost() bool { return strings.HasPrefix(s.Host, hostPrefix) }

// backup is a model.Backup with its snapshots.
type backup struct {
	model.Backup
	key string
	// data has the volumes, and note commits the backup.
	data, note snapshot

	// isLost means that the snapshot of the data is unreadable, or differs from what the note says, as after "restic
	// repair snapshots". That does not affect other backups.
	isLost     bool
	isVerified bool // All of the backup has been read since the last damage was found.
}

// A catalog is the result of applying all notes of a repository in order.
type catalog struct {
	settings
	settingsSequence int64 // That of their note.

	snapshots      []snapshot
	unreadable     []string // The IDs of the snapshots that the store has, and that restic cannot load.
	notes          []note   // They are sorted by their sequence numbers.
	backups        []backup // The oldest is first.
	damage         string   // It is empty unless the repository needs a repair.
	repairSequence int64    // The sequence number of the last note with IsRepaired.

	vanished []string // These backups should be there by this node's inventory, and are not.
}

// readCatalog takes no lock, and writes nothing to the store. It returns errMissing only if there is no repository.
func (r *Repository) readCatalog(ctx context.Context) (*catalog, error) {
	began := time.Now()
	all, unreadable, err := r.listSnapshots(ctx)
	if errors.Is(err, errMissing) {
		r.Memory.takeInventory(nil, began)
	}
	var c *catalog
	if err == nil {
		c, err = catalogOf(all, unreadable...)
	}
	if err != nil {
		r.Memory.noteOpenError(err)
		return nil, err
	}
	r.Memory.recallDamage(c)
	r.Memory.takeInventory(c, began)
	return c, nil
}

func catalogOf(all []snapshot, unreadable ...string) (*catalog, error) {
	c := &catalog{snapshots: all, unreadable: unreadable, settings: settings{Retention: model.DefaultRetention}}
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
		return cmp.Or(cmp.Compare(a.Sequence, b.Sequence), a.of.Time.Compare(b.of.Time), cmp.Compare(a.of.ID, b.of.ID))
	})
	for _, n := range c.notes {
		c.apply(n)
	}
	c.recoverSettings()
	slices.SortStableFunc(c.backups, func(a, b backup) int { return compareBackups(&a.Backup, &b.Backup) })
	return c, nil
}

func compareBackups(a, b *model.Backup) int {
	return cmp.Or(cmp.Compare(a.Number, b.Number), a.Time.Compare(b.Time))
}

// recoverSettings takes the settings from the copy that a backup has, if their own note is lost. The backups of 0.6
// have no copy. The retention policy then becomes the widest one, because the default could remove backups that the
// lost policy has kept.
func (c *catalog) recoverSettings() {
	for _, s := range c.backups {
		spare, err := decodeNote(s.note, s.note.tag(settingsTag))
		if err == nil && spare.Settings != nil && spare.Sequence > c.settingsSequence {
			c.settings, c.settingsSequence = *spare.Settings, spare.Sequence
		}
	}
	if c.hasLostSettings() {
		c.Retention = model.Retention{Last: model.MaxKept}
	}
}

func (c *catalog) hasLostSettings() bool { return c.settingsSequence == 0 && len(c.backups) > 0 }

// isNew reports whether the repository has nothing of urbd's.
func (c *catalog) isNew() bool { return c.ID == "" && len(c.backups) == 0 }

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
	case n.Backup != nil && n.Backup.Check() != nil:
		err = noteKind.Refuse(name, n.Backup.Check())
	case n.Settings != nil && n.Settings.Retention.Check() != nil:
		err = noteKind.Refuse(name, n.Settings.Retention.Check())
	}
	n.of = s
	if err != nil {
		return n, fmt.Errorf("%w: %w", model.ErrDamaged, err)
	}
	return n, nil
}

func (c *catalog) apply(n note) {
	if n.Settings != nil {
		c.settings, c.settingsSequence = *n.Settings, n.Sequence
	}
	if n.Damage != "" || n.IsRepaired {
		c.applyVerdict(n)
	}
	if n.Backup != nil && c.backup(n.Data) == nil {
		c.addBackup(n)
	}
	if s := c.backup(n.Data); s != nil {
		s.Pins = n.applyTo(s.Pins)
	}
}

// applyTo returns the pins of the note's backup after the note.
func (n *note) applyTo(holds []string) []string {
	holds = slices.DeleteFunc(slices.Clone(holds), func(h string) bool { return h == n.Pin || slices.Contains(n.Unpin, h) })
	if n.Pin != "" {
		holds = append(holds, n.Pin)
	}
	return holds
}

// applyVerdict applies a note of damage, or of the end of all damage.
func (c *catalog) applyVerdict(n note) {
	c.damage = n.Damage
	if n.IsRepaired {
		c.repairSequence = n.Sequence
	}
	lost := n.of.tag(lostTag)
	for i := range c.backups {
		s := &c.backups[i]
		switch {
		case s.isLost:
		case n.IsRepaired:
			s.Damage = ""
		case lost == "":
			s.isVerified = false
			if s.key == n.Data {
				s.Damage = n.Damage
			}
		case slices.Contains(strings.Split(lost, "."), s.key):
			s.isVerified, s.Damage = false, "some of its data cannot be read"
		default:
			s.isVerified, s.Damage = true, ""
		}
	}
}

// addBackup adds the backup that a note commits. It skips a note without data, which an interrupted forget leaves
// behind, unless the data may be in an unreadable snapshot.
func (c *catalog) addBackup(n note) {
	s := backup{Backup: *n.Backup, key: n.Data, note: n.of}
	original := slices.IndexFunc(c.snapshots, func(d snapshot) bool { return d.Tree == n.Tree && d.tag(dataTag) == n.Data })
	switch data := c.dataOf(n.Data); {
	case original >= 0:
		s.data = c.snapshots[original]
	case data != nil:
		s.data = *data
		s.isLost, s.VerifiedAt, s.Damage = true, time.Time{}, "restic has rewritten its data, as it does when a part is lost"
	case len(c.unreadable) > 0:
		s.isLost, s.VerifiedAt, s.Damage = true, time.Time{}, "restic cannot read the snapshot file of its data"
	default:
		return
	}
	c.backups = append(c.backups, s)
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

// backup returns the backup whose data have a key, or nil.
func (c *catalog) backup(key string) *backup {
	if i := slices.IndexFunc(c.backups, func(s backup) bool { return s.key == key }); i >= 0 {
		return &c.backups[i]
	}
	return nil
}

func (c *catalog) newest() *backup {
	if len(c.backups) == 0 {
		return nil
	}
	return &c.backups[len(c.backups)-1]
}

// choose selects a backup as model.Choose does.
func (c *catalog) choose(word string) (*backup, error) {
	chosen, err := model.Choose(c.listing().Backups, word)
	if err != nil {
		return nil, err
	}
	return &c.backups[slices.IndexFunc(c.backups, func(s backup) bool { return s.Number == chosen.Number && s.Time.Equal(chosen.Time) })], nil
}

func (c *catalog) listing() model.Listing {
	l := model.Listing{ID: c.ID, Retention: c.Retention, ReadsBack: true, ReadBack: c.Checked, AllowsConcurrentSenders: true, NeedsRepair: c.damage != ""}
	for _, s := range c.backups {
		if c.damage != "" && !s.isVerified {
			s.VerifiedAt = time.Time{}
		}
		l.Backups = append(l.Backups, s.Backup)
	}
	l.Warnings = c.warnings()
	return l
}

// addNote stores a note, and applies it to c. file writes the content of its file, and may be nil.
func (r *Repository) addNote(ctx context.Context, c *catalog, n note, file func(io.Writer) error, tags ...string) error {
	n.Sequence = c.settingsSequence + 1
	if len(c.notes) > 0 {
		n.Sequence = max(n.Sequence, c.notes[len(c.notes)-1].Sequence+1)
	}
	text, err := noteKind.Encode(n)
	if err != nil {
		return err
	}
	if file == nil {
		file = contentOf(text)
	}
	if err := r.addFile(ctx, file, append(tags, noteTag+base64.RawURLEncoding.EncodeToString(text))...); err != nil {
		return err
	}
	n.of.Tags = append(tags, ownTag)
	c.notes = append(c.notes, n)
	c.apply(n)
	return nil
}

func contentOf(text []byte) func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := w.Write(text)
		return err
	}
}

// copyNote stores a note once more, with the same sequence number. Applying a note twice changes nothing.
func (r *Repository) copyNote(ctx context.Context, c *catalog, n note) error {
	file := contentOf([]byte("A copy of " + n.of.ID + "\n")) // It shares no blob with the original, and nothing reads it.
	if n.Backup != nil {
		table, err := r.readFile(ctx, c.backup(n.Data), n.of, noteFile, nil)
		if err != nil {
			return err
		}
		file = contentOf(table)
	}
	return r.addFile(ctx, file, slices.DeleteFunc(slices.Clone(n.of.Tags), func(tag string) bool { return tag == ownTag })...)
}

// protectNotes copies each note of 0.6 that is still needed to a snapshot with a host name of its own, which protects
// it from a user's "restic forget" (see backupArgs). The data snapshots cannot be copied in that way, so such a policy
// still thins them out, but the survivors keep their notes.
func (r *Repository) protectNotes(ctx context.Context, c *catalog) error {
	unneeded, isProtected := c.unneeded(), map[string]bool{}
	for _, n := range c.notes {
		if n.of.hasOwnHost() {
			isProtected[n.of.tag(noteTag)] = true
		}
	}
	for _, n := range slices.Backward(c.notes) {
		if n.of.ID == "" || isProtected[n.of.tag(noteTag)] || slices.Contains(unneeded, n.of.ID) || n.Backup != nil && c.backup(n.Data) == nil {
			continue
		}
		if err := r.copyNote(ctx, c, n); err != nil {
			return fmt.Errorf("the notes of release 0.6 could not be protected from 'restic forget': %w", err)
		}
		if r.Alive != nil {
			r.Alive()
		}
	}
	return nil
}

// warnings returns what a user should know beside the backups.
func (c *catalog) warnings() (texts []string) {
	if len(c.vanished) > 0 {
		texts = append(texts, fmt.Sprintf("These backups have vanished, and urbd has not removed them: %s. '%s' accepts the loss", strings.Join(c.vanished, ", "), RepairCommand))
	}
	if err := c.unreadableError(); err != nil {
		texts = append(texts, err.Error())
	}
	return texts
}

// copyOfSettings returns the tag that recoverSettings reads.
func (c *catalog) copyOfSettings() (string, error) {
	text, err := noteKind.Encode(note{Sequence: c.settingsSequence, Settings: &c.settings})
	return settingsTag + base64.RawURLEncoding.EncodeToString(text), err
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
	return r.do(ctx, &run{args: append(backupArgs(tags...), "--force", "--stdin", "--stdin-filename", noteFile), in: content, lockTimeout: backupLockTimeout})
}

// backupArgs gives each snapshot a host name of its own. "restic forget" applies a policy to each group of host and paths, and
// so keeps them all. In one group it would keep the last note of a day, which is seldom that of the last data.
func backupArgs(tags ...string) []string {
	args := []string{"backup", "--quiet", "--host", hostPrefix + rand.Text()[:12], "--tag", ownTag}
	for _, tag := range tags {
		args = append(args, "--tag", tag)
	}
	return args
}
