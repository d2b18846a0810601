package folder

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"regexp"
	"slices"
	"syscall"

	"github.com/urbd/urbd/internal/backup/block"
	"github.com/urbd/urbd/internal/backup/confined"
)

const (
	// format is the version of the folder's format. A program refuses a folder that has a later one.
	format = 1

	catalogFile = "catalog.json"
	lockFile    = "lock"
	layersDir   = "layers"
	// These two are written first, and then renamed.
	nextCatalog = "catalog.new"
	spareDir    = layersDir + "/state.new"

	// MaxCatalog bounds the catalog, in bytes.
	MaxCatalog = 32 << 20
)

var (
	layerName = regexp.MustCompile(`^[0-9]{1,19}-[0-9]{1,5}$`)
	stateName = regexp.MustCompile(`^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{6}Z-[0-9]+$`)
)

func imagePath(name string) string  { return layersDir + "/" + name + ".qcow2" }
func hashesPath(name string) string { return layersDir + "/" + name + ".hashes" }

// catalog is the folder's table of contents. It is replaced as a whole.
type catalog struct {
	Format   int    `json:"format"`
	ID       string `json:"id"` // It names the folder to the daemons, as view.Options.Follower.
	Resource string `json:"resource"`
	Keep     Keep   `json:"keep"`

	States     []State      `json:"states"` // The oldest is first.
	Layers     []layer      `json:"layers"` // A layer stands behind its parent.
	Unfinished []unfinished `json:"unfinished,omitempty"`
	Merging    string       `json:"merging,omitempty"` // The layer that may have got a part of its child's blocks.
	LastLayer  int64        `json:"lastLayer"`         // The highest number in the name of a layer so far.
}

// A layer is an image with the blocks in which a volume differs from the layer's parent, and a file with their hashes.
type layer struct {
	Name   string `json:"name"`
	Parent string `json:"parent,omitempty"`
	Hashes string `json:"hashes"` // It is the name with which the layer began, because a merge renames only the image.
	Length int64  `json:"length"` // It is that of the image, in bytes.
	Stamp  string `json:"stamp"`  // It is what stampOf returned when the files were last known to be right.
}

// unfinished is how far the first copy of a volume has come.
type unfinished struct {
	Volume int        `json:"volume"`
	Layer  string     `json:"layer"`
	Blocks int64      `json:"blocks"` // The layer has the blocks below this one, though not all of the same instant.
	Sum    block.Hash `json:"sum"`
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

// ErrNoCatalog says that no backup has begun in a folder.
var ErrNoCatalog = errors.New("it has no " + catalogFile + ", so it holds no backup. Check the name of the folder")

func readCatalog(dir *confined.Dir) (*catalog, error) {
	file, err := dir.Open(catalogFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, ErrNoCatalog
	} else if err != nil {
		return nil, err
	}
	defer file.Close()
	text, err := io.ReadAll(io.NewSectionReader(file, 0, MaxCatalog))
	if err != nil {
		return nil, err
	}
	c := &catalog{}
	err = json.Unmarshal(text, c)
	if c.Format > format {
		return nil, fmt.Errorf("the folder has format %d, and this urbdadm knows only format %d. Install a later release of urbd", c.Format, format)
	}
	if err == nil {
		err = c.check()
	}
	if err != nil {
		return nil, damaged("%s: %v. Choose another folder for new backups; qemu-img reads the states of this one without that file", catalogFile, err)
	}
	return c, nil
}

// check makes sure that the layers form chains, and that all names lead somewhere.
func (c *catalog) check() error {
	if c.Format != format || c.ID == "" || len(c.ID) > 64 {
		return errors.New("it is no catalog of a backup")
	}
	hasChild := map[string]bool{}
	for _, l := range c.Layers {
		_, isTaken := hasChild[l.Name]
		parentHasChild, hasParent := hasChild[l.Parent]
		if isTaken || !layerName.MatchString(l.Name) || !layerName.MatchString(l.Hashes) || l.Parent != "" && (!hasParent || parentHasChild) {
			return fmt.Errorf("the layer %.64q does not fit the others", l.Name)
		}
		if hasChild[l.Name] = false; l.Parent != "" {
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
	for i := range c.States {
		if err := c.States[i].Check(); err != nil {
			return err
		}
	}
	return c.Keep.Check()
}

func (c *catalog) write(dir *confined.Dir) error {
	if err := c.check(); err != nil {
		panic(fmt.Sprintf("backup: the next catalog is wrong: %v", err))
	}
	text, err := json.Marshal(c)
	if err != nil {
		return err
	}
	if len(text) >= MaxCatalog {
		return fmt.Errorf("%s would have more than %d MiB. Keep fewer states", catalogFile, MaxCatalog>>20)
	}
	if err := dir.Remove(nextCatalog); err != nil {
		return err
	}
	file, err := dir.Create(nextCatalog)
	if err != nil {
		return err
	}
	defer file.Close()
	if _, err := file.WriteAt(append(text, '\n'), 0); err != nil {
		return err
	}
	if err := file.Sync(); err != nil {
		return err
	}
	if err := dir.Rename(nextCatalog, catalogFile); err != nil {
		return err
	}
	return dir.Sync(".")
}

func (c *catalog) newest() *State {
	if len(c.States) == 0 {
		return nil
	}
	return &c.States[len(c.States)-1]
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

// usedLayers returns the layers that are the top of a state's volume or of a first copy.
func (c *catalog) usedLayers() map[string]bool {
	used := map[string]bool{}
	for _, s := range c.States {
		for _, v := range s.Volumes {
			used[v.Layer] = true
		}
	}
	for _, u := range c.Unfinished {
		used[u.Layer] = true
	}
	return used
}
