package sim

import (
	"encoding/binary"
	"strings"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/checksum"
	"github.com/urbd/urbd/replication/compare"
)

// inspect fills ev with what the core has asked about the data of a read: their checksum, whether they are all zero,
// and which pieces are not zero. FNV-1a stands in for all hashes but that of comparisons. The XOR of all sectors stands in
// for a CRC, which is just as linear: the same change to two sectors leaves it as it is.
func inspect(io *replication.DiskIO, data []uint64, opinion checksum.Opinion, ev *replication.Event) {
	h, zero := uint64(0xcbf29ce484222325), true
	var crc uint32
	piece := int(replication.PieceSize(io.Bytes) / 512)
	for i, v := range data {
		if v != 0 && io.Zero && ev.Errno == 0 {
			ev.Filled |= 1 << (i / piece)
		}
		h = (h ^ v) * 0x100000001b3
		crc ^= uint32(v) ^ uint32(v>>32)
		zero = zero && v == 0
	}
	if ev.Errno != 0 {
		h, crc, zero = 0, 0, false
	}
	if io.DigestAlg == compare.Algorithm {
		ev.Digest = digestOfComparison(data)
	} else if io.DigestAlg == compare.Opinion {
		ev.Digest = opinion.Append(nil, bytesOf(data))
	} else if io.DigestAlg == replication.StoredChecksum {
		ev.Digest = binary.BigEndian.AppendUint32(nil, uint32(checksum.Of(bytesOf(data))))
	} else if strings.HasPrefix(io.DigestAlg, "crc") {
		ev.Digest = binary.BigEndian.AppendUint32(nil, crc)
	} else if io.DigestAlg != "" {
		ev.Digest = binary.BigEndian.AppendUint64(nil, h)
	}
	ev.Zero = io.Zero && zero
}
