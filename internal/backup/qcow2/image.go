package qcow2

import (
	"encoding/binary"
	"errors"
	"io"
	"math"
)

// File is where an image is stored.
type File interface {
	io.ReaderAt
	io.WriterAt
	Truncate(length int64) error
}

// An Entry says what an image has of one cluster. Bit n of a mask stands for block n of the cluster. A block that is in neither
// mask is in the backing file.
type Entry struct {
	At         int64 // It is the cluster's offset in the file, or 0.
	Data, Zero uint32
}

const (
	pageSize    = 4096
	pageEntries = pageSize / entrySize
)

// An Image holds one page of one L2 table in memory, whatever its size. It is fastest when it is used in ascending order.
type Image struct {
	Header
	file File

	clusters int64 // The number of the next cluster to allocate. It is math.MaxInt64 in a read-only image.
	counted  int64 // The reference counts of the clusters below this one are in the file.

	table, tableAt int64 // The number of the L2 table that was looked up last, and its offset in the file or 0.
	pageNumber     int64 // It counts through all tables.
	page           [pageSize]byte
	isDirty        bool
}

// Open opens an image for reading.
func Open(file File) (*Image, error) {
	var b [headerSize]byte
	if err := readOrZero(file, b[:], 0); err != nil {
		return nil, err
	}
	h, err := decodeHeader(&b)
	if err != nil {
		return nil, err
	}
	return &Image{Header: h, file: file, clusters: math.MaxInt64, table: -1, pageNumber: -1}, nil
}

// readOrZero reads zeroes behind the end of the file, as QEMU does.
func readOrZero(file File, b []byte, offset int64) error {
	n, err := file.ReadAt(b, offset)
	clear(b[n:])
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// Entry returns what the image has of a cluster of the volume.
func (im *Image) Entry(cluster int64) (Entry, error) {
	if err := im.load(cluster); err != nil {
		return Entry{}, err
	}
	b := im.page[cluster%pageEntries*entrySize:]
	at, ok := decodeOffset(b)
	e := Entry{At: at, Zero: binary.BigEndian.Uint32(b[8:]), Data: binary.BigEndian.Uint32(b[12:])}
	if !ok || e.Data&e.Zero != 0 || e.Data != 0 && e.At == 0 {
		return Entry{}, ErrMalformed
	}
	if im.isLeftOver(e.At) {
		e.At, e.Data = 0, 0
	}
	return e, nil
}

// Skip returns the first cluster, from the given one on, that the image may have.
func (im *Image) Skip(cluster int64) (int64, error) {
	switch err := im.load(cluster); {
	case err != nil:
		return 0, err
	case im.tableAt == 0:
		return (im.table + 1) * tableEntries, nil
	}
	for rest := im.page[cluster%pageEntries*entrySize:]; len(rest) > 0 && binary.BigEndian.Uint64(rest[8:]) == 0; rest = rest[entrySize:] {
		cluster++
	}
	return cluster, nil
}

// IsEmpty reports whether the image leaves all blocks to its backing file.
func (im *Image) IsEmpty() (bool, error) {
	l1 := make([]byte, pageSize)
	for at := int64(0); at < im.l1Entries()*8; at += pageSize {
		if err := readOrZero(im.file, l1, l1At+at); err != nil || [pageSize]byte(l1) != [pageSize]byte{} {
			return false, err
		}
	}
	return true, nil
}

// decodeOffset reads an entry of the L1 table, or the first half of one of an L2 table.
func decodeOffset(b []byte) (at int64, ok bool) {
	word := binary.BigEndian.Uint64(b)
	at = int64(word & hostOffsetMask)
	return at, word == 0 || word == uint64(at)|isOnlyUse && at >= firstFree*ClusterSize
}

// load makes the page with a cluster's entry the present one.
func (im *Image) load(cluster int64) error {
	if cluster/pageEntries == im.pageNumber {
		return nil
	}
	if err := im.storePage(); err != nil {
		return err
	}
	im.pageNumber = -1
	if err := im.findTable(cluster / tableEntries); err != nil {
		return err
	}
	if im.tableAt == 0 {
		clear(im.page[:])
	} else if err := readOrZero(im.file, im.page[:], im.pageAt(cluster/pageEntries)); err != nil {
		return err
	}
	im.pageNumber = cluster / pageEntries
	return nil
}

func (im *Image) pageAt(number int64) int64 { return im.tableAt + number*pageSize%ClusterSize }

func (im *Image) findTable(table int64) error {
	if table == im.table {
		return nil
	}
	var b [8]byte
	if table < im.l1Entries() {
		if err := readOrZero(im.file, b[:], l1At+table*8); err != nil {
			return err
		}
	}
	at, ok := decodeOffset(b[:])
	if !ok {
		return ErrMalformed
	}
	if im.isLeftOver(at) {
		at = 0
	}
	im.table, im.tableAt = table, at
	return nil
}
