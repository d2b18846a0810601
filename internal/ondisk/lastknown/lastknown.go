// Package lastknown records how large a device was when its internal meta data were last seen at its end. After the
// device has grown, the meta data are found at that old end, so that nobody takes the device for a blank one.
//
//	daemon, urbdmeta: attach, resize, create-md ... -> Note.Write
//	daemon, urbdmeta: nothing at the end of the device -> Read -> Note.Find -> File.Move
package lastknown

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"strconv"
	"strings"

	"github.com/urbd/urbd/internal/ondisk/signature"
	"github.com/urbd/urbd/internal/pattern"
	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/internal/stored"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
)

// Note is what is remembered of the device of a minor. On disk it has DRBD's
// format (drbd-minor-N.lkbd), and then a line with a checksum, which DRBD does not read.
type Note struct {
	Size   uint64 // bytes
	Device string
	UUID   uint64 // The device UUID, or 0 if the meta data had none.
}

// Of returns the note about the meta data f on a device. ok is false for external meta data, whose position does not
// depend on the size.
func Of(f *mdfile.File, device string) (n Note, ok bool) {
	return Note{f.Capacity, device, f.Super.DeviceUUID}, f.Placement == md.Internal || f.Placement == md.FlexInternal
}

// File returns the path of the note of minor in dir.
func File(dir string, minor int) string {
	return statefile.DiskSize.Path(dir, minor)
}

// Write replaces the note of minor in dir, and makes the new note stable. It writes nothing if the note is unchanged,
// as it is at nearly every attach.
func (n Note) Write(dir string, minor int) error {
	text := fmt.Sprintf("%d\t%s\n", n.Size, n.Device)
	if n.UUID != 0 {
		text += fmt.Sprintf("uuid:\t%016X\n", n.UUID)
	}
	file := stored.WithLine([]byte(text))
	if noteFile.Has(File(dir, minor), file) {
		return nil
	}
	return noteFile.WriteBytes(File(dir, minor), file)
}

var noteFile = stored.Kind{Limit: 8 << 10, Next: "Remove it. If the disk has grown since its last attach, make it as small again for one attach"}

var noteLines = pattern.Lazy(`^([0-9]{1,19})\t([^\n\t]+)\n(?:uuid:\t([0-9A-Fa-f]{1,16})\n)?$`)

// Read returns the note of minor in the first of dirs that has one. The error is fs.ErrNotExist or a *stored.Error.
func Read(minor int, dirs ...string) (n Note, _ error) {
	for _, dir := range dirs {
		text, err := noteFile.ReadLines(File(dir, minor))
		if stored.IsRefused(err) {
			return n, err
		} else if err != nil {
			continue
		}
		fields := noteLines().FindStringSubmatch(string(text))
		if fields == nil {
			return n, noteFile.Refuse(File(dir, minor), errors.New("it does not have just a size, a device and a UUID"))
		}
		n.Device = fields[2]
		n.Size, _ = strconv.ParseUint(fields[1], 10, 64) // The pattern admits only numbers that fit.
		n.UUID, _ = strconv.ParseUint(cmp.Or(fields[3], "0"), 16, 64)
		return n, nil
	}
	return n, fs.ErrNotExist
}

// WithoutNote returns the error for a device that has no meta data at its end (why) and whose note could not be read
// (noNote). If the note is damaged, the error says so, because the device may have grown and must not be taken for a
// blank one.
func WithoutNote(why, noNote error) error {
	bad, ok := errors.AsType[*md.Error](why)
	if !ok || !stored.IsRefused(noNote) {
		return why
	}
	withNote := *bad
	withNote.Detail = strings.TrimPrefix(fmt.Sprintf("%s; the disk may have grown, and the note of its last size is of no help. %v", bad.Detail, noNote), "; ")
	return &withNote
}

// A UUIDError says that the meta data at the noted position belong to another device.
type UUIDError struct{ Noted, Found uint64 }

func (e *UUIDError) Error() string {
	return fmt.Sprintf("Last known and found uuid differ!?\n%016X != %016X", e.Noted, e.Found)
}

// Find looks for the meta data at the position where the note says that the device ended. p is the present position,
// which has none, and why is the error that said so. Find returns why if the note does not help. A device that is
// smaller than noted has lost its end, and Find returns an *md.Error of the kind Shrunk.
func (n Note) Find(p mdfile.Location, device string, why error) (*mdfile.File, error) {
	bad, isBad := errors.AsType[*md.Error](why)
	if !isBad || bad.Problem == md.UnknownFeature || p.Placement != md.Internal && p.Placement != md.FlexInternal {
		return nil, why
	}
	if n.Size > p.Capacity && n.Device == device {
		return nil, &md.Error{Problem: md.Shrunk, Detail: fmt.Sprintf(
			"%s has %d bytes. It had %d when its meta data were last seen, at its end: make it that large again", device, p.Capacity, n.Size)}
	}
	if n.Size >= p.Capacity {
		return nil, why
	}
	was := p
	was.Capacity = n.Size
	f, err := mdfile.Open(was)
	if bad, ok := errors.AsType[*md.Error](err); ok && bad.Problem != md.UnknownFeature {
		return nil, why
	}
	if err == nil && n.UUID != 0 && n.UUID != f.Super.DeviceUUID {
		return f, &UUIDError{n.UUID, f.Super.DeviceUUID}
	}
	return f, err
}

// Move takes f, which Find returned, to the end of its device of capacity bytes.
// It refuses if a file system has taken that place since.
func Move(f *mdfile.File, capacity uint64) (*mdfile.File, error) {
	if err := CheckEndIsFree(f); err != nil {
		return nil, err
	}
	return f.Move(capacity)
}

// CheckEndIsFree refuses if a file system reaches beyond the data area of f, whose device
// has grown: the new end of the device may then hold its data.
func CheckEndIsFree(f *mdfile.File) error {
	found, _, err := signature.Read(f.Device, f.Capacity)
	if err != nil {
		return err
	}
	if found.Bytes > f.Layout.MaxData.Bytes() {
		return fmt.Errorf("the meta data stay where the device ended when it had %d bytes: a %s of %d bytes reaches to where they belong", f.Capacity, found.Name, found.Bytes)
	}
	return nil
}
