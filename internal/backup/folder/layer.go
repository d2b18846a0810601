package folder

import (
	"errors"
	"io"
	"io/fs"
	"strings"

	"github.com/urbd/urbd/internal/backup/block"
	"github.com/urbd/urbd/internal/backup/confined"
	"github.com/urbd/urbd/internal/backup/qcow2"
)

// This file reads and writes one layer. A layer is a qcow2 image with the blocks in which a volume differs from the
// parent layer, and a second file with the hash of each of those blocks.

// writeBackEvery is the number of bytes after which writeback of a layer is started, so that it overlaps with the
// backup.
const writeBackEvery = 16 << 20

// layerFiles is an open layer. The hashes are in the same order as the blocks in the image file.
type layerFiles struct {
	layer
	image        *qcow2.Image
	data, hashes *confined.File
	out          *growingFile // It is data, for all writes.
	unwritten    int64        // The bytes since the last write-back.
}

// A growingFile is extended before it is written to. XFS preallocates beyond a write past the end of a file, and the
// next such write would make that space a permanent part of the file.
type growingFile struct {
	*confined.File
	length int64
}

func (f *growingFile) WriteAt(b []byte, offset int64) (int, error) {
	const step = 64 << 20
	if end := offset + int64(len(b)); end > f.length {
		_ = f.Truncate((end/step + 1) * step) // Near the limit of a file's size this fails, and the write may still fit.
	}
	return f.File.WriteAt(b, offset)
}

func (f *growingFile) Truncate(length int64) error {
	f.length = length
	return f.File.Truncate(length)
}

// asDamage wraps the error for a missing, short or malformed file in ErrDamaged, and returns other errors unchanged.
func asDamage(path string, err error) error {
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return damaged("%s is missing", path)
	case errors.Is(err, io.EOF):
		return damaged("%s is too short", path)
	case errors.Is(err, qcow2.ErrMalformed), errors.Is(err, confined.ErrIrregular):
		return damaged("%s: %v", path, err)
	}
	return err
}

func (l *layerFiles) explain(err error) error { return asDamage(imagePath(l.Name), err) }

// readLayer opens a layer for reading. Like QEMU it relies on the image header alone, because a Writer may have changed
// the catalog since it was read.
func readLayer(dir *confined.Dir, name string) (_ *layerFiles, err error) {
	l := &layerFiles{Name: name}
	defer l.closeAfter(&err)
	if l.data, err = dir.Open(imagePath(name)); err != nil {
		return nil, l.explain(err)
	}
	if l.image, err = qcow2.Open(l.data); err != nil {
		return nil, l.explain(err)
	}
	l.Parent, l.Hashes = strings.TrimSuffix(l.image.Backing, ".qcow2"), strings.TrimSuffix(l.image.Hashes, ".hashes")
	if l.image.Header != l.header(l.image.Size) || !layerName().MatchString(l.Hashes) || l.Parent != "" && !layerName().MatchString(l.Parent) {
		return nil, l.explain(qcow2.ErrMalformed)
	}
	if l.hashes, err = dir.Open(hashesPath(l.Hashes)); err != nil {
		return nil, asDamage(hashesPath(l.Hashes), err)
	}
	return l, nil
}

// editLayer opens an existing layer for writing.
func editLayer(dir *confined.Dir, listed layer) (_ *layerFiles, err error) {
	l := &layerFiles{layer: listed}
	defer l.closeAfter(&err)
	if l.data, err = dir.Edit(imagePath(l.Name)); err != nil {
		return nil, l.explain(err)
	}
	info, err := l.data.Stat()
	if err != nil {
		return nil, err
	}
	l.out = &growingFile{l.data, info.Size()}
	if l.image, err = qcow2.Edit(l.out, l.Length); err != nil {
		return nil, l.explain(err)
	}
	if l.hashes, err = dir.Edit(hashesPath(l.Hashes)); err != nil {
		return nil, asDamage(hashesPath(l.Hashes), err)
	}
	return l, nil
}

func createLayer(dir *confined.Dir, name, parent string, size int64) (_ *layerFiles, err error) {
	l := &layerFiles{Name: name, Parent: parent, Hashes: name}
	defer l.closeAfter(&err)
	if l.data, err = dir.Create(imagePath(name)); err != nil {
		return nil, err
	}
	if l.hashes, err = dir.Create(hashesPath(name)); err != nil {
		return nil, err
	}
	l.out = &growingFile{File: l.data}
	l.image = qcow2.Create(l.out, l.header(size))
	return l, nil
}

func (l *layer) header(size int64) qcow2.Header {
	h := qcow2.Header{Size: size, Hashes: l.Hashes + ".hashes"}
	if l.Parent != "" {
		h.Backing = l.Parent + ".qcow2"
	}
	return h
}

func (l *layerFiles) closeAfter(err *error) {
	if *err != nil {
		l.close()
	}
}

// close may be called on nil. What has to be durable has been synced before.
func (l *layerFiles) close() {
	if l != nil && l.data != nil {
		l.data.Close()
	}
	if l != nil && l.hashes != nil {
		l.hashes.Close()
	}
}

func (l *layerFiles) sync() error {
	if err := l.image.Flush(); err != nil {
		return err
	}
	l.Length = l.image.Length()
	l.data.Backdate()
	l.hashes.Backdate()
	return errors.Join(l.data.Sync(), l.hashes.Sync())
}

// hashOffset returns the offset in the hashes file for the block at an offset in the image file.
func hashOffset(at int64) int64 { return at / block.Size * block.HashSize }

// readHashes reads the hashes of the blocks from an offset in the image's file on.
func (l *layerFiles) readHashes(hashes []block.Hash, at int64) error {
	b := make([]byte, len(hashes)*block.HashSize)
	_, err := l.hashes.ReadAt(b, hashOffset(at))
	block.CopyHashes(hashes, b)
	return asDamage(hashesPath(l.Hashes), err)
}

// inCluster takes the blocks from first to end. It returns the cluster of first, the mask of those blocks in that
// cluster, and the block after them.
func inCluster(first, end int64) (cluster int64, mask uint32, next int64) {
	cluster = first / qcow2.ClusterBlocks
	next = min(end, (cluster+1)*qcow2.ClusterBlocks)
	return cluster, uint32(uint64(1)<<(next-first)-1) << (first % qcow2.ClusterBlocks), next
}

// write stores blocks with their hashes, and joins those that are adjacent in the file into one write.
func (l *layerFiles) write(first int64, data []byte, hashes []block.Hash) error {
	var at, count int64 // The blocks that are allocated but not yet written.
	for next, end := first, first+int64(len(hashes)); next < end; {
		cluster, mask, behind := inCluster(next, end)
		e, err := l.image.Set(cluster, mask, 0)
		if err != nil {
			return l.explain(err)
		}
		if offset := e.At + next%qcow2.ClusterBlocks*block.Size; offset != at+count*block.Size {
			if err := l.writeAt(at, data[:count*block.Size], hashes[:count]); err != nil {
				return err
			}
			data, hashes, at, count = data[count*block.Size:], hashes[count:], offset, 0
		}
		count, next = count+behind-next, behind
	}
	return l.writeAt(at, data, hashes)
}

func (l *layerFiles) writeAt(at int64, data []byte, hashes []block.Hash) error {
	if len(hashes) == 0 {
		return nil
	}
	if _, err := l.out.WriteAt(data, at); err != nil {
		return err
	}
	l.unwritten += int64(len(data))
	if l.unwritten >= writeBackEvery {
		l.data.WriteBack()
		l.unwritten = 0
	}
	_, err := l.hashes.WriteAt(block.AppendHashes(nil, hashes), hashOffset(at))
	return err
}

// zero declares the blocks from first to end to be zeroes, and frees the room that they have taken.
func (l *layerFiles) zero(first, end int64) error {
	for first < end {
		cluster, mask, next := inCluster(first, end)
		before, err := l.image.Entry(cluster)
		if err == nil {
			_, err = l.image.Set(cluster, 0, mask)
		}
		if err != nil {
			return l.explain(err)
		}
		if before.Data&mask != 0 {
			l.data.Free(before.At+first%qcow2.ClusterBlocks*block.Size, (next-first)*block.Size)
		}
		first = next
	}
	return nil
}
