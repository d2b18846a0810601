package folder

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/urbd/urbd/internal/backup/block"
	"github.com/urbd/urbd/internal/backup/confined"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/pattern"
	"github.com/urbd/urbd/internal/stored"
)

// This file has the catalog, catalog.json, which lists a folder's backups and layers. A layer is a qcow2 image with the
// blocks that one backup has changed in one volume, and its parent is its backing file. The catalog is replaced
// atomically. A reserve file keeps enough space free to do that in a full file system.

const (
	// A program refuses a folder whose format is later than it knows, and that is the only difference between these
	// two. Every catalog is written as guardedFormat, so that a release which knows only plainFormat cannot remove
	// pinned backups.
	plainFormat   = 1
	guardedFormat = 2

	catalogFile = "catalog.json"
	lockFile    = "lock" // Earlier releases have left it. It means nothing.
	layersDir   = "layers"
	// reserveFile occupies space that is freed when a full folder has to write its next catalog.
	reserveFile = "reserve"
	// nextCatalog begins the name under which a catalog is written.
	nextCatalog = "catalog.new"

	// MaxCatalog bounds the catalog, in bytes.
	MaxCatalog = 32 << 20
)

var (
	layerName  = pattern.Lazy(`^[0-9]{1,19}-[0-9]{1,5}$`)
	backupName = pattern.Lazy(`^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{6}Z-[0-9]+$`)
)

var catalogKind = stored.Kind{Limit: MaxCatalog, Next: "Nothing was removed. 'urbdadm backup --repair RESOURCE FOLDER' makes that file again from the backups"}

// spareName returns a temporary name, for something that is written and then renamed, or renamed and then removed. No
// name is used twice, because NFS may keep an earlier one, and because a sender that has lost its lease may still use
// it.
func spareName() string { return layersDir + "/spare." + rand.Text() }

func imagePath(name string) string  { return layersDir + "/" + name + ".qcow2" }
func hashesPath(name string) string { return layersDir + "/" + name + ".hashes" }

// catalog is the folder's table of contents. It is replaced as a whole.
type catalog struct {
	Format    int             `json:"format"`
	ID        string          `json:"id"` // It names the folder to the daemons, as view.Options.Follower.
	Resource  string          `json:"resource"`
	Retention model.Retention `json:"keep"`

	Backups    []model.Backup `json:"states"` // The oldest is first.
	Layers     []layer        `json:"layers"` // Each layer comes after its parent.
	Unfinished []unfinished   `json:"unfinished,omitempty"`
	Merging    string         `json:"merging,omitempty"` // The layer into which its child is being merged, or "".
	LastLayer  int64          `json:"lastLayer"`         // The highest number in the name of a layer so far.

	IsTrusted bool     `json:"trusted,omitempty"` // The catalog has been checked against the files, and has had a checksum ever since.
	ReadBack  readBack `json:"readBack,omitzero"` // It is zero in a catalog of 0.4.

	suspects []string // The marker files of failed checks.
}

// A layer is an image with the blocks in which a volume differs from the layer's parent, and a file with their hashes.
type layer struct {
	Name   string `json:"name"`
	Parent string `json:"parent,omitempty"`
	// The name of the hashes file. It is the layer's first name, because a merge renames only the image.
	Hashes string `json:"hashes"`
	Length int64  `json:"length"` // The length of the image file, in bytes.
	Stamp  string `json:"stamp"`  // What stampOf returned when the files were last known to be intact.

	IsBroken  bool      `json:"broken,omitempty"`   // Its tables or hashes are damaged, so nothing is merged with it.
	Postponed time.Time `json:"postponed,omitzero"` // When its merge was last put off.
}

// unfinished is the checkpoint of an interrupted first backup of a volume.
type unfinished struct {
	Volume   int        `json:"volume"`
	Layer    string     `json:"layer"`
	Blocks   int64      `json:"blocks"` // The layer has the blocks below this number, though not all from the same instant.
	Checksum block.Hash `json:"sum"`
}

// stampOf returns a text that differs after any write to the files of a layer.
func stampOf(dir *confined.Dir, l *layer) (stamp string, _ error) {
	for _, path := range []string{imagePath(l.Name), hashesPath(l.Hashes)} {
		info, err := dir.Stat(path)
		if err != nil {
			return "", asDamage(path, err)
		}
		stamp += fmt.Sprintf("%d,%d,%d;", info.Size(), info.ModTime().UnixNano(), info.Sys().(*syscall.Stat_t).Ctim.Nano())
	}
	return stamp, nil
}

// readStored reads a file with a checksum.
func readStored(dir *confined.Dir, kind stored.Kind, name string, into any) error {
	file, err := dir.Open(name)
	if errors.Is(err, confined.ErrIrregular) {
		err = kind.Refuse(name, errors.New("it is no plain file"))
	} else if err == nil {
		defer file.Close()
		var text []byte
		if text, err = kind.ReadAll(name, io.NewSectionReader(file, 0, kind.Limit+1)); err == nil {
			err = kind.Decode(name, text, into)
		}
	}
	if refused, is := errors.AsType[*stored.Error](err); is && refused.IsOfLaterRelease {
		refused.Next = "Install that release"
	} else if is && !errors.Is(err, syscall.ESTALE) {
		return fmt.Errorf("%w: %w", model.ErrDamaged, err)
	}
	return err
}

// writeNew makes a durable file.
func writeNew(dir *confined.Dir, name string, content []byte) error {
	file, err := dir.Create(name)
	if err != nil {
		return err
	}
	if _, err = file.WriteAt(content, 0); err == nil {
		err = file.Sync()
	}
	if err = errors.Join(err, file.Close()); err != nil {
		_ = dir.Remove(name) // The next sweep tries again.
	}
	return err
}

// withReserve calls do. If the file system is full, it removes the reserve file and calls do again.
func withReserve(dir *confined.Dir, do func() error) error {
	err := do()
	if confined.IsFull(err) && !dir.Lacks(reserveFile) && dir.Remove(reserveFile) == nil && dir.Sync(".") == nil {
		return do()
	}
	return err
}

// fillReserve makes the reserve file large enough for two catalogs and the tables of a merge.
func fillReserve(dir *confined.Dir) error {
	catalog, err := dir.Stat(catalogFile)
	if err != nil {
		return err
	}
	if info, err := dir.Stat(reserveFile); err == nil && info.Size() >= 2*catalog.Size()+64<<10 {
		return nil
	}
	noise := make([]byte, 3*catalog.Size()+128<<10)
	rand.Read(noise) // A file system that compresses would not store zeroes.
	if err := dir.Remove(reserveFile); err != nil {
		return err
	}
	return writeNew(dir, reserveFile, noise)
}

func refuseCatalog(why error) error {
	return fmt.Errorf("%w: %w", model.ErrDamaged, catalogKind.Refuse(catalogFile, why))
}

// retryWhileReplaced retries the read of a file that a sender on another client of a network share may be replacing.
// NFS then invalidates the open file. FUSE may give it the size and the cached pages of the new file, so that it looks
// corrupt, or may not find it.
func retryWhileReplaced(read func() error) error {
	const tries = 6
	err := read()
	for try := 1; try < tries && (isGone(err) || errors.Is(err, model.ErrDamaged)); try++ {
		err = read()
	}
	return err
}

// readCatalog reads the catalog and the marker files.
func readCatalog(dir *confined.Dir) (*catalog, error) {
	var c *catalog
	err := retryWhileReplaced(func() error {
		c = &catalog{}
		return readStored(dir, catalogKind, catalogFile, c)
	})
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, model.ErrNoCatalog
	case err != nil:
		return nil, err
	case c.Format > guardedFormat:
		return nil, fmt.Errorf("the folder has format %d, and this urbdadm knows only the formats up to %d. Install a later release of urbd", c.Format, guardedFormat)
	}
	if err := c.check(); err != nil {
		return nil, refuseCatalog(err)
	}
	return c, c.readMarkers(dir)
}

// check verifies that the layers form chains, and that every layer which is referred to is listed.
func (c *catalog) check() error {
	if c.Format < plainFormat || c.ID == "" || len(c.ID) > 64 {
		return errors.New("it is no catalog of a backup")
	}
	hasChild := map[string]bool{}
	for _, l := range c.Layers {
		_, isTaken := hasChild[l.Name]
		parentHasChild, hasParent := hasChild[l.Parent]
		if isTaken || !layerName().MatchString(l.Name) || !layerName().MatchString(l.Hashes) || l.Parent != "" && (!hasParent || parentHasChild) {
			return fmt.Errorf("the layer %.64q does not fit the others", l.Name)
		}
		if layerNumber(l.Name) > c.LastLayer {
			return fmt.Errorf("the layer %s has not been made yet", l.Name)
		}
		hasChild[l.Name] = false
		if l.Parent != "" {
			hasChild[l.Parent] = true
		}
	}
	for name := range c.usedLayers() {
		if _, ok := hasChild[name]; !ok {
			return fmt.Errorf("the layer %.64q is not listed", name)
		}
	}
	if c.Merging != "" && (!hasChild[c.Merging] || c.usedLayers()[c.Merging]) {
		return fmt.Errorf("the layer %.64q cannot be merged", c.Merging)
	}
	for _, u := range c.Unfinished {
		if u.Blocks < 0 || u.Blocks > block.MaxVolume/block.Size {
			return fmt.Errorf("a first copy cannot have %d blocks", u.Blocks)
		}
	}
	for i := range c.Backups {
		if err := c.Backups[i].Check(); err != nil {
			return err
		}
		if i > 0 && c.Backups[i].Number <= c.Backups[i-1].Number {
			return fmt.Errorf("the backup %d is out of order", c.Backups[i].Number)
		}
	}
	return c.Retention.Check()
}

// layerNumber returns the first number in the name of a layer.
func layerNumber(name string) int64 {
	text, _, _ := strings.Cut(name, "-")
	number, _ := strconv.ParseInt(text, 10, 64) // One that is too large gives the largest number.
	return number
}

func (c *catalog) write(dir *confined.Dir) error {
	c.Format = guardedFormat
	if err := c.check(); err != nil {
		panic(fmt.Sprintf("backup: the next catalog is wrong: %v", err))
	}
	text, err := catalogKind.Encode(c)
	if err != nil {
		return fmt.Errorf("%s: %w. Keep fewer backups", catalogFile, err)
	}
	next := nextCatalog + "." + rand.Text()
	if err := withReserve(dir, func() error { return writeNew(dir, next, text) }); err != nil {
		return err
	}
	if err := dir.Rename(next, catalogFile); err != nil {
		return err
	}
	return dir.Sync(".")
}

func (c *catalog) newest() *model.Backup {
	if len(c.Backups) == 0 {
		return nil
	}
	return &c.Backups[len(c.Backups)-1]
}

func find[T any](list []T, is func(T) bool) *T {
	if i := slices.IndexFunc(list, is); i >= 0 {
		return &list[i]
	}
	return nil
}

func (c *catalog) layer(name string) *layer {
	return find(c.Layers, func(l layer) bool { return l.Name == name })
}

// chainOf returns the layers from top down to the base.
func (c *catalog) chainOf(top string) (layers []*layer) {
	for i, l := range slices.Backward(c.Layers) {
		if l.Name == top {
			layers, top = append(layers, &c.Layers[i]), l.Parent
		}
	}
	return layers
}

func (c *catalog) childOf(name string) *layer {
	return find(c.Layers, func(l layer) bool { return l.Parent == name })
}

func (c *catalog) putLayer(l layer) {
	if listed := c.layer(l.Name); listed != nil {
		*listed = l
	} else {
		c.Layers = append(c.Layers, l)
	}
}

func (c *catalog) dropLayer(name string) {
	c.Layers = slices.DeleteFunc(c.Layers, func(l layer) bool { return l.Name == name })
}

// usedLayers returns the layers that are the top of a backup's volume or of a first backup.
func (c *catalog) usedLayers() map[string]bool {
	used := map[string]bool{}
	for _, s := range c.Backups {
		for _, v := range s.Volumes {
			used[v.Layer] = true
		}
	}
	for _, u := range c.Unfinished {
		used[u.Layer] = true
	}
	return used
}
