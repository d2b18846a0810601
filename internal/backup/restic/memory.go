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
	"github.com/urbd/urbd/internal/kept"
	"github.com/urbd/urbd/internal/stored"
)

// This file has what a machine records locally about a repository, because the repository cannot be relied on for it:
// corruption that could not be recorded there, and which backups should exist.

// Memory says where a machine keeps those records. The zero value keeps nothing.
type Memory struct {
	VarLib string // The root of the node's state files.
	Place  string // The repository, as the user names it.

	Resource string // The resource of this node that stores there, or "". Only such a repository has an inventory.
	IsHome   bool   // The name of Resource stands for the repository.

	HasNodeKeys bool // The repository is opened with the keys that this node keeps, and not with others from the command line.
}

// A keptDamage is a note of corruption that could not be stored in the repository.
type keptDamage struct {
	Data       string `json:"data,omitempty"`
	Damage     string `json:"damage"`
	RepairTurn int64  `json:"repair-turn"` // The catalog's value. A repair from any machine changes that, which voids this record.
}

var damageFile = stored.Kind{Next: "Run '" + RepairCommand + "'"}

func (m Memory) damagePath(c *catalog) string {
	return kept.BackupDamage.Path(m.VarLib, fmt.Sprintf("%.8x", sha256.Sum256([]byte(m.Place+"\x00"+c.ID))))
}

func (m Memory) keepDamage(c *catalog, n note) error {
	if m.VarLib == "" {
		return errors.New("it has no folder for that")
	}
	return damageFile.Write(m.damagePath(c), keptDamage{n.Data, n.Damage, c.repairTurn})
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
	case c.isRepairedSince(d.RepairTurn):
		m.dropDamage(c)
	default:
		c.apply(note{Data: d.Data, Damage: d.Damage})
	}
}

// isRepairedSince compares for inequality and not for order, because sequence numbers are reused when the newest notes
// are lost.
func (c *catalog) isRepairedSince(repairTurn int64) bool {
	return c.repairTurn != 0 && c.repairTurn != repairTurn
}

// An inventory lists the backups that this node has seen in a repository, and that should still be there.
type inventory struct {
	farcopy.Findings
	ID         string            `json:"id"`
	Keep       model.Keep        `json:"keep"`
	RepairTurn int64             `json:"repair-turn"`
	States     []rememberedState `json:"states"`
	Changed    time.Time         `json:"changed"`
}

type rememberedState struct {
	Key    string    `json:"key"`
	Number int64     `json:"number"`
	Time   time.Time `json:"time"`
	Holds  []string  `json:"holds,omitempty"`
}

func (s *state) remembered() rememberedState {
	return rememberedState{s.key, s.Number, s.Time, slices.Concat(s.Holds)}
}

func (s rememberedState) state() model.State {
	return model.State{Number: s.Number, Source: model.Source{Time: s.Time}, Holds: s.Holds}
}

// String returns the name of the backup, with those of its snapshots.
func (s rememberedState) String() string {
	full := s.state()
	if names := full.Snapshots(); len(names) > 0 {
		return fmt.Sprintf("%s (snapshot %s)", full.Name(), strings.Join(names, ", "))
	}
	return full.Name()
}

// after returns the inventory that follows from a new catalog. Any node may prune, so a missing backup counts as
// vanished only if it is pinned, or if the retention policy keeps it. It stays in the inventory until that ends, or
// until a repair.
func (old inventory) after(c *catalog) inventory {
	next := inventory{ID: c.ID, Keep: c.Keep, RepairTurn: c.repairTurn, Changed: old.Changed}
	if c.ID == "" && old.ID != "" { // The settings have vanished too.
		next.ID, next.Keep = old.ID, old.Keep
	}
	if c.repairTurn == 0 {
		next.RepairTurn = old.RepairTurn
	}
	if old.ID != "" && next.ID != old.ID || c.isRepairedSince(old.RepairTurn) {
		old.States = nil
	}
	var gone []rememberedState
	var all []model.State
	for _, s := range old.States {
		if c.state(s.Key) == nil {
			s.Holds = c.unreleased(s)
			gone, all = append(gone, s), append(all, s.state())
		}
	}
	for _, s := range c.states {
		all = append(all, s.remembered().state())
		if !s.isLost { // A backup that is known to be lost is not missed.
			next.States = append(next.States, s.remembered())
		}
	}
	slices.SortStableFunc(all, func(a, b model.State) int { return compareStates(&a, &b) })
	neededThen, neededNow := old.Keep.Needed(all), next.Keep.Needed(all)
	for _, s := range gone {
		if neededThen[s.Number] && neededNow[s.Number] {
			next.States, next.Vanished = append(next.States, s), append(next.Vanished, s.String())
		}
	}
	if err := c.unreadableError(); err != nil {
		next.Unreadable = err.Error()
	}
	next.Doubt = c.damage
	return next
}

// remainingPins returns the pins of a backup that no note has removed.
func (c *catalog) unreleased(s rememberedState) []string {
	holds := slices.Clone(s.Holds)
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
	if c == nil && !m.IsHome {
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
func (m Memory) noteDoubt(c *catalog) {
	m.update(func(i inventory) inventory {
		i.Doubt = c.damage
		return i
	})
}

// update does not fail, because a backup or a restore is worth more than the inventory, and its user may not be root.
func (m Memory) update(change func(inventory) inventory) {
	if m.Resource == "" {
		return
	}
	path := kept.Inventory.Path(m.VarLib, m.Resource)
	dir := kept.Inventory.Folder(m.VarLib)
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
		file.Places = nil
	}
	old, isKnown := file.Places[m.Place]
	next := change(old)
	if isKnown && reflect.DeepEqual(old, next) && (!m.IsHome || len(file.Places) == 1) {
		_ = os.Chtimes(path, time.Time{}, time.Now()) // See farcopy.LastInventory.
		return
	}
	if file.Places == nil || m.IsHome { // The earlier places of the resource are no longer watched.
		file.Places = map[string]inventory{}
	}
	next.Changed = time.Now().UTC()
	file.Places[m.Place] = next
	_ = farcopy.InventoryKind.Write(path, file)
}

// Touch records that a listing of the repository has begun, so that one which fails is not repeated at once.
func (m Memory) Touch() { m.update(func(i inventory) inventory { return i }) }
