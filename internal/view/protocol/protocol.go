// Package protocol is what a daemon and the owner of a view say on the socket views.sock in the run directory.
//
//	owner                                 daemon
//	Request            ---------------->
//	                   <----------------  for each volume one byte, with a descriptor of its disk; then the byte 0
//	                   <----------------  Answer, and the changes of each volume that HasChanges
//	Frames: Sync, Check, Release  <--->   Frames: Old, OldZeroes, OldChecksums, Synced, Broken
//
// The view ends with the connection. Both ends are on one machine, but may be one release apart.
package protocol

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"time"

	"github.com/urbd/urbd/internal/jsonform"
	"github.com/urbd/urbd/internal/release"
	"github.com/urbd/urbd/replication/checksum"
)

const (
	// Socket is the name of the socket in the run directory.
	Socket = "views.sock"
	// MaxMessage bounds a Request and an Answer, and MaxData the data of a Frame.
	MaxMessage = 1 << 20
	MaxData    = 1 << 20
	// MaxName bounds the name of a follower.
	MaxName = 64
	// MaxChecked bounds the range of a Check.
	MaxChecked = MaxData / checksum.SumBytes * checksum.BlockBytes
)

// These are the bytes before the Answer.
const (
	NoMoreDisks = 0
	OneMoreDisk = 1
)

// Request asks for a view. Its fields are those of view.Options.
type Request struct {
	Level    release.Level `json:"Level"`
	Resource string        `json:"Resource"`
	Follower string        `json:"Follower"`
	Since    string        `json:"Since"`
	Once     bool          `json:"Once"`
	Force    bool          `json:"Force"`

	// Unreadable asks for the repair of a range instead of a view. The Answer has a Refusal unless the range is
	// repaired.
	Unreadable *Range `json:"Unreadable"`

	// Wanted asks for no view, but for a block from any good disk. The Answer has a Refusal if none can read it, and
	// no Data if none has that content.
	Wanted *Block `json:"Wanted"`

	// CopiesOf asks for no view, but for a block as it is on each good disk. Accept has the daemon's own disk forget the
	// checksum of a block of which no good disk has a good copy. Both Answers have the Copies that were there, or a Refusal.
	CopiesOf *Block `json:"CopiesOf"`
	Accept   *Block `json:"Accept"`
}

// Block names a block of a volume, and the checksum of its content where that matters.
type Block struct {
	Volume   int    `json:"Volume"`
	Offset   int64  `json:"Offset"`
	Checksum uint32 `json:"Sum"`
}

// Range is a range of a volume, in bytes.
type Range struct {
	Volume int   `json:"Volume"`
	Offset int64 `json:"Offset"`
	Length int64 `json:"Length"`
}

// RepairTimeout is how long the daemon waits for a repair. Each read of a bad sector may take many seconds.
const RepairTimeout = 5 * time.Minute

// Answer describes the view, or has only a Refusal.
type Answer struct {
	Level     release.Level `json:"Level"`
	Refusal   string        `json:"Refusal"`
	Time      time.Time     `json:"Time"`
	Mark      string        `json:"Mark"`
	HasQuorum bool          `json:"HasQuorum"`
	Volumes   []Volume      `json:"Volumes"`
	Disputed  []Range       `json:"Doubted"`
	Data      []byte        `json:"Data"`
	Copies    []Copy        `json:"Copies"`
}

// Copy is a block on one disk.
type Copy struct {
	Node         string `json:"Node"`
	IsLocal      bool   `json:"IsLocal"`
	IsCorrupt    bool   `json:"IsRotten"`     // It does not match its checksum.
	IsUnreadable bool   `json:"IsUnreadable"` // The disk cannot read some of its sectors. Data has zeroes for those.
	Data         []byte `json:"Data"`
}

// IsGood reports whether an application could be given the copy.
func (c Copy) IsGood() bool { return !c.IsCorrupt && !c.IsUnreadable }

// Volume is a volume in an Answer.
type Volume struct {
	Number       int      `json:"Number"`
	Size         int64    `json:"Size"`
	HasChanges   bool     `json:"HasChanges"`
	HasChecksums bool     `json:"HasSums"` // Its disk stores checksums.
	Current      uint64   `json:"Current"`
	Disk         uint64   `json:"Disk"`
	Ancestors    []uint64 `json:"Ancestors"`
}

// SendRequest writes a request with the level of this program.
func SendRequest(w io.Writer, q Request) error {
	q.Level = release.Current
	return Send(w, q)
}

// ReceiveRequest returns a *release.Refusal if the owner is more than one release away.
func ReceiveRequest(r *bufio.Reader) (q Request, _ error) {
	if err := Receive(r, &q); err != nil {
		return q, err
	}
	return q, release.Accept("the program that asks for the view", q.Level)
}

// SendAnswer writes an answer with the level of this program.
func SendAnswer(w io.Writer, a Answer) error {
	a.Level = release.Current
	return Send(w, a)
}

// ReceiveAnswer returns a *release.Refusal if the daemon is more than one release away.
func ReceiveAnswer(r *bufio.Reader) (a Answer, _ error) {
	if err := Receive(r, &a); err != nil {
		return a, fmt.Errorf("the daemon does not answer: %w", err)
	}
	return a, release.Accept("the daemon", a.Level)
}

// Send writes a message as one line.
func Send(w io.Writer, message any) error { return jsonform.Write(w, message) }

// Receive reads what Send has written. r needs a buffer of MaxMessage to take every message.
func Receive(r *bufio.Reader, message any) error {
	line, err := r.ReadSlice('\n')
	if err != nil {
		return err
	}
	return jsonform.Unmarshal(line, message)
}

// Kind says what a Frame is.
type Kind uint16

const (
	Sync      Kind = iota + 1 // The owner has read from a disk, and asks for a Synced.
	Release                   // The owner needs nothing below Offset of Volume any more.
	Old                       // Length bytes follow, which Volume had at Offset.
	OldZeroes                 // It is like Old, but the bytes were zeroes and do not follow.
	Synced                    // All blocks that were overwritten before the Sync have been sent. Offset is engine.View.Busy.
	Broken                    // The view has failed. Length bytes follow that say why.

	// Check is a Sync that also asks for the checksums of the whole blocks in the Length bytes at Offset of Volume. Its Synced
	// is followed by Length bytes of Checksums. A block that has been written since the instant has none.
	Check
	// OldChecksums comes before an Old or OldZeroes of which some block has failed its checksum. Length bytes of Checksums follow,
	// in which only such blocks have one.
	OldChecksums
)

// Checksums has the checksums of consecutive blocks, as package checksum stores them. Unknown ones may be left out at the end.
type Checksums []byte

// Of returns the checksum of the block with an index.
func (s Checksums) Of(index int64) checksum.Sum {
	if index >= s.Len() {
		return checksum.Unknown
	}
	return checksum.At(s, int(index))
}

// Len returns the number of blocks that are not left out.
func (s Checksums) Len() int64 { return int64(len(s) / checksum.SumBytes) }

// Trimmed leaves out what may be left out.
func (s Checksums) Trimmed() Checksums {
	for s.Len() > 0 && s.Of(s.Len()-1) == checksum.Unknown {
		s = s[:len(s)-checksum.SumBytes]
	}
	return s
}

// Frame is the header of each message after the Answer.
type Frame struct {
	Kind   Kind
	Volume uint16 // It is an index of Answer.Volumes.
	Length uint32
	Offset int64
}

const frameSize = 16

// Write writes the frame.
func (f Frame) Write(w io.Writer) error {
	le := binary.LittleEndian
	b := le.AppendUint16(le.AppendUint16(make([]byte, 0, frameSize), uint16(f.Kind)), f.Volume)
	_, err := w.Write(le.AppendUint64(le.AppendUint32(b, f.Length), uint64(f.Offset)))
	return err
}

// ReadFrame reads a frame, without the bytes that follow it.
func ReadFrame(r io.Reader) (Frame, error) {
	var b [frameSize]byte
	_, err := io.ReadFull(r, b[:])
	le := binary.LittleEndian
	return Frame{Kind(le.Uint16(b[:])), le.Uint16(b[2:]), le.Uint32(b[4:]), int64(le.Uint64(b[8:]))}, err
}
