package votes

import (
	"context"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"os"
	"strings"
)

// This file stores a node's high-water marks beside its vote, which is its part of the nodes' agreement on the Primary.
// The marks are the newest version that this node has seen of each node's vote and disk. They reveal a peer that was
// rolled back, for example to a snapshot.
//
//	/var/lib/urbd/votes/RESOURCE/NODE-ID.VOLUME.seen
//
// A release that does not know the file neither reads nor writes it, so it is still true after a downgrade. All numbers
// are big-endian.
//
//	bytes 0 to 7      "urbdseen"
//	bytes 8 and 9     the version of this format, 1
//	bytes 10 and 11   the length of the marks
//	from byte 12      the marks, and then zeroes
//	the last 4 bytes  the CRC-32C of all bytes before them
//
// The file has whole sectors. One sector is enough for 12 nodes, and is overwritten in place. A longer file is
// replaced.

const (
	highWaterMagic  = "urbdseen"
	highWaterSuffix = ".seen"
)

// HighWaterFile returns the name of the file with the high-water marks that belong to the vote in the given file.
func HighWaterFile(vote string) string { return vote + highWaterSuffix }

// GenerationFile returns the name of the file with the newest generation that a node without a record has seen in use.
// It has the format of the high-water marks, so LoadHighWater and StoreHighWater serve it too.
func GenerationFile(vote string) string { return HighWaterFile(vote) + "-generation" }

// IsHighWater reports whether a file in the directory of a resource has high-water marks, and no vote.
func IsHighWater(name string) bool { return strings.Contains(name, highWaterSuffix) }

// LoadHighWater is Load for a file of high-water marks.
func LoadHighWater(file string) ([]byte, error) { return load(file, decodeHighWater) }

func decodeHighWater(b []byte) ([]byte, error) {
	be, end := binary.BigEndian, len(b)-crc32.Size
	switch {
	case len(b) < size || string(b[:len(highWaterMagic)]) != highWaterMagic || be.Uint32(b[end:]) != crc32.Checksum(b[:end], castagnoli()):
		return nil, errors.New("it is damaged: its checksum is wrong")
	case be.Uint16(b[8:]) != version || dataAt+int(be.Uint16(b[10:])) > end:
		return nil, errors.New("it has a format that this urbd does not know")
	}
	return b[dataAt:][:be.Uint16(b[10:])], nil
}

// StoreHighWater is Store for a file of high-water marks.
func StoreHighWater(ctx context.Context, file string, marks []byte) error {
	b := make([]byte, (dataAt+len(marks)+crc32.Size+size-1)/size*size)
	end := len(b) - crc32.Size
	copy(b, highWaterMagic)
	binary.BigEndian.PutUint16(b[8:], version)
	binary.BigEndian.PutUint16(b[10:], uint16(len(marks)))
	copy(b[dataAt:], marks)
	binary.BigEndian.PutUint32(b[end:], crc32.Checksum(b[:end], castagnoli()))

	return whileLocked(ctx, file, func() error {
		if info, err := os.Stat(file); err == nil && isSector(info) && len(b) == size {
			return write(file, 0, b)
		}
		return create(file, b)
	})
}
