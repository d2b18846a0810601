package node

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/node/bind"
	"github.com/urbd/urbd/internal/ondisk/lastknown"
	"github.com/urbd/urbd/internal/stored"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
	"github.com/urbd/urbd/replication/unit"
)

// noteSize stores the size of a backing device with internal meta data. If the device grows while it is
// detached, the next attach looks for the meta data at the stored size. The note has to be renewed after
// each move of the meta data, because an older note would lead to a superblock that is long out of date.
func (r *resource) noteSize(v *volume, b *bind.Backing) {
	dir := r.n.cfg.VarLib
	n, ok := lastknown.Of(b.MD, b.Data.Path())
	if dir == "" || !ok {
		return
	}
	if _, err := lastknown.Read(int(v.minor), dir); stored.IsRefused(err) {
		r.log.Warn().EmbedObject(markOfDamage(err)).Err(errors.Unwrap(err)).Uint32("volume", v.number).
			Msgf("the note of the disk's size, %s, is written anew", lastknown.File(dir, int(v.minor)))
	}
	if err := n.Write(dir, int(v.minor)); err != nil {
		r.log.Warn().Err(err).Uint32("volume", v.number).Msg("the size of the backing device could not be noted")
	}
}

// findMeta serves as bind.Place.Find. It is called when the meta data are not where they belong, as
// happens if the device has grown or shrunk since it was last attached.
func (r *resource) findMeta(v *volume, c *control.DiskConf, at mdfile.Location, why error) (*mdfile.File, error) {
	if c.MetaDev != c.BackingDev {
		return nil, internalInstead(c, why)
	}
	n, err := lastknown.Read(int(v.minor), r.n.cfg.VarLib)
	if err != nil {
		return nil, lastknown.WithoutNote(why, err)
	}
	f, err := n.Find(at, c.BackingDev, why)
	if err != nil {
		return nil, err
	}
	r.log.Info().Uint32("volume", v.number).Uint64("from", f.Capacity).Uint64("to", at.Capacity).Msg("the backing device has grown: its meta data move to the end")
	if f.Super.RoomLimit == 0 && v.offersChecksums.Load() { // No program can have used room that the meta data have not made way for.
		f.Super.RoomLimit = f.Layout.MaxData
		if checksums := f.StoredChecksums(); checksums != nil {
			f.Super.RoomLimit = unit.SectorsOf(checksums.Start)
		}
	}
	f.Super.HasSpareRoom = false // Whoever enlarges a disk wants its room to be used.
	return lastknown.Move(f, at.Capacity)
}

// internalInstead improves the error why, which says that an external meta-data device has no meta data.
// The backing device may still have internal meta data, from before the configuration was changed.
func internalInstead(c *control.DiskConf, why error) error {
	f, err := os.Open(c.BackingDev)
	if err != nil {
		return why
	}
	defer f.Close()
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return why
	}
	if _, err := mdfile.Open(mdfile.Location{Device: f, Placement: md.Internal, Capacity: uint64(size)}); err != nil {
		return why
	}
	return &md.Error{Problem: md.Invalid, Detail: fmt.Sprintf("%s has none, but %s has its own, at its end: write 'meta-disk internal;' to go on with them", c.MetaDev, c.BackingDev)}
}
