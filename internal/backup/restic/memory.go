package restic

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/urbd/urbd/internal/atomicfile"
	"github.com/urbd/urbd/internal/backup/farcopy"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/filelock"
	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/internal/stored"
)

// This file has what a machine records locally about a repository, because the repository cannot be relied on for it.
// One file keeps corruption that could not be recorded in the repository. Another, the inventory, lists the backups
// that should exist, so that vanished ones are noticed. The catalog is what the repository itself says, through urbd's
// metadata records (notes).

// Memory says where a machine keeps those records. The zero value keeps nothing.
type Memory struct {
	VarLib      string // The root of the node's state files.
	Destination string // The repository, as the user names it.

	Resource  string // The resource of this node that stores there, or "". Only such a repository has an inventory.
	IsDefault bool   // The repository is the saved destination of Resource.

	HasNodeKeys bool // The repository is opened with the keys that this node keeps, and not with others from the command line.
}

// A keptDamage is a note of corruption that could not be stored in the repository.
type keptDamage struct {
	Data           string `json:"data,omitempty"`
	Damage         string `json:"damage"`
	RepairSequence int64  `json:"repair-turn"` // The catalog's value. A repair from any machine changes that, which voids this record.
}

var damageFile = stored.Kind{Next: "Run '" + RepairCommand + "'"}

func (m Memory) damagePath(c *catalog) string {
	return statefile.BackupDamage.Path(m.VarLib, fmt.Sprintf("%.8x", sha256.Sum256([]byte(m.Destination+"\x00"+c.ID))))
}

func (m Memory) keepDamage(c *catalog, n note) error {
	if m.VarLib == "" {
		return errors.New("it has no folder for that")
	}
	return damageFile.Write(m.damagePath(c), keptDamage{n.Data, n.Damage, c.repairSequence})
}

func (m Memory) dropDamage(c *catalog) {
	if m.VarLib != "" {
		_ = atomicfile.Remove(m.damagePath(c)) // A file that stays ends with the next repair.
	}
}

// recallDamage applies to c what keepDamage has stored. A file that is damaged itself still says that there was damage.
func (m Memory) recallDamage(c *catalog) {
	if m.VarLib == "" {
		return
	}
	var d keptDamage
	switch err := damageFile.Read(m.damagePath(c), &d); {
	case stored.IsRefused(err):
		c.apply(note{Damage: "this machine has found damage, and its record of that cannot be read"})
	case err != nil:
	case c.isRepairedSince(d.RepairSequence):
		m.dropDamage(c)
	default:
		c.apply(note{Data: d.Data, Damage: d.Damage})
	}
}

// isRepairedSince compares for inequality and not for order, because sequence numbers are reused when the newest notes
// are lost.
func (c *catalog) isRepairedSince(repairSequence int64) bool {
	return c.repairSequence != 0 && c.repairSequence != repairSequence
}

// An inventory lists the backups that this node has seen in a repository, and that should still be there.
type inventory struct {
	farcopy.Findings
	ID             string             `json:"id"`
	Retention      model.Retention    `json:"keep"`
	RepairSequence int64              `json:"repair-turn"`
	Backups        []rememberedBackup `json:"states"`
	Changed        time.Time          `json:"changed"`
}

type rememberedBackup struct {
	Key    string    `json:"key"`
	Number int64     `json:"number"`
	Time   time.Time `json:"time"`
	Pins   []string  `json:"holds,omitempty"`
}

func (s *backup) remembered() rememberedBackup {
	return rememberedBackup{s.key, s.Number, s.Time, slices.Concat(s.Pins)}
}

func (s rememberedBackup) backup() model.Backup {
	return model.Backup{Number: s.Number, Source: model.Source{Time: s.Time}, Pins: s.Pins}
}

// String returns the name of the backup, with those of its snapshots.
func (s rememberedBackup) String() string {
	full := s.backup()
	if names := full.Snapshots(); len(names) > 0 {
		return fmt.Sprintf("%s (snapshot %s)", full.Name(), strings.Join(names, ", "))
	}
	return full.Name()
}

// after returns the inventory that follows from a new catalog. Any node may prune, so a missing backup counts as
// vanished only if it is pinned, or if the retention policy keeps it. It stays in the inventory until that ends, or
// until a repair.
func (old inventory) after(c *catalog) inventory {
	next := inventory{ID: c.ID, Retention: c.Retention, RepairSequence: c.repairSequence, Changed: old.Changed}
	if c.ID == "" && old.ID != "" { // The settings have vanished too.
		next.ID, next.Retention = old.ID, old.Retention
	}
	if c.repairSequence == 0 {
		next.RepairSequence = old.RepairSequence
	}
	if old.ID != "" && next.ID != old.ID || c.isRepairedSince(old.RepairSequence) {
		old.Backups = nil
	}
	var gone []rememberedBackup
	var all []model.Backup
	for _, s := range old.Backups {
		if c.backup(s.Key) == nil {
			s.Pins = c.remainingPins(s)
			gone, all = append(gone, s), append(all, s.backup())
		}
	}
	for _, s := range c.backups {
		all = append(all, s.remembered().backup())
		if !s.isLost { // A backup that is known to be lost is not missed.
			next.Backups = append(next.Backups, s.remembered())
		}
	}
	slices.SortStableFunc(all, func(a, b model.Backup) int { return compareBackups(&a, &b) })
	neededThen, neededNow := old.Retention.Needed(all), next.Retention.Needed(all)
	for _, s := range gone {
		if neededThen[s.Number] && neededNow[s.Number] {
			next.Backups, next.Vanished = append(next.Backups, s), append(next.Vanished, s.String())
		}
	}
	if err := c.unreadableError(); err != nil {
		next.Unreadable = err.Error()
	}
	next.Corruption = c.damage
	return next
}

// remainingPins returns the pins of a backup that no note has removed.
func (c *catalog) remainingPins(s rememberedBackup) []string {
	holds := slices.Clone(s.Pins)
	for _, n := range c.notes {
		if n.Data == s.Key {
			holds = n.applyTo(holds)
		}
	}
	return slices.Concat(holds)
}

// takeInventory compares a catalog with the inventory, and sets c.vanished. c is nil if there is no repository. began
// is when the listing of c began.
func (m Memory) takeInventory(c *catalog, began time.Time) {
	if c == nil && !m.IsDefault {
		return
	} else if c == nil {
		c = &catalog{}
	}
	m.update(func(old inventory) inventory {
		if began.Before(old.Changed) && old.Changed.Before(time.Now()) { // Another process may have seen a later backup.
			return old
		}
		next := old.after(c)
		if !m.HasNodeKeys {
			next.OpenError = old.OpenError
		}
		c.vanished = next.Vanished
		return next
	})
}

// noteOpenError lets health know of a listing that has failed although the store has answered.
func (m Memory) noteOpenError(err error) {
	hasAnswered := slices.ContainsFunc([]error{ErrPassword, errBadKey, errMissing, model.ErrDamaged}, func(kind error) bool { return errors.Is(err, kind) })
	if !hasAnswered || !m.HasNodeKeys {
		return
	}
	text := err.Error()
	if errors.Is(err, ErrPassword) {
		text = "the password that this node keeps fits no file in keys/"
	} else if errors.Is(err, errMissing) {
		text = "it is not there, or has lost its file config"
	}
	m.update(func(i inventory) inventory {
		i.OpenError = text
		return i
	})
}

// noteCorruption records the corruption in c at once, for health.
func (m Memory) noteCorruption(c *catalog) {
	m.update(func(i inventory) inventory {
		i.Corruption = c.damage
		return i
	})
}

// update does not fail, because a backup or a restore is worth more than the inventory, and its user may not be root.
func (m Memory) update(change func(inventory) inventory) {
	if m.Resource == "" {
		return
	}
	path := statefile.Inventory.Path(m.VarLib, m.Resource)
	dir := statefile.Inventory.Folder(m.VarLib)
	_ = atomicfile.MakeDir(dir)
	lock, err := os.Open(dir)
	if err != nil {
		return
	}
	defer lock.Close()
	if filelock.Wait(lock) != nil {
		return
	}
	var file farcopy.InventoryFile[inventory]
	if farcopy.InventoryKind.Read(path, &file) != nil { // A damaged file is replaced.
		file.Destinations = nil
	}
	old, isKnown := file.Destinations[m.Destination]
	next := change(old)
	if isKnown && reflect.DeepEqual(old, next) && (!m.IsDefault || len(file.Destinations) == 1) {
		_ = os.Chtimes(path, time.Time{}, time.Now()) // See farcopy.LastInventory.
		return
	}
	if file.Destinations == nil || m.IsDefault { // The earlier destinations of the resource are no longer watched.
		file.Destinations = map[string]inventory{}
	}
	next.Changed = time.Now().UTC()
	file.Destinations[m.Destination] = next
	_ = farcopy.InventoryKind.Write(path, file)
}

// Touch records that a listing of the repository has begun, so that one which fails is not repeated at once.
func (m Memory) Touch() { m.update(func(i inventory) inventory { return i }) }
