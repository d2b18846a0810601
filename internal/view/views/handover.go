package views

import (
	"bufio"
	"bytes"
	"errors"
	"hash/crc32"
	"io"
	"os"
	"time"

	"github.com/urbd/urbd/internal/stored"
	"github.com/urbd/urbd/internal/view/protocol"
	"github.com/urbd/urbd/replication/engine/grains"
)

// This file keeps backups incremental across a restart or an upgrade of the daemon. The old daemon writes its sets of
// changed blocks to a file, which the next daemon reads once. There is the engine's set, with the writes since the last
// view (snapshot), and up to two sets for each follower, which is a backup destination. followers.go explains those.
// Without a valid file, the next backup reads the whole volume.

// handoverLifetime is how long the file is valid. It is short because no daemon holds the disk in between, so another
// program could change blocks that the sets do not list.
const handoverLifetime = 30 * time.Second

var handoverFile = stored.Kind{}

// HandoverKey identifies a disk and a time, by which the next daemon decides whether the file is valid.
type HandoverKey struct {
	Disk uint64        `json:"Disk"` // Its device UUID.
	Size int64         `json:"Size"`
	At   time.Duration `json:"At"` // The time since the boot.
}

// handoverHeader is the first line of the file. The engine's set follows, then the sets of the followers, and then the
// CRC-32 of all that, which a file of 0.4 lacks.
type handoverHeader struct {
	Version int `json:"Version"`
	HandoverKey
	Followers []storedFollower `json:"Followers"`
}

const handoverVersion = 1

type storedFollower struct {
	follower
	HasBetween bool `json:"HasBetween"`
	HasAfter   bool `json:"HasAfter"`
}

// WriteHandover writes the file. recent has the blocks written since the last view, as the stopped engine has left
// them.
func (fs *Followers) WriteHandover(path string, h HandoverKey, recent *grains.Set) error {
	head, sets := handoverHeader{Version: handoverVersion, HandoverKey: h}, []*grains.Set{recent}
	for _, f := range fs.all {
		head.Followers = append(head.Followers, storedFollower{*f, f.between != nil, f.after != nil})
		sets = append(sets, f.between, f.after)
	}
	file, err := handoverFile.Open(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	sum := crc32.NewIEEE()
	out := io.MultiWriter(file, sum)
	err = protocol.Send(out, head)
	for _, s := range sets {
		if err == nil && s != nil {
			err = s.Write(out)
		}
	}
	if err == nil {
		_, err = file.Write(sum.Sum(nil))
	}
	return errors.Join(err, file.Close()) // The next daemon rejects a truncated file.
}

// A Handover is an open file of WriteHandover. It has been unlinked, so that no later daemon can find it.
type Handover struct{ file *os.File }

// Claim opens and unlinks the handover file at path. It has to be called before anything is written to the volume's
// disk, so that a crash cannot leave a stale file behind.
func Claim(path string) (*Handover, error) {
	file, err := handoverFile.Open(path, os.O_RDONLY, 0)
	if err != nil {
		return nil, err
	}
	if err := os.Remove(path); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return &Handover{file}, nil
}

// Close frees the file.
func (b *Handover) Close() error { return b.file.Close() }

// Load returns the followers, and the set of recent writes that the new engine continues. It fails if the file is from
// another disk or format version, is too old, or is corrupt.
func (b *Handover) Load(now HandoverKey) (fs Followers, recent *grains.Set, err error) {
	r := bufio.NewReaderSize(b.file, protocol.MaxMessage)
	var head handoverHeader
	if err := protocol.Receive(r, &head); err != nil {
		return Followers{}, nil, err
	}
	if age := now.At - head.At; head.Version != handoverVersion || head.Disk != now.Disk || head.Size != now.Size || age < 0 || age > handoverLifetime {
		return Followers{}, nil, errors.New("they are of another disk or release, or too old")
	}
	read := func(isThere bool) (s *grains.Set) {
		if isThere && err == nil {
			s, err = grains.Read(r, now.Size)
		}
		return s
	}
	recent = read(true)
	for _, f := range head.Followers {
		f.between = read(f.HasBetween)
		f.after = read(f.HasAfter)
		fs.all = append(fs.all, &f.follower)
	}
	if err == nil {
		err = b.verifyChecksum(r)
	}
	if err != nil {
		return Followers{}, nil, err
	}
	return fs, recent, nil
}

// verifyChecksum verifies the CRC that follows the sets. A lost bit would keep a changed block out of backups.
func (b *Handover) verifyChecksum(rest io.Reader) error {
	want, err := io.ReadAll(io.LimitReader(rest, crc32.Size+1))
	if err != nil || len(want) == 0 {
		return err
	}
	sum := crc32.NewIEEE()
	end, err := b.file.Seek(0, io.SeekEnd)
	if err == nil && len(want) == crc32.Size {
		_, err = io.Copy(sum, io.NewSectionReader(b.file, 0, end-crc32.Size))
	}
	if err == nil && !bytes.Equal(sum.Sum(nil), want) {
		err = handoverFile.Refuse(b.file.Name(), errors.New("its checksum is wrong"))
	}
	return err
}
