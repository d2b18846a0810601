package md

import (
	"bytes"
	"encoding/hex"
	"hash/crc32"
	"slices"
	"testing"
)

func withEpoch(t *testing.T) (Superblock, []byte) {
	t.Helper()
	sb, err := New(V09, DefaultShape(Internal, 1<<30, 1))
	if err != nil {
		t.Fatal(err)
	}
	sb.ChecksumEpoch, sb.LastUsedByUrbd = 0x8123456789abcdef, true
	copy(sb.Findings[:], "\xc1\x05\x02\x02")
	block := make([]byte, BlockSize)
	sb.Encode(block)
	return sb, block
}

func reservedBytes(block []byte) (all []byte) {
	for node := range MaxNodes {
		all = append(all, reservedOfPeer(block, node)...)
	}
	return all
}

// These bytes are on disks, so they must never change.
func TestGoldenEpoch(t *testing.T) {
	sb, block := withEpoch(t)
	head, _ := hex.DecodeString("8123456789abcdefc1050202")
	tail, _ := hex.DecodeString("e831e735")
	if got, want := reservedBytes(block), slices.Concat(head, make([]byte, 240), tail); !bytes.Equal(got, want) {
		t.Errorf("the reserved bytes are %x, want %x", got, want)
	}
	if got, err := Decode(block); err != nil || got != sb {
		t.Errorf("decoded %+v, %v", got, err)
	}
	if all := reservedBytes(block); be.Uint32(all[252:]) == max(crc32.ChecksumIEEE(all[:252]), 1) {
		t.Error("urbd 0.4 would take the epoch for findings")
	}
}

func TestEpochIsLostWithAnyReservedByte(t *testing.T) {
	_, block := withEpoch(t)
	for node := range MaxNodes {
		for i := range peerReservedBytes {
			reservedOfPeer(block, node)[i] ^= 1
			if got, err := Decode(block); err != nil || got.ChecksumEpoch != NoChecksumEpoch || got.Findings != (Findings{}) {
				t.Fatalf("byte %d of record %d: epoch %x, findings %x, %v", i, node, got.ChecksumEpoch, got.Findings, err)
			}
			reservedOfPeer(block, node)[i] ^= 1
		}
	}
}

func TestEpochAndFindingsShareTheRoom(t *testing.T) {
	sb, block := withEpoch(t)
	room := sb.RoomForFindings()
	copy(room, bytes.Repeat([]byte{0xff}, len(room)))
	sb.Encode(block)
	if got, _ := Decode(block); got != sb {
		t.Errorf("findings that fill their room are decoded as %x, with the epoch %x", got.Findings, got.ChecksumEpoch)
	}
	sb.Findings[len(room)] = 1 // They are from before the epoch.
	sb.Encode(block)
	if got, _ := Decode(block); got.ChecksumEpoch != sb.ChecksumEpoch || got.Findings != (Findings{}) || !got.LastUsedByUrbd {
		t.Errorf("findings that do not fit are decoded as %x, with the epoch %x", got.Findings, got.ChecksumEpoch)
	}
}

// urbd 0.5 takes any number but 0 for a wish for checksums.
func TestDeclinedEpochIsStoredAsZero(t *testing.T) {
	sb, block := withEpoch(t)
	sb.ChecksumEpoch = ChecksumsDeclined
	sb.Encode(block)
	if got, err := Decode(block); err != nil || got != sb || be.Uint64(reservedBytes(block)) != 0 {
		t.Errorf("the reserved bytes %x give the epoch %x, %v", reservedBytes(block), got.ChecksumEpoch, err)
	}
}
