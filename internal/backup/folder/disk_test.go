package folder

import (
	"maps"
	"math/rand/v2"
	"os"
	"path"
	"slices"

	"github.com/urbd/urbd/internal/backup/confined"
)

// An inode is a file or a folder of a model disk, with every change that it has had. Each change that no sync has covered may
// be lost by a power cut, whatever happens to the others.
type inode struct {
	isDir   bool
	changes []change
	synced  int               // So many changes are durable.
	entries map[string]*inode // These are the names in a folder as programs see them.
}

// A change is a write of at most one sector of 4 KiB, a truncation, or an atomic change of names.
type change struct {
	offset   int64
	data     []byte
	truncate bool
	names    map[string]*inode // A name is removed by nil.
}

func newDir() *inode { return &inode{isDir: true, entries: map[string]*inode{}} }

func (n *inode) find(name string) *inode {
	if name == "." {
		return n
	}
	return n.find(path.Dir(name)).entries[path.Base(name)]
}

func (n *inode) link(names map[string]*inode) {
	n.changes = append(n.changes, change{names: names})
	maps.Copy(n.entries, names)
}

// apply makes a change below the folder n.
func (n *inode) apply(c confined.Change) {
	parent, base := n.find(path.Dir(c.Name)), path.Base(c.Name)
	switch target := n.find(c.Name); c.Op {
	case confined.Create:
		parent.link(map[string]*inode{base: {}})
	case confined.Mkdir:
		parent.link(map[string]*inode{base: newDir()})
	case confined.Remove:
		parent.link(map[string]*inode{base: nil})
	case confined.Rename:
		if to := n.find(path.Dir(c.To)); to == parent {
			parent.link(map[string]*inode{base: nil, path.Base(c.To): target})
		} else {
			parent.link(map[string]*inode{base: nil})
			to.link(map[string]*inode{path.Base(c.To): target})
		}
	case confined.Truncate:
		target.changes = append(target.changes, change{offset: c.Offset, truncate: true})
	case confined.Write:
		for sector := range slices.Chunk(c.Data, 4096) {
			target.changes = append(target.changes, change{offset: c.Offset, data: sector})
			c.Offset += 4096
		}
	case confined.Sync:
		target.synced = len(target.changes)
	}
}

// build makes a real file or folder of n. With luck it is what a power cut may leave, and without what a kill leaves.
func (n *inode) build(name string, luck *rand.Rand) (err error) {
	changes := slices.Clone(n.changes[:n.synced])
	for _, c := range n.changes[n.synced:] {
		if luck == nil || luck.IntN(2) == 0 {
			changes = append(changes, c)
		}
	}
	if !n.isDir {
		return buildFile(name, changes)
	}
	entries := map[string]*inode{}
	for _, c := range changes {
		maps.Copy(entries, c.names)
	}
	err = os.Mkdir(name, 0o700)
	for _, base := range slices.Sorted(maps.Keys(entries)) {
		if err == nil && entries[base] != nil {
			err = entries[base].build(name+"/"+base, luck)
		}
	}
	return err
}

func buildFile(name string, changes []change) error {
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	defer f.Close()
	for _, c := range changes {
		if c.truncate {
			err = f.Truncate(c.offset)
		} else {
			_, err = f.WriteAt(c.data, c.offset)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
