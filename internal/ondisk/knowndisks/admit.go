package knowndisks

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
)

// This file decides, before each attach, whether a disk is the right one for its volume. It compares the disk with this
// node's notes, the small files that say which disk each volume had last. A note has the stamp, which is the device
// UUID in the meta data, and the identity, which is a lasting name of the disk such as its WWID. It may also have
// samples, which are checksums of a few blocks. A clone has the stamp of its origin, but another identity.

// A Candidate is a disk that is about to be attached to a volume.
type Candidate struct {
	Volume Volume
	Minor  uint32

	Path, MetaPath string      // They are equal for internal meta data.
	Data, Meta     Identity    // Those of the two paths.
	Disk           io.ReaderAt // The data disk.
	MetaData       *mdfile.File

	IsInFstab bool // A boot mounts the data disk directly.

	// HalfRestored is the stamp by which the record of an unfinished restore knows the volume's data, or 0.
	HalfRestored uint64

	// HasDisk reports whether another volume has a disk attached now. That disk is not the candidate.
	HasDisk func(Volume) bool
}

func (c *Candidate) external() bool { return c.MetaPath != c.Path }

// isNew reports whether the meta data are as create-md has left them. drbdadm keeps the stamp when it makes new ones.
func (c *Candidate) isNew() bool {
	sb := &c.MetaData.Super
	return sb.EffectiveSize == 0 || sb.Version == md.V09 && sb.NodeID < 0 && sb.CurrentUUID == md.JustCreated
}

// AcceptedStamp returns the stamp by which an administrator says that the disk at a path is right for a volume.
// It holds for that volume and path only, and the attach replaces it.
func AcceptedStamp(resource string, volume uint32, path string) uint64 {
	sum := sha256.Sum256(fmt.Appendf(nil, "accept-disk\x00%s\x00%d\x00%s", resource, volume, path))
	return acceptedMark<<48 | binary.BigEndian.Uint64(sum[:])>>16
}

// acceptedMark is the upper 16 bits of every accepted stamp, and of no stamp that an attach draws.
const acceptedMark = 0xacce

// Refusal says why a disk is not the one that a volume should have.
type Refusal struct {
	Volume Volume
	Why    string
	Kind   Kind
}

// Kind is the kind of a Refusal. It decides how an administrator can go on.
type Kind int

// These are the kinds of refusals.
const (
	OtherDisk     Kind = iota // The volume had another disk.
	OfOtherVolume             // The disk belongs to another volume, whose data a resync would destroy.
	Written                   // Something else has written to the volume's disk.
	MaybeWritten              // The volume's disk has probably been mounted directly. The administrator may know better.
	DamagedNote               // It is not known which disk the volume had, or whose disk this is.
)

func (r *Refusal) Error() string { return r.Why }

// An Admission lets a disk be attached.
type Admission struct {
	// Stamp is the device UUID that the attach has to store in the superblock.
	Stamp uint64
	// Former is the other resource whose volume had these data on this node, or "". IsRecognised says that it had the same
	// stamp and minor, as after a rename in the configuration. Otherwise an administrator has accepted the disk.
	Former       string
	IsRecognised bool
	// IsNewcomer says that the volume's name is known with other meta data and another minor, so that it may be another resource's.
	IsNewcomer bool

	book     *Book
	note     note
	obsolete []*note // Their meta data are now the candidate's.
	taken    []*note // Their data disk is now the candidate's.
}

// Admit decides whether a disk may be attached. It changes nothing. An error is a *Refusal, or comes from reading the disk.
func (b *Book) Admit(c *Candidate) (*Admission, error) {
	sb := &c.MetaData.Super
	now := note{volume: c.Volume, Minor: c.Minor, Stamp: sb.DeviceUUID, Path: c.Path, Data: c.Data, Meta: c.Meta,
		External: c.external(), Sectors: uint64(sb.EffectiveSize), Slots: sb.MaxPeers}
	if index := c.MetaData.Placement; index > 0 { // One meta disk may serve several volumes.
		now.Meta = c.Meta.part(fmt.Sprint("index ", int(index)))
	}
	own := b.read(c.Volume)
	j := checker{Candidate: c, now: &now, hasNote: own != nil}
	wasAccepted := now.Stamp>>48 == acceptedMark // That has overwritten the stamp, and may have been meant for another disk.
	if own != nil && own.damage == nil && (own.Stamp == now.Stamp || wasAccepted && own.Meta.compare(now.Meta) == same) {
		j.previous = own
	}
	if !j.isAsBefore() {
		for _, n := range b.find(func(n *note) bool {
			return n.volume != c.Volume && (n.damage != nil || n.Stamp == now.Stamp || j.sharesDisk(n))
		}) {
			if n.damage == nil {
				j.others = append(j.others, n)
			} else if !c.HasDisk(n.volume) {
				j.damaged = n
			}
		}
		j.findPreviousName()
	}
	isAccepted := now.Stamp == AcceptedStamp(c.Volume.Resource, c.Volume.Number, c.Path)
	if !isAccepted && !c.isNew() {
		if err := cmp.Or(j.check(), j.checkDamage(own)); err != nil {
			return nil, err
		}
	}
	if !c.isNew() {
		known := j.previous
		if known == nil && isAccepted { // The disk has no identity, and has lost its stamp.
			known = own
		}
		if err := j.checkSamples(known, isAccepted); err != nil {
			return nil, err
		}
	}
	a := &Admission{book: b}
	stampIsShared := a.findObsoleteNotes(&j)
	for _, n := range a.obsolete {
		if n.volume.Resource != c.Volume.Resource && !c.isNew() && !a.IsRecognised {
			a.Former, a.IsRecognised = n.volume.Resource, n == j.previous
		}
	}
	a.IsNewcomer = c.isNew() && own != nil && own.damage == nil && own.Minor != c.Minor && !j.sharesDisk(own)
	if j.previous != nil {
		now.Written = j.previous.Written
	}
	// A clone gets a stamp of its own. Meta data that now serve another data disk get one too, so that the old note
	// cannot refuse that disk later if the note cannot be rewritten.
	hasOtherData := j.previous != nil && now.External && j.previous.Data.compare(now.Data) == different
	if wasAccepted && j.previous != nil { // They are the same meta data, and the record of a restore knows them by their stamp.
		now.Stamp, wasAccepted = j.previous.Stamp, false
	}
	wasHalfRestored := c.HalfRestored != 0 && (own == nil || own.damage != nil || own.Stamp == c.HalfRestored)
	switch {
	case wasHalfRestored && (wasAccepted || hasOtherData) && !stampIsShared && !c.isNew():
		now.Stamp = c.HalfRestored // A copy of half-restored data is half restored too, and a new stamp would hide that.
	case now.Stamp == 0 || wasAccepted || stampIsShared || hasOtherData:
		now.Stamp = newStamp()
	}
	a.Stamp, a.note = now.Stamp, now
	return a, nil
}

func newStamp() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // It never fails.
	return binary.BigEndian.Uint64(b[:])>>1 | 1
}

// findObsoleteNotes finds the notes of other volumes that the attach makes wrong. It returns true if a note remains
// that has the candidate's stamp.
func (a *Admission) findObsoleteNotes(j *checker) (stampIsShared bool) {
	for _, n := range j.others {
		isAway := !j.HasDisk(n.volume)
		meta := n.Meta.compare(j.now.Meta)
		if isAway && (meta == same || n == j.previous && meta != different) {
			a.obsolete = append(a.obsolete, n)
			continue
		}
		if isAway && n.Data.compare(j.now.Data) == same {
			a.taken = append(a.taken, n)
		}
		stampIsShared = stampIsShared || n.Stamp == j.now.Stamp
	}
	return stampIsShared
}

// Remember notes that the disk has been attached, with the stamp in its superblock.
func (a *Admission) Remember() error {
	var errs []error
	for _, n := range a.obsolete {
		errs = append(errs, a.book.remove(n.volume))
	}
	for _, n := range a.taken {
		n.TakenBy = a.note.volume.String()
		errs = append(errs, a.book.write(*n))
	}
	return errors.Join(append(errs, a.book.write(a.note))...)
}

// checker compares a candidate with the notes.
type checker struct {
	*Candidate
	now      *note   // The note that the candidate would get.
	hasNote  bool    // The volume has had a disk before, this one or another.
	previous *note   // The volume's note, also under an earlier name, if it is about the candidate's meta data.
	others   []*note // The notes of other volumes that have the candidate's stamp or one of its disks.
	damaged  *note   // The damaged note of another volume, whose disk the candidate may be.
}

// checkDamage refuses meta data that have been used, if a damaged note may have refused them. own is the volume's note.
func (j *checker) checkDamage(own *note) error {
	doubt := fmt.Sprint("whether it is the disk of ", j.Volume)
	if own == nil || own.damage == nil {
		if own = j.damaged; own == nil || j.previous != nil {
			return nil
		}
		doubt = fmt.Sprint("whether it belongs to ", own.volume)
	}
	return &Refusal{j.Volume, fmt.Sprintf("%s is not attached, because it is not known %s. The note %s cannot be used: %v",
		j.Path, doubt, own.damage.Path, own.damage.Why), DamagedNote}
}

// isAsBefore reports whether the volume's note describes the candidate, so that no other note matters.
func (j *checker) isAsBefore() bool {
	p := j.previous
	return p != nil && p.TakenBy == "" && p.Data.compare(j.now.Data) != different && p.Meta.compare(j.now.Meta) != different
}

func (j *checker) sharesDisk(n *note) bool {
	return n.Data.compare(j.now.Data) == same || n.Meta.compare(j.now.Meta) == same
}

// findPreviousName recognises a volume that was renamed in the configuration while it was down, or whose node has another
// id. A volume that is still configured has a minor of its own, so the same minor means that the old name is gone.
func (j *checker) findPreviousName() {
	i := slices.IndexFunc(j.others, func(n *note) bool {
		return n.Stamp == j.now.Stamp && (n.Minor == j.Minor || n.volume.Resource == j.Volume.Resource && n.volume.Number == j.Volume.Number)
	})
	if !j.hasNote && i >= 0 {
		j.previous = j.others[i]
	}
}

// check refuses meta data that have been used, if they or the data disk are not the volume's.
func (j *checker) check() error {
	if j.previous == nil {
		return j.checkOwner()
	}
	why, err := j.whyOtherData()
	switch {
	case err != nil:
		return fmt.Errorf("compare %s with the disk that %v had: %w", j.Path, j.Volume, err)
	case why == "":
		return j.checkMounts(j.previous)
	}
	if err := j.checkOwner(); err != nil { // That reason is more helpful.
		return err
	}
	return &Refusal{Volume: j.Volume, Why: why}
}

// checkOwner refuses a disk that is known as another volume's. A clone of such a disk is not.
func (j *checker) checkOwner() error {
	for _, n := range j.others {
		if n == j.previous || j.HasDisk(n.volume) {
			continue
		}
		if path := j.diskOf(n); path != "" {
			return &Refusal{j.Volume, fmt.Sprintf("%s is not the disk of %v: this node knows it as the disk of %v", path, j.Volume, n.volume), OfOtherVolume}
		}
	}
	return nil
}

// diskOf returns the path of the candidate's disk that belongs to the volume of n, or "" if neither does.
func (j *checker) diskOf(n *note) string {
	hasStamp, meta := n.Stamp == j.now.Stamp, n.Meta.compare(j.now.Meta)
	// Without an identity, the disk of the other volume looks like a clone of it. It counts as a clone only for a
	// new volume, and under another path.
	mayBeOrigin := meta == unknown && (j.hasNote || n.Path == j.Path)
	switch {
	case hasStamp && (meta == same || mayBeOrigin):
		return j.MetaPath
	case j.external() && n.TakenBy == "" && n.Data.compare(j.now.Data) == same:
		return j.Path
	}
	return ""
}

// whyOtherData returns why the data disk is not the one that the meta data describe, or "" if nothing says so.
func (j *checker) whyOtherData() (string, error) {
	p := j.previous
	data := p.Data.compare(j.now.Data)
	if p.TakenBy != "" && data == same {
		return fmt.Sprintf("%s was the disk of %v, but %s has used it since", j.Path, j.Volume, p.TakenBy), nil
	}
	if !j.external() {
		return "", nil
	}
	hasSamples := p.Contents != nil && p.Contents.Meta == metaStateOf(j.MetaData)
	found := undecided
	if hasSamples {
		var err error
		if found, err = compareSamples(j.Disk, p.Contents.Samples); err != nil {
			return "", err
		}
	}
	// If the meta disk is another one too, both have been copied, restored from snapshots or moved together.
	isCopiedWithMeta := p.Meta.compare(j.now.Meta) == different
	other := fmt.Sprintf("%s is not the disk that %v had below the meta data on %s", j.Path, j.Volume, j.MetaPath)
	switch {
	case found == emptied:
		return other + ": it is empty where that disk had data", nil
	case data != different || found == equal || isCopiedWithMeta:
		return "", nil
	case found == changed:
		return other + ": it has other data", nil
	case hasSamples:
		return other + ", and that disk had too few data to tell a copy of it from an empty disk", nil
	}
	return other + ". A copy cannot be recognised, because that disk was not detached in order, or the meta data have changed since", nil
}
