package sim

import (
	"encoding/binary"

	"github.com/urbd/urbd/internal/mend/look"
	"github.com/urbd/urbd/replication"
)

// inspect fills ev with what the core has asked about the data of a read: their checksum, whether they are all zero,
// and which pieces are not zero. FNV-1a stands in for all checksum algorithms but that of looks.
func inspect(io *replication.DiskIO, data []uint64, ev *replication.Event) {
	h, zero := uint64(0xcbf29ce484222325), true
	piece := int(replication.PieceSize(io.Bytes) / 512)
	for i, v := range data {
		if v != 0 && io.Zero && ev.Errno == 0 {
			ev.Filled |= 1 << (i / piece)
		}
		h = (h ^ v) * 0x100000001b3
		zero = zero && v == 0
	}
	if ev.Errno != 0 {
		h, zero = 0, false
	}
	if io.Sum == look.Algorithm {
		ev.Sum = sumOfLook(data)
	} else if io.Sum != "" {
		ev.Sum = binary.BigEndian.AppendUint64(nil, h)
	}
	ev.Zero = io.Zero && zero
}
