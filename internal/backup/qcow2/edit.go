package qcow2

import (
	"bytes"
	"encoding/binary"
	"fmt"
)

// This file changes an image. Clusters are only ever appended to the file, so the file's length after the last finished
// edit separates valid clusters from those of an interrupted edit. The caller stores that length, and passes it to
// Edit.

// Create begins an image in an empty file. The image is whole after Flush.
func Create(file File, h Header) *Image {
	return &Image{Header: h, file: file, clusters: firstFree, table: -1, pageNumber: -1}
}

// Edit opens an image for changes. length is what Length has returned after the last edit that was finished.
//
// An edit that was interrupted may have left any of its writes in the file. It can be repeated, with the same calls of Set in
// the same order: each then takes the same cluster as before, so none is lost and none is taken twice. For any other edit,
// call Cut or Undo first.
func Edit(file File, length int64) (*Image, error) {
	im, err := Open(file)
	if err != nil {
		return nil, err
	}
	im.clusters = max(length/ClusterSize, firstFree)
	im.counted = im.clusters
	return im, nil
}

// isLeftOver reports whether a file offset lies in a cluster that only an interrupted edit has allocated.
func (im *Image) isLeftOver(at int64) bool { return at/ClusterSize >= im.clusters }

// Length is that of the file after Flush, in bytes.
func (im *Image) Length() int64 {
	if im.clusters == firstFree {
		return (l1Cluster + im.l1Clusters()) * ClusterSize
	}
	return im.clusters * ClusterSize
}

// Grow makes the image at least size bytes large.
func (im *Image) Grow(size int64) { im.Size = max(im.Size, size) }

func (im *Image) takeCluster() (at int64) {
	if im.clusters%countsPerPage == 0 {
		im.clusters++ // This cluster is for the reference counts.
	}
	im.clusters++
	return (im.clusters - 1) * ClusterSize
}

// Set declares that some blocks of a cluster have data and others are zeroes, and leaves the rest as it is. The caller writes
// the data at the offset that the returned entry has.
func (im *Image) Set(cluster int64, data, zero uint32) (Entry, error) {
	if cluster*ClusterSize >= im.Size || data&zero != 0 {
		panic(fmt.Sprintf("qcow2: cluster %d of %d bytes gets data %#x and zeroes %#x", cluster, im.Size, data, zero))
	}
	e, err := im.Entry(cluster)
	if err != nil {
		return e, err
	}
	if im.tableAt == 0 {
		im.tableAt = im.takeCluster()
		if _, err := im.file.WriteAt(binary.BigEndian.AppendUint64(nil, uint64(im.tableAt)|isOnlyUse), l1At+im.table*8); err != nil {
			return e, err
		}
	}
	if e.At == 0 && data != 0 {
		e.At = im.takeCluster()
	}
	e.Data, e.Zero = e.Data&^zero|data, e.Zero&^data|zero
	im.put(cluster, e)
	return e, nil
}

// put changes an entry of the present page.
func (im *Image) put(cluster int64, e Entry) {
	b, word := im.page[cluster%pageEntries*entrySize:], uint64(e.At)
	if e.At != 0 {
		word |= isOnlyUse
	}
	binary.BigEndian.PutUint64(b, word)
	binary.BigEndian.PutUint32(b[8:], e.Zero)
	binary.BigEndian.PutUint32(b[12:], e.Data)
	im.isDirty = true
}

func (im *Image) storePage() error {
	if !im.isDirty {
		return nil
	}
	_, err := im.file.WriteAt(im.page[:], im.pageAt(im.pageNumber))
	im.isDirty = err != nil
	return err
}

// Cut rolls back an interrupted edit that has only appended blocks from the given one on.
func (im *Image) Cut(block int64) error {
	first := block / ClusterBlocks
	if err := im.load(first); err != nil {
		return err
	}
	nextTable := im.table
	if im.tableAt != 0 {
		nextTable++
	}
	for cluster := first; cluster < nextTable*tableEntries; cluster++ {
		e, err := im.Entry(cluster)
		if err != nil {
			return err
		}
		kept := uint32(1)<<max(block-cluster*ClusterBlocks, 0) - 1
		im.put(cluster, Entry{e.At, e.Data & kept, e.Zero & kept})
	}
	lastCounts := (im.clusters - 1) / countsPerPage
	for _, stale := range []struct{ at, length int64 }{
		{l1At + nextTable*8, (im.l1Clusters()*ClusterSize/8 - nextTable) * 8},
		{countTableAt, ClusterSize},
		{countsAt(lastCounts), ClusterSize},
	} {
		if _, err := im.file.WriteAt(make([]byte, max(stale.length, 0)), stale.at); err != nil {
			return err
		}
	}
	return im.Flush()
}

// Undo takes back the clusters that an interrupted edit has taken, so that another edit may follow. It needs no room. Each
// block that the edit has set may have any content afterwards. Call Grow before, as the edit did, and Flush afterwards.
func (im *Image) Undo() error {
	if err := im.file.Truncate(im.Length()); err != nil {
		return err
	}
	for table := range im.l1Entries() {
		if err := im.load(table * tableEntries); err != nil {
			return err
		}
		if im.tableAt == 0 {
			if err := im.erase(l1At+table*8, 8); err != nil {
				return err
			}
			continue
		}
		for cluster := table * tableEntries; cluster < (table+1)*tableEntries; cluster++ {
			e, err := im.Entry(cluster)
			if err != nil {
				return err
			}
			if at, _ := decodeOffset(im.page[cluster%pageEntries*entrySize:]); at != e.At {
				im.put(cluster, e)
			}
		}
	}
	if err := im.erase(countTableAt, ClusterSize); err != nil {
		return err
	}
	return im.erase(countsAt((im.clusters-1)/countsPerPage), ClusterSize)
}

// erase writes zeroes over those pages of a range that have anything else, and so fills no hole.
func (im *Image) erase(at, length int64) error {
	page, zeroes := make([]byte, min(length, pageSize)), make([]byte, min(length, pageSize))
	for end := at + length; at < end; at += pageSize {
		err := readOrZero(im.file, page, at)
		if err == nil && !bytes.Equal(page, zeroes) {
			_, err = im.file.WriteAt(zeroes, at)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// countsAt returns the offset of a block of reference counts.
func countsAt(number int64) int64 { return max(number*countsPerPage, firstCounts) * ClusterSize }

// Flush writes all that is still in memory. It is for the caller to make the file durable.
func (im *Image) Flush() error {
	if err := im.storePage(); err != nil {
		return err
	}
	if err := im.file.Truncate(im.Length()); err != nil {
		return err
	}
	var table []byte
	for number := int64(0); number*countsPerPage < im.clusters; number++ {
		table = binary.BigEndian.AppendUint64(table, uint64(countsAt(number)))
		if number > 0 && (number+1)*countsPerPage < im.counted { // The first block also counts the L1 table, which may have grown.
			continue
		}
		if _, err := im.file.WriteAt(im.counts(number), countsAt(number)); err != nil {
			return err
		}
	}
	if _, err := im.file.WriteAt(table, countTableAt); err != nil {
		return err
	}
	im.counted = im.clusters
	_, err := im.file.WriteAt(im.encode(), 0)
	return err
}

// counts returns a block of reference counts, without the zeroes at its end.
func (im *Image) counts(number int64) []byte {
	used := min(im.clusters-number*countsPerPage, countsPerPage)
	bits := bytes.Repeat([]byte{0xff}, int(used/8))
	if used%8 != 0 {
		bits = append(bits, 1<<(used%8)-1)
	}
	for spare := l1Cluster + im.l1Clusters(); number == 0 && spare < firstFree; spare++ {
		bits[spare/8] &^= 1 << (spare % 8)
	}
	return bits
}
