package md

import (
	"bytes"
	"testing"
)

func TestRoomLimit(t *testing.T) {
	for _, epoch := range []ChecksumEpoch{NoChecksumEpoch, ChecksumsDeclined, NewChecksumEpoch(1)} {
		sb, block := withEpoch(t)
		sb.ChecksumEpoch, sb.RoomLimit = epoch, 1<<41-8
		decoded := func() Superblock {
			sb.Encode(block)
			got, err := Decode(block)
			if err != nil {
				t.Fatal(err)
			}
			return got
		}
		room := sb.RoomForFindings()
		copy(room, bytes.Repeat([]byte{0x81}, len(room)))
		if got := decoded(); got != sb {
			t.Errorf("epoch %x: the limit is %d, beside the findings %x", epoch, got.RoomLimit, got.Findings)
		}
		if reservedBytes(block)[findingsBytes09-roomLimitBytes] != 0 {
			t.Errorf("epoch %x: urbd 0.5 would read the limit as findings", epoch)
		}

		sb.Findings[len(room)] = 0x81 // They are from before the limit.
		if got := decoded(); got.RoomLimit != 0 || got.Findings != sb.Findings {
			t.Errorf("epoch %x: the limit is %d, beside the longer findings %x", epoch, got.RoomLimit, got.Findings)
		}

		sb.Findings, sb.LastUsedByUrbd = Findings{}, false
		if got := decoded(); got != sb {
			t.Errorf("epoch %x: a new disk has the limit %d, and was used: %v", epoch, got.RoomLimit, got.LastUsedByUrbd)
		}
	}
}
