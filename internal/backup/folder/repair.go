package folder

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strconv"
	"time"

	"github.com/urbd/urbd/internal/backup/block"
	"github.com/urbd/urbd/internal/backup/confined"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/pattern"
)

// This file implements "urbdadm backup --repair" for a folder whose catalog, the table of contents, is lost or corrupt.
// Each backup has a subfolder with enough to list it again: a record (state.json), and the heads, which are empty qcow2
// images that name the layers with the blocks. The field Folder of a record is no path, but the ID of the catalog.

// asideDir begins the name of the folder that receives the corrupt catalog, and all files that a repair cannot list. So
// a repair deletes nothing.
const asideDir = "unlisted"

var headName = pattern.Lazy(`^volume([0-9]{1,5})\.qcow2$`)

// repair rebuilds the catalog from the folders of the backups.
func repair(dir *confined.Dir, resource string) error {
	if dir.Lacks(layersDir) {
		return model.ErrNoCatalog
	}
	l, err := takeLease(dir)
	if err != nil {
		return err
	}
	defer l.release()
	c, err := readCatalog(dir)
	if err == nil {
		err = c.checkAgainst(dir)
		// If the successor of the newest listed backup has a subfolder, the catalog is out of date.
		if next, _ := c.unlistedNext(dir); next != nil {
			err = model.ErrDamaged
		}
	}
	if err == nil {
		return errors.New(catalogFile + " is intact, and needs no repair. The next backup replaces corrupt blocks")
	} else if !errors.Is(err, model.ErrDamaged) && !errors.Is(err, model.ErrNoCatalog) {
		return err
	}
	c, isRetentionKnown, err := rebuild(dir, resource)
	if err != nil {
		return err
	}
	if err := c.check(); err != nil {
		return damaged("%v. Choose another folder for new backups; qemu-img can read the backups in this one", err)
	}
	// The lost retention policy may have kept more than the one that was recovered, so the backups that the recovered
	// policy would delete are pinned. If no policy was recovered, all backups are pinned.
	kept := c.Retention.Kept(c.Backups)
	for _, s := range c.Backups {
		if !isRetentionKnown || !kept[s.Number] {
			if err := createMarker(dir, pinName(&s, model.UserPin)); err != nil {
				return err
			}
		}
	}
	if err := c.readMarkers(dir); err != nil {
		return err
	}
	if err := c.setAside(dir); err != nil {
		return err
	}
	return c.write(dir)
}

// rebuild returns a new catalog that lists each backup whose files open. The retention policy is known if the newest
// backup still has its record.
func rebuild(dir *confined.Dir, resource string) (c *catalog, isRetentionKnown bool, _ error) {
	names, err := dir.List(".")
	if err != nil {
		return nil, false, err
	}
	var records []record
	for _, name := range names {
		if r, err := recordOf(dir, name, resource); err == nil {
			records = append(records, r)
		} else if !isDamage(err) {
			return nil, false, err
		}
	}
	slices.SortFunc(records, func(a, b record) int { return cmp.Compare(a.Backup.Number, b.Backup.Number) })
	records = slices.CompactFunc(records, func(a, b record) bool { return a.Backup.Number == b.Backup.Number })
	// The catalog counts as checked against the files (IsTrusted), and new backups are verified by reading them back.
	c = &catalog{Format: plainFormat, ID: rand.Text(), Retention: model.DefaultRetention, IsTrusted: true, ReadBack: readBack{IsOn: true}}
	for _, r := range records {
		if err := c.adopt(dir, r.Backup, r.Folder == ""); err != nil && !isDamage(err) {
			return nil, false, err
		}
		if isRetentionKnown = r.Folder != ""; isRetentionKnown {
			c.ID, c.Retention = r.Folder, r.Retention
		}
	}
	return c, isRetentionKnown, nil
}

// recordOf reads the record in a backup's subfolder. If the record is missing or corrupt, recordOf makes one from the
// subfolder's name and the heads. Such a record has no checksums, and the caller recognises it by its empty Folder.
func recordOf(dir *confined.Dir, name, resource string) (r record, _ error) {
	files, err := dir.List(name)
	if err != nil {
		files = nil // It is no folder of a backup.
	}
	files = slices.DeleteFunc(files, func(file string) bool { return !headName().MatchString(file) })
	if len(files) == 0 {
		return r, damaged("%s has no heads", name)
	}
	if err := readStored(dir, recordKind, name+"/"+recordFile, &r); err == nil || !errors.Is(err, model.ErrDamaged) && !errors.Is(err, fs.ErrNotExist) {
		return r, err
	}
	if !backupName().MatchString(name) {
		return r, fmt.Errorf("nothing tells which backup %q is. Give that folder its first name again, or move it elsewhere", name)
	}
	s := &r.Backup
	s.Number, s.Resource = numberOf(name), resource
	if s.Time, err = time.Parse("2006-01-02T150405Z", name[:18]); err != nil {
		return r, damaged("%v", err)
	}
	for _, file := range files {
		h, err := readHeader(dir, name+"/"+file)
		match := backedBy().FindStringSubmatch(h.Backing)
		if err != nil || match == nil {
			return r, cmp.Or(asDamage(file, err), damaged("%s stands on no layer", file))
		}
		number, _ := strconv.Atoi(headName().FindStringSubmatch(file)[1]) // It has only digits.
		s.Volumes = append(s.Volumes, model.Volume{Number: number, Size: h.Size, Layer: match[1]})
	}
	slices.SortFunc(s.Volumes, func(a, b model.Volume) int { return cmp.Compare(a.Number, b.Number) })
	return r, nil
}

// adopt lists a backup and its layers, if all of them open. The layers get no stamp, the note of how their files looked
// when they were last known to be intact. The next backup therefore verifies them.
func (c *catalog) adopt(dir *confined.Dir, s model.Backup, needsChecksums bool) error {
	var found []layer
	for i := range s.Volumes {
		v := &s.Volumes[i]
		layers, err := openChain(dir, v.Layer)
		if err != nil {
			return err
		}
		if needsChecksums {
			v.Checksum, err = layers.sum()
		}
		for _, l := range slices.Backward(layers) {
			info, statErr := l.data.Stat()
			if err = cmp.Or(err, statErr); err == nil {
				found = append(found, layer{Name: l.Name, Parent: l.Parent, Hashes: l.Hashes, Length: info.Size()})
			}
		}
		layers.close()
		if err != nil {
			return err
		}
	}
	for _, l := range found {
		c.putLayer(l)
		c.LastLayer = max(c.LastLayer, layerNumber(l.Name))
	}
	c.Resource, c.Backups = s.Resource, append(c.Backups, s)
	return nil
}

// sum returns the exclusive or of the stored hashes of all blocks.
func (c chain) sum() (sum block.Hash, err error) {
	var hashes [block.PerBatch]block.Hash
	err = c.walk(0, c.blocks(), func(p piece) (err error) {
		if !p.IsZero {
			err = p.layer.readHashes(hashes[:p.Count], p.at)
			sum.Toggle(hashes[:p.Count]...)
		}
		return err
	})
	return sum, err
}

// setAside moves the old catalog, and all files that the new one does not list, into a new subfolder. The cleanup of
// the next backup (sweep) would delete them otherwise.
func (c *catalog) setAside(dir *confined.Dir) error {
	aside := asideDir + "-" + rand.Text()[:6]
	if err := errors.Join(dir.Mkdir(aside), dir.Mkdir(aside+"/"+layersDir)); err != nil {
		return err
	}
	unlisted, err := c.unlisted(dir)
	if err != nil {
		return err
	}
	if !dir.Lacks(catalogFile) {
		unlisted = append(unlisted, catalogFile)
	}
	for _, path := range unlisted {
		if err := dir.Rename(path, aside+"/"+path); err != nil {
			return err
		}
	}
	return errors.Join(dir.Sync(aside+"/"+layersDir), dir.Sync(aside), dir.Sync(layersDir), dir.Sync("."))
}
