package md

import (
	"bytes"
	"errors"
	"strings"
	"testing"
)

func freshBlock(t *testing.T, v Version, change func(*Superblock)) []byte {
	t.Helper()
	sb, err := New(v, DefaultShape(Internal, 64<<20, 1))
	if err != nil {
		t.Fatal(err)
	}
	change(&sb)
	block := make([]byte, BlockSize)
	sb.Encode(block)
	return block
}

func TestUnknownFlagsAreRefused(t *testing.T) {
	for _, c := range []struct {
		version Version
		offset  int
		bits    byte
		want    string
	}{
		{V09, 0x1f, 0x1f, "field features is 0x1f, of which 0x10 is unknown"},
		{V09, 0x593, 0x01, "drbdadm cbt-stop"},
		{V09, 0x593, 0x03, "drbdadm cbt-stop"},
		{V09, 0x593, 0x08, "field cbt_bookmark.flags is 0x8,"},
		{V09, 0x18, 0x80, "field features is 0x8000000000000000,"},
		{V09, 0x27, 0x01, "field reserved_u64[0] is 0x1,"},
		{V09, 0x6f, 0x02, "field reserved_u32[1] is 0x2,"},
		{V09, 0x3a, 0x08, "field flags is 0x880, of which 0x800 is unknown"},
		{V09, 0x70 + 31*32 + 19, 0x80, "field peers[31].flags is 0x80,"},
		{V08, 0x38, 0x01, "field flags is 0x1000080, of which 0x1000000 is unknown"},
	} {
		good := freshBlock(t, c.version, func(*Superblock) {})
		block := bytes.Clone(good)
		block[c.offset] |= c.bits
		_, err := Decode(block)
		if bad, ok := errors.AsType[*Error](err); !ok || bad.Problem != UnknownFeature || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%v, byte %#x: %v, want %q", c.version, c.offset, err, c.want)
		}
		ClearUnknown(block)
		if !bytes.Equal(block, good) {
			t.Errorf("%v, byte %#x: ClearUnknown did not restore the block", c.version, c.offset)
		}
	}
}

// The values are all members of DRBD 9.3.3's enum mdf_flag and mdf_peer_flag, and 8.4's flags.
func TestOnlyKnownFlagsAreWritten(t *testing.T) {
	sb, err := Decode(freshBlock(t, V09, func(sb *Superblock) {
		sb.Flags, sb.Peers[3].Flags, sb.Members = ^Flags(0), ^PeerFlags(0), 1
	}))
	if err != nil || sb.Flags != 0x7ff || sb.Peers[3].Flags != 0x1001f {
		t.Fatalf("flags %#x, of the peer %#x: %v", sb.Flags, sb.Peers[3].Flags, err)
	}
	sb.DropUnmaintained()
	if sb.Flags != 0x1d3 || sb.Members != 0 {
		t.Errorf("the daemon would keep the flags %#x and the members %#x", sb.Flags, sb.Members)
	}
}
