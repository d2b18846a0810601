package view

import (
	"errors"
	"fmt"
	"io"
	"os"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/replication/engine/grains"
)

// This file has a view's scratch files, which keep the old content of the blocks that were overwritten after the
// snapshot. A reader lays these kept blocks over what it has read from the disk. The files have no names, and room
// limits their size.

// segmentSize is the part of a volume that one scratch file stands for. A file of ext4 ends at 16 TiB.
const segmentSize = 1 << 40

// scratch has the old blocks of a volume. Each lies at its own offset in a sparse file, so a bit is all that it costs in
// memory. Old zeroes stay holes.
type scratch struct {
	room *room

	mu       sync.Mutex
	kept     *grains.Set
	files    map[int64]*os.File // The key is the offset divided by segmentSize.
	released int64
}

// keep stores old blocks. Only one goroutine calls it.
func (s *scratch) keep(offset int64, data []byte) error {
	for at, rest := offset, data; len(rest) > 0; {
		part := rest[:min(int64(len(rest)), segmentSize-at%segmentSize)]
		file, err := s.fileFor(at)
		if err == nil {
			err = s.room.take(int64(len(part)))
		}
		if err == nil {
			_, err = file.WriteAt(part, at%segmentSize)
		}
		if err != nil {
			return fmt.Errorf("its scratch file in %s cannot be written: %w", s.room.folder, err)
		}
		at, rest = at+int64(len(part)), rest[len(part):]
	}
	s.keepZeroes(offset, int64(len(data)))
	return nil
}

// keepZeroes marks a range as kept. Whatever was not written to the scratch file there reads as zeroes.
func (s *scratch) keepZeroes(offset, length int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.kept.Add(offset, length)
}

func (s *scratch) fileFor(offset int64) (file *os.File, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if file = s.files[offset/segmentSize]; file == nil {
		if file, err = s.room.newFile(); err != nil {
			return nil, err
		}
		if s.files == nil {
			s.files = map[int64]*os.File{}
		}
		s.files[offset/segmentSize] = file
	}
	return file, nil
}

// run reports whether the block at offset is kept, and up to which offset that holds.
func (s *scratch) run(offset, end int64) (isKept bool, until int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.kept.Run(offset, end)
}

// overlay replaces the kept parts of what was read from the disk at offset.
func (s *scratch) overlay(p []byte, offset int64) error {
	for at, end := offset, offset+int64(len(p)); at < end; {
		isKept, until := s.run(at, min(end, at-at%segmentSize+segmentSize))
		if isKept {
			file, err := s.fileFor(at)
			part, n := p[at-offset:until-offset], 0
			if err == nil {
				n, err = file.ReadAt(part, at%segmentSize)
			}
			if err != nil && !errors.Is(err, io.EOF) {
				return fmt.Errorf("its scratch file in %s cannot be read: %w", s.room.folder, err)
			}
			clear(part[n:])
		}
		at = until
	}
	return nil
}

// release gives back the space of the blocks below offset, where the file system can. Calls do not overlap.
func (s *scratch) release(offset int64) {
	for s.released < offset {
		from := s.released
		s.released = min(offset, from-from%segmentSize+segmentSize)
		s.mu.Lock()
		file := s.files[from/segmentSize]
		s.mu.Unlock()
		if isKept, until := s.run(from, s.released); file != nil && (isKept || until < s.released) {
			_ = unix.Fallocate(int(file.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, from%segmentSize, s.released-from)
		}
	}
}

func (s *scratch) close() (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, file := range s.files {
		err = errors.Join(err, file.Close())
	}
	return err
}

// The file system of the scratch files may also have votes and logs, so a view leaves a twentieth of it free, up to
// mostSpared. It checks the free space after each checkSpaceEvery bytes.
const (
	mostSpared      = 1 << 30
	checkSpaceEvery = 1 << 20
)

// room is the space that the scratch files of a view may take.
type room struct {
	folder  string
	limit   int64
	granted int64 // This many bytes may be written before the next check.

	mu    sync.Mutex
	files []*os.File
}

// newRoom checks that a file can be made in the folder.
func newRoom(folder string, limit int64) (*room, error) {
	r := &room{folder: folder, limit: limit}
	file, err := r.newFile()
	if err != nil {
		return nil, fmt.Errorf("no scratch file can be made in %s: %w", folder, err)
	}
	r.files = nil
	return r, file.Close()
}

func (r *room) newFile() (*os.File, error) {
	file, err := os.CreateTemp(r.folder, ".urbd-view-")
	if err != nil {
		return nil, err
	}
	if err := os.Remove(file.Name()); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.files = append(r.files, file)
	return file, nil
}

// take is called before bytes are written to one of the files.
func (r *room) take(bytes int64) error {
	r.granted -= bytes
	if r.granted >= 0 {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	var fs unix.Statfs_t
	if err := unix.Fstatfs(int(r.files[0].Fd()), &fs); err != nil {
		return err
	}
	left := int64(fs.Bavail)*int64(fs.Bsize) - min(int64(fs.Blocks)*int64(fs.Bsize)/20, mostSpared) - bytes
	if fs.Blocks == 0 { // The file system states no size.
		left = checkSpaceEvery
	}
	if left < 0 {
		return errors.New("that file system is nearly full. Name a folder with more space")
	}
	if r.limit != 0 {
		if left = min(left, r.limit-r.used()-bytes); left < 0 {
			return fmt.Errorf("it has reached its limit of %d bytes. Allow it more", r.limit)
		}
	}
	r.granted = min(left, checkSpaceEvery)
	return nil
}

func (r *room) used() (bytes int64) {
	for _, file := range r.files {
		var st unix.Stat_t
		if unix.Fstat(int(file.Fd()), &st) == nil {
			bytes += st.Blocks * 512
		}
	}
	return bytes
}
