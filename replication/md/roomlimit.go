package md

import (
	"slices"

	"github.com/urbd/urbd/replication/unit"
)

// This file stores Superblock.RoomLimit, the most space that the disk may offer to its volume, in the superblock's
// reserved bytes behind the findings of a verify (findings.go). Every other program drops the limit at its attach:
// kernel DRBD writes zeroes there, and urbd 0.5 writes its findings anew. So the limit survives only if no program that
// could have put data beyond it has used the disk.

// The stored limit has three parts: a zero that ends the findings, the limit, and a checksum that distinguishes it from
// a long list of findings.
const (
	offRoomLimitChecksum = 1 + 8
	roomLimitBytes       = offRoomLimitChecksum + 4
)

// spareRoomBit stands for Superblock.HasSpareRoom in the stored limit. To urbd 0.6 that is a limit beyond the end of the disk.
const spareRoomBit = 1 << 62

func (r *reserved09) placeOfRoomLimit() []byte {
	return r[findingsBytes09-roomLimitBytes : findingsBytes09]
}

// checksumOfRoomLimit is a multiplicative hash. A CRC would make the reserved bytes escape to the heap.
func checksumOfRoomLimit(place []byte) uint32 {
	return uint32((be.Uint64(place[1:]) + 1) * 0x9e3779b97f4a7c15 >> 32)
}

// putRoomLimit leaves the limit out if findings have taken its place.
func (r *reserved09) putRoomLimit(limit unit.Sector, hasSpareRoom bool) {
	if place := r.placeOfRoomLimit(); limit != 0 && slices.Max(place) == 0 {
		if hasSpareRoom {
			limit |= spareRoomBit
		}
		be.PutUint64(place[1:], uint64(limit))
		be.PutUint32(place[offRoomLimitChecksum:], checksumOfRoomLimit(place))
	}
}

// takeRoomLimit removes the limit and returns it. It returns 0 if there is none.
func (r *reserved09) takeRoomLimit() (limit unit.Sector, hasSpareRoom bool) {
	place := r.placeOfRoomLimit()
	if place[0] != 0 || be.Uint32(place[offRoomLimitChecksum:]) != checksumOfRoomLimit(place) {
		return 0, false
	}
	stored := unit.Sector(be.Uint64(place[1:]))
	clear(place)
	return stored &^ spareRoomBit, stored&spareRoomBit != 0 && stored != spareRoomBit
}
