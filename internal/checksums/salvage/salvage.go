// Package salvage handles blocks of which no disk has a good copy. "urbdadm checksums --copy-out" exports their bytes
// as they are, and "--accept" declares this node's copy good.
package salvage

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"slices"

	"github.com/urbd/urbd/internal/view"
	"github.com/urbd/urbd/replication/unit"
)

// Blocks are some whole blocks of a volume.
type Blocks struct {
	Resource       string
	Volume         int
	Offset, Length int64
}

// Touching returns the blocks that a range of a volume touches.
func Touching(resource string, volume int, offset, length int64) Blocks {
	first := offset - offset%unit.BlockSize
	return Blocks{resource, volume, first, (offset + length - first + unit.BlockSize - 1) / unit.BlockSize * unit.BlockSize}
}

// Asker is view.CopiesOf or view.Accept.
type Asker func(resource string, volume int, offset int64) ([]view.Copy, error)

// each asks for one block after the other.
func (b Blocks) each(ctx context.Context, ask Asker, take func(at int64, copies []view.Copy) error) error {
	for at := b.Offset; at < b.Offset+b.Length; at += unit.BlockSize {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		copies, err := ask(b.Resource, b.Volume, at)
		if err == nil {
			err = take(at, copies)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// File is the copy of one disk.
type File struct {
	Node, Path          string
	Corrupt, Unreadable int // The number of such blocks in the file.

	file   *os.File
	blocks int64
}

// CopyOut writes a new file for each disk into a folder. It leaves no file after an error.
func CopyOut(ctx context.Context, b Blocks, folder string, ask Asker) (files []File, err error) {
	byNode := map[string]*File{}
	err = b.each(ctx, ask, func(at int64, copies []view.Copy) error {
		for _, c := range copies {
			if byNode[c.Node] == nil {
				f, err := b.newFile(folder, c.Node)
				if err != nil {
					return err
				}
				byNode[c.Node] = f
			}
			if err := byNode[c.Node].add(c); err != nil {
				return err
			}
		}
		return nil
	})
	for _, node := range slices.Sorted(maps.Keys(byNode)) {
		f := byNode[node]
		if err == nil && f.blocks*unit.BlockSize != b.Length {
			err = fmt.Errorf("the disk of %s has not been in reach all the time. Repeat the command", node)
		}
		files, err = append(files, *f), errors.Join(err, f.file.Sync(), f.file.Close())
	}
	if err != nil {
		for _, f := range files {
			err = errors.Join(err, os.Remove(f.Path))
		}
		return nil, err
	}
	return files, nil
}

func (b Blocks) newFile(folder, node string) (*File, error) {
	if err := os.MkdirAll(folder, 0o700); err != nil {
		return nil, err
	}
	path := filepath.Join(folder, url.PathEscape(fmt.Sprintf("%s-%d-%d.%s", b.Resource, b.Volume, b.Offset, node)))
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, os.ErrExist) {
		err = fmt.Errorf("%s exists, and is not overwritten. Name another folder", path)
	}
	return &File{Node: node, Path: path, file: file}, err
}

func (f *File) add(c view.Copy) error {
	f.blocks++
	if c.IsUnreadable {
		f.Unreadable++
	} else if c.IsCorrupt {
		f.Corrupt++
	}
	_, err := f.file.Write(c.Data)
	return err
}

// Verdict counts what has become of the blocks that were to be accepted.
type Verdict struct {
	Accepted   int
	Good       int // This node's copy was good already.
	Elsewhere  int // Another disk has a good copy, from which the block is repaired.
	Unreadable int // No copy is good, and this node's disk cannot read its own.
}

// Accept makes this node's copy of each block the good one, where no disk has a good copy. The Verdict also counts after an error.
func Accept(ctx context.Context, b Blocks, ask Asker) (v Verdict, err error) {
	err = b.each(ctx, ask, func(_ int64, copies []view.Copy) error {
		has := func(meets func(view.Copy) bool) bool { return slices.ContainsFunc(copies, meets) }
		switch {
		case has(func(c view.Copy) bool { return c.IsLocal && c.IsGood() }):
			v.Good++
		case has(view.Copy.IsGood):
			v.Elsewhere++
		case has(func(c view.Copy) bool { return c.IsLocal && c.IsUnreadable }):
			v.Unreadable++
		default:
			v.Accepted++
		}
		return nil
	})
	return v, err
}
