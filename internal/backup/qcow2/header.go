// Package qcow2 reads and writes the one kind of qcow2 image that a backup's folder has.
//
// It is version 3 with clusters of 128 KiB and extended L2 entries, so that a subcluster is a block of 4 KiB. A cluster is
// never shared and never freed. So a reference count has one bit, and all counts follow from the length of the file.
//
//	cluster 0       the header
//	cluster 1       the table of reference counts
//	cluster 2       the first block of reference counts. Each later one is the first of the clusters that it counts.
//	clusters 3-66   room for the L1 table of the largest volume, so that an image can grow in place
//	from 67 on      L2 tables and data, in the order in which they were needed
package qcow2

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/urbd/urbd/internal/backup/block"
)

const (
	clusterBits = 17
	// ClusterSize is in bytes.
	ClusterSize = 1 << clusterBits
	// ClusterBlocks is the number of blocks in a cluster.
	ClusterBlocks = ClusterSize / block.Size

	entrySize     = 16
	tableEntries  = ClusterSize / entrySize
	tableSpan     = tableEntries * ClusterSize // The bytes of a volume that one L2 table maps.
	countsPerPage = ClusterSize * 8            // The clusters that one block of reference counts covers.

	countTableAt = 1 * ClusterSize
	firstCounts  = 2
	l1Cluster    = 3
	l1At         = l1Cluster * ClusterSize
	firstFree    = l1Cluster + block.MaxVolume/tableSpan*8/ClusterSize
)

const (
	magic          = 0x514649fb
	extendedL2     = 1 << 4     // It is one of the incompatible features.
	backingFormat  = 0xe2792aca // This extension of the header has the format of the backing file.
	hashesName     = 0x75726264 // This extension, "urbd", is ours. Other readers skip it.
	fixedHeader    = 104
	headerSize     = 512 // All of the header is in one sector, so that a power cut cannot tear it.
	longestName    = 128
	isOnlyUse      = 1 << 63 // QCOW_OFLAG_COPIED: the cluster's reference count is 1.
	hostOffsetMask = 1<<56 - ClusterSize
)

// ErrMalformed says that a file is not an image as this package writes it.
var ErrMalformed = errors.New("it is not as a backup has written it")

// Header is what differs between the headers of two images.
type Header struct {
	Size    int64  // It is in bytes.
	Backing string // The image that has the blocks which this one lacks. It may be empty.
	Hashes  string // The file with the hashes of this image's blocks. It may be empty.
}

// fields is the fixed part of the header, in the order of the specification.
type fields struct {
	Magic, Version                      uint32
	BackingAt                           uint64
	BackingLength, ClusterBits          uint32
	Size                                int64
	Encryption, L1Entries               uint32
	L1At, CountTableAt                  uint64
	CountTableClusters, Snapshots       uint32
	SnapshotsAt                         uint64
	Incompatible, Compatible, Autoclear uint64
	CountOrder, Length                  uint32
}

func (h Header) l1Entries() int64 { return (h.Size + tableSpan - 1) / tableSpan }

func (h Header) l1Clusters() int64 { return (h.l1Entries()*8 + ClusterSize - 1) / ClusterSize }

func (h Header) encode() []byte {
	if len(h.Backing) > longestName || len(h.Hashes) > longestName {
		panic(fmt.Sprintf("qcow2: the names in %+v are too long", h))
	}
	var extensions []byte
	extend := func(kind uint32, text string) {
		extensions = binary.BigEndian.AppendUint32(extensions, kind)
		extensions = binary.BigEndian.AppendUint32(extensions, uint32(len(text)))
		extensions = append(append(extensions, text...), make([]byte, -len(text)&7)...)
	}
	extend(hashesName, h.Hashes)
	if h.Backing != "" {
		extend(backingFormat, "qcow2")
	}
	extend(0, "")
	f := fields{Magic: magic, Version: 3, ClusterBits: clusterBits, Size: h.Size, L1Entries: uint32(h.l1Entries()), L1At: l1At,
		CountTableAt: countTableAt, CountTableClusters: 1, Incompatible: extendedL2, Length: fixedHeader}
	if h.Backing != "" {
		f.BackingAt, f.BackingLength = uint64(fixedHeader+len(extensions)), uint32(len(h.Backing))
	}
	b, _ := binary.Append(nil, binary.BigEndian, f) // All fields have a fixed size.
	b = append(append(b, extensions...), h.Backing...)
	return append(b, make([]byte, headerSize-len(b))...)
}

// decodeHeader takes only what encode makes, so that no feature is overlooked which another program has switched on.
func decodeHeader(b *[headerSize]byte) (Header, error) {
	var f fields
	_, _ = binary.Decode(b[:], binary.BigEndian, &f) // b is long enough.
	hashesLength := binary.BigEndian.Uint32(b[fixedHeader+4:])
	if f.Size <= 0 || f.Size > block.MaxVolume || hashesLength > longestName || f.BackingLength > longestName || f.BackingAt > headerSize-longestName {
		return Header{}, ErrMalformed
	}
	h := Header{Size: f.Size, Backing: string(b[f.BackingAt:][:f.BackingLength]), Hashes: string(b[fixedHeader+8:][:hashesLength])}
	if !bytes.Equal(h.encode(), b[:]) {
		return Header{}, ErrMalformed
	}
	return h, nil
}
