package md

import (
	"bytes"
	"slices"
	"testing"
)

func TestFindingsLieInReservedFields(t *testing.T) {
	for version, padding := range map[Version]int{V08: 0x64, V09: 0x570} {
		sb, err := New(version, DefaultShape(Internal, 1<<30, 1))
		if err != nil {
			t.Fatal(err)
		}
		without, with := make([]byte, BlockSize), make([]byte, BlockSize)
		sb.Encode(without)
		plain, _ := Decode(without)
		room := sb.RoomForFindings()
		copy(room, bytes.Repeat([]byte{0xff}, len(room)))
		sb.Encode(with)

		got, err := Decode(with)
		if err != nil || got.Findings != sb.Findings {
			t.Fatalf("%v: decoded %x, %v", version, got.Findings, err)
		}
		got.Findings, got.LastUsedByUrbd = (Findings{}), false
		if got != plain {
			t.Errorf("%v: the findings have changed another field: %+v", version, got)
		}
		if slices.Max(with[padding:]) != 0 {
			t.Errorf("%v: the padding is not zero, so blkid would not recognise the disk", version)
		}
		copy(with[512:], without[512:])
		got, _ = Decode(with)
		if version == V09 && got.Findings != (Findings{}) {
			t.Errorf("a torn superblock has the findings %x", got.Findings)
		}
	}
}

func TestFindingsThatDoNotFitVersion8AreDropped(t *testing.T) {
	sb, err := New(V08, DefaultShape(Internal, 1<<30, 1))
	if err != nil {
		t.Fatal(err)
	}
	sb.Findings[0], sb.Findings[findingsBytes08] = 1, 1
	block := make([]byte, BlockSize)
	sb.Encode(block)
	if got, _ := Decode(block); got.Findings != (Findings{}) {
		t.Errorf("stored %x", got.Findings)
	}
}

func TestLastUsedByUrbdIsNoFinding(t *testing.T) {
	for _, version := range []Version{V08, V09} {
		sb, err := New(version, DefaultShape(Internal, 64<<20, 1))
		if err != nil {
			t.Fatal(err)
		}
		for _, sb.LastUsedByUrbd = range []bool{true, false} {
			block := make([]byte, BlockSize)
			sb.Encode(block)
			if got, err := Decode(block); err != nil || got.LastUsedByUrbd != sb.LastUsedByUrbd || got.Findings != (Findings{}) {
				t.Errorf("%v with %v: decoded %+v, %v", version, sb.LastUsedByUrbd, got, err)
			}
		}
	}
}
