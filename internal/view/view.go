package view

import (
	"errors"
	"io"
	"iter"
	"time"
)

// Options say which view to open.
type Options struct {
	Resource string

	// Scratch is the folder of the scratch file, which has no name and goes with the view. ScratchLimit bounds the file in
	// bytes. With 0 it may grow until its file system is nearly full.
	Scratch      string
	ScratchLimit int64

	// Follower names a consumer that opens views repeatedly, such as a backup destination. The daemon then tracks which
	// blocks change from this view on. Since is the Info.Mark of the view that the follower has stored last, or empty.
	Follower, Since string

	// Once declares that the caller reads only what Volume.Changes lists, and calls Volume.Release as it advances.
	// Fewer old blocks have to be kept then. Such a reader is also throttled in favour of applications.
	Once bool
	// GivesWay throttles a reader that cannot set Once.
	GivesWay bool
	// KeepsUp guarantees a throttled reader half of the disk's time, however busy that is, unless the view is thawed.
	KeepsUp bool
	// IsUrgent lets a reader that keeps up also have half of the time on a CPU, because somebody waits for it.
	IsUrgent bool

	// Force opens the view although its data may be old, or a scrub has found wrong blocks on the disk.
	Force bool
}

// Info says of which instant a view is.
type Info struct {
	Time      time.Time
	Mark      string // It names this view in the Options.Since of a later one. It is empty without a follower.
	HasQuorum bool   // It is also true for a resource that does not use quorum.

	// Disputed has, for each volume's number, the ranges in which the disks differ and none is known to be right.
	Disputed map[int][]Range
}

// A View has all volumes of a resource as they were at one instant. Its methods, and those of its volumes, may be called
// from several goroutines.
type View interface {
	Info() Info
	Volumes() []Volume // They are sorted by number.
	Close() error

	// Broken is closed when the view has failed. Err then says why, and wraps ErrBroken.
	Broken() <-chan struct{}
	Err() error
}

// ErrBroken is in the error of every read from a view that has failed. What was read before is still right.
var ErrBroken = errors.New("the view has failed")

// Range is a part of a volume, in bytes.
type Range struct{ Offset, Length int64 }

// End is the offset behind the range.
func (r Range) End() int64 { return r.Offset + r.Length }

// A Volume is one volume of a View.
type Volume interface {
	Number() int
	Size() int64 // It is in bytes, and a multiple of 512.
	Generations() Generations

	// ReadAt takes any offset and length. It is fastest with multiples of 4 KiB, about 1 MiB at a time, into a Buffer.
	io.ReaderAt

	// Extent describes the volume from offset on: the next length bytes, at most limit, are a hole that reads as zeroes, or
	// may hold data.
	Extent(offset, limit int64) (length int64, isHole bool, err error)

	// Changes lists, in order, ranges that cover every block which has changed since Options.Since. They are multiples of
	// 4 KiB, except at the volume's end. If that is not known, it lists the whole volume and isKnown is false.
	Changes() (ranges iter.Seq[Range], isKnown bool)

	// Release says that nothing below offset will be read again. Such reads then fail.
	Release(offset int64)
}
